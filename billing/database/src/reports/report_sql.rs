//! The queries of reports. Each reads the minutes, hours and days of some periods, and sorts them by the rows that they
//! belong to.
//!
//! Parameters: `$1` the filter, `$2` the ids, `$3` the breakdown. `$4` and `$5` are the times of the minutes and the
//! periods that they are in; `$6` to `$9` are the same for hours and days.

use crate::row_filter::has_wanted_dimensions;

/// The rows of a table at the times of its level. `OFFSET 0` makes PostgreSQL look each time up by itself. With
/// statistics that are out of date it might otherwise read the whole table.
macro_rules! at_times {
    (minute, $($rest:tt)*) => { at_times!("$4", "$5", "minute", $($rest)*) };
    (hour, $($rest:tt)*) => { at_times!("$6", "$7", "begins", $($rest)*) };
    (day, $($rest:tt)*) => { at_times!("$8", "$9", "begins", $($rest)*) };
    ($times:literal, $periods:literal, $begins:literal, $table:literal, $labels:literal, $condition:expr) => {
        concat!(
            "SELECT * FROM unnest(", $times, "::timestamptz[], ", $periods, "::timestamptz[]) AS part (moment, period),
             LATERAL (SELECT campaign_id, campaign_text, ", $labels, ", clicks, invalid_clicks, spend_micros, cost_sum_micros, \
                cost_count, revision, user_sketch, sophisticated_clicks
                FROM reports.", $table, " WHERE ", $begins, " = part.moment AND ", $condition, " OFFSET 0) found"
        )
    };
}

/// From a table with dimensions.
macro_rules! details {
    ($level:tt, $table:literal, $subject:literal) => {
        at_times!(
            $level,
            $table,
            "ad_id, ad_text, device_type, country, region, ad_format",
            concat!($subject, " AND ", has_wanted_dimensions!())
        )
    };
}

/// From the sums over a whole campaign.
macro_rules! totals {
    ($level:tt, $table:literal, $subject:literal) => {
        at_times!($level, $table, "0::bigint, ''::text, ''::text, ''::text, ''::text, ''::text", $subject)
    };
}

/// Rows of one key follow each other. Minutes are always read with their dimensions.
macro_rules! report {
    ($subject:literal, $($sums:expr),+) => {
        concat!(
            "SELECT period, CASE WHEN ($3::bool[])[1] THEN campaign_id ELSE 0 END, CASE WHEN ($3::bool[])[2] THEN ad_id ELSE 0 END, \
                CASE WHEN ($3::bool[])[3] THEN device_type ELSE '' END COLLATE \"C\", \
                CASE WHEN ($3::bool[])[4] THEN country ELSE '' END COLLATE \"C\", \
                CASE WHEN ($3::bool[])[5] THEN region ELSE '' END COLLATE \"C\", \
                CASE WHEN ($3::bool[])[6] THEN ad_format ELSE '' END COLLATE \"C\", \
                moment, campaign_id, campaign_text, ad_text, clicks, invalid_clicks, spend_micros, cost_sum_micros, cost_count, \
                revision, CASE WHEN clicks > 0 THEN user_sketch ELSE '' END, sophisticated_clicks
             FROM (", details!(minute, "classed_minute", $subject), $(" UNION ALL ", $sums,)+
            ") part ORDER BY 1, 2, 3, 4, 5, 6, 7"
        )
    };
}

macro_rules! in_detail {
    ($subject:literal) => {
        report!($subject, details!(hour, "ad_hour", $subject), details!(day, "ad_day", $subject))
    };
}

macro_rules! in_total {
    ($subject:literal) => {
        report!($subject, totals!(hour, "campaign_hour", $subject), totals!(day, "campaign_day", $subject))
    };
}

pub(super) const OF_AD: &str = in_detail!("ad_id = ANY($2)");
pub(super) const OF_CAMPAIGNS: &str = in_detail!("campaign_id = ANY($2)");
pub(super) const OF_WHOLE_CAMPAIGNS: &str = in_total!("campaign_id = ANY($2)");
pub(super) const OF_EACH_CAMPAIGN: &str = in_detail!("true");
pub(super) const OF_EACH_WHOLE_CAMPAIGN: &str = in_total!("true");
/// A time that a former build has rolled up is not in the cube.
pub(super) const OF_CUBE: &str = report!(
    "true",
    details!(hour, "cube_hour", "true"),
    details!(hour, "ad_hour", "NOT EXISTS (SELECT FROM reports.cube_hour WHERE begins = part.moment)"),
    details!(day, "cube_day", "true"),
    details!(day, "ad_day", "NOT EXISTS (SELECT FROM reports.cube_day WHERE begins = part.moment)")
);

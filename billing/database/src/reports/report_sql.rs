//! The queries of reports. Each reads the minutes, hours and days of some periods, and sorts them by the rows that they
//! belong to.
//!
//! Parameters: `$1` the filter, `$2` the ids, `$3` the breakdown, `$4` the bounds of the periods. `$5` and `$6` are
//! where the ranges of minutes begin and end; `$7` to `$10` are the same for hours and days.

use crate::row_filter::has_wanted_dimensions;

/// What the SQL of a level differs in. A day is given in hours, so that the time zone of the session does not matter.
macro_rules! level {
    (minute, $what:tt) => {
        level!($what, "$5", "$6", "minute", "1 minute")
    };
    (hour, $what:tt) => {
        level!($what, "$7", "$8", "begins", "1 hour")
    };
    (day, $what:tt) => {
        level!($what, "$9", "$10", "begins", "24 hours")
    };
    (ranges, $since:literal, $before:literal, $column:literal, $length:literal) => {
        concat!("unnest(", $since, "::timestamptz[], ", $before, "::timestamptz[]) AS span (since, before)")
    };
    (time, $since:literal, $before:literal, $column:literal, $length:literal) => {
        $column
    };
    (length, $since:literal, $before:literal, $column:literal, $length:literal) => {
        concat!("interval '", $length, "'")
    };
}

/// The rows of a table for each row of `$outer`. `OFFSET 0` makes PostgreSQL look each one up by itself. With
/// statistics that are out of date it might otherwise read the whole table.
macro_rules! looked_up {
    ($level:tt, $outer:expr, $table:literal, $columns:expr, $condition:expr) => {
        concat!(
            "SELECT found.* FROM ", $outer, ", LATERAL (SELECT ", level!($level, time), " AS moment, campaign_id, \
                campaign_text, clicks, invalid_clicks, spend_micros, cost_sum_micros, cost_count, revision, user_sketch, \
                sophisticated_clicks, ", $columns, " FROM reports.", $table, " WHERE ", $condition, " OFFSET 0) found"
        )
    };
}

/// For indexes that begin with the time: each minute, hour or day is looked up.
macro_rules! at_times {
    ($level:tt, $table:literal, $columns:expr, $condition:expr) => {
        looked_up!(
            $level,
            concat!(
                level!($level, ranges),
                ", generate_series(since, before - ",
                level!($level, length),
                ", ",
                level!($level, length),
                ") AS part (moment)"
            ),
            $table,
            $columns,
            concat!(level!($level, time), " = part.moment AND ", $condition)
        )
    };
}

/// From a table with dimensions.
macro_rules! details {
    ($level:tt, $table:literal, $subject:literal) => {
        at_times!(
            $level,
            $table,
            "ad_id, ad_text, device_type, country, region, ad_format, NULL::bigint AS sole_users",
            concat!($subject, " AND ", has_wanted_dimensions!())
        )
    };
}

/// The columns of sums over a whole campaign. `sole_users` is their number of users if the report merges them with no
/// other row: they fill their period, and it has no other campaign. Their sketch is then neither read nor sent.
macro_rules! total_columns {
    ($level:tt) => {
        concat!(
            "0::bigint, ''::text, ''::text, ''::text, ''::text, ''::text, \
             CASE WHEN (($3::bool[])[1] OR cardinality($2::bigint[]) = 1) \
                AND ($4::timestamptz[])[width_bucket(begins, $4::timestamptz[])] = begins \
                AND ($4::timestamptz[])[width_bucket(begins, $4::timestamptz[]) + 1] = begins + ",
            level!($level, length),
            " THEN unique_users END"
        )
    };
}

/// The sums of the wanted campaigns, by the index that begins with the campaign.
macro_rules! totals {
    ($level:tt, $table:literal) => {
        looked_up!(
            $level,
            level!($level, ranges),
            $table,
            total_columns!($level),
            "campaign_id = ANY($2) AND begins AT TIME ZONE 'UTC' >= since AT TIME ZONE 'UTC' \
                AND begins AT TIME ZONE 'UTC' < before AT TIME ZONE 'UTC'"
        )
    };
}

/// Rows of one key follow each other. Minutes are always read with their dimensions.
macro_rules! report {
    ($subject:literal, $($sums:expr),+) => {
        concat!(
            "SELECT ($4::timestamptz[])[width_bucket(moment, $4::timestamptz[])], \
                CASE WHEN ($3::bool[])[1] THEN campaign_id ELSE 0 END, CASE WHEN ($3::bool[])[2] THEN ad_id ELSE 0 END, \
                CASE WHEN ($3::bool[])[3] THEN device_type ELSE '' END COLLATE \"C\", \
                CASE WHEN ($3::bool[])[4] THEN country ELSE '' END COLLATE \"C\", \
                CASE WHEN ($3::bool[])[5] THEN region ELSE '' END COLLATE \"C\", \
                CASE WHEN ($3::bool[])[6] THEN ad_format ELSE '' END COLLATE \"C\", \
                moment, campaign_id, campaign_text, ad_text, clicks, invalid_clicks, spend_micros, cost_sum_micros, cost_count, \
                revision, CASE WHEN clicks > 0 AND sole_users IS NULL THEN user_sketch ELSE '' END, sophisticated_clicks, \
                sole_users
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

pub(super) const OF_AD: &str = in_detail!("ad_id = ANY($2)");
pub(super) const OF_CAMPAIGNS: &str = in_detail!("campaign_id = ANY($2)");
pub(super) const OF_WHOLE_CAMPAIGNS: &str =
    report!("campaign_id = ANY($2)", totals!(hour, "campaign_hour"), totals!(day, "campaign_day"));
pub(super) const OF_EACH_CAMPAIGN: &str = in_detail!("true");
pub(super) const OF_EACH_WHOLE_CAMPAIGN: &str = report!(
    "true",
    at_times!(hour, "campaign_hour", total_columns!(hour), "true"),
    at_times!(day, "campaign_day", total_columns!(day), "true")
);
/// A time that a former build has rolled up is not in the cube.
pub(super) const OF_CUBE: &str = report!(
    "true",
    details!(hour, "cube_hour", "true"),
    details!(hour, "ad_hour", "NOT EXISTS (SELECT FROM reports.cube_hour WHERE begins = part.moment)"),
    details!(day, "cube_day", "true"),
    details!(day, "ad_day", "NOT EXISTS (SELECT FROM reports.cube_day WHERE begins = part.moment)")
);

//! The query of a report. It reads the minutes, quarters, hours and days of some periods, and sorts them by the rows
//! that they belong to. A level that has no part is left out, so PostgreSQL plans the partitions of minutes only if it
//! reads them.
//!
//! Parameters: `$1` the filter, `$2` the ids, `$3` the breakdown, `$4` the bounds of the periods. `$5` and `$6` are
//! where the ranges of minutes begin and end; `$7` to `$12` are the same for quarters, hours and days. No text of a
//! request gets into the SQL.

use super::report_parts::Parts;
use crate::row_filter::has_wanted_dimensions;

/// Whose rows are read, and from which tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The rows with dimensions that fulfil this condition.
    Details(&'static str),
    /// The sums of the campaigns in `$2`.
    Campaigns,
    EachCampaign,
    Cube,
}

pub(crate) const OF_ALL: &str = "true";
pub(crate) const OF_AD: &str = "ad_id = ANY($2)";
pub(crate) const OF_CAMPAIGNS: &str = "campaign_id = ANY($2)";
/// The first id in `$2` is the ad, and the rest are campaigns.
pub(crate) const OF_AD_IN_CAMPAIGNS: &str = "ad_id = ($2::bigint[])[1] AND campaign_id = ANY(($2::bigint[])[2:])";

const COUNTS: &str =
    "clicks, invalid_clicks, spend_micros, cost_sum_micros, cost_count, revision, user_sketch, sophisticated_clicks";
const NO_COUNTS: &str = "0::bigint, 0::bigint, 0::bigint, 0::bigint, 0::bigint, 0::bigint, ''::bytea, 0::bigint";
const AMOUNTS: &str = "unbilled_micros, given_away_micros";
const NO_AMOUNTS: &str = "0::bigint, 0::bigint";

/// The parts of the SQL that differ between levels.
#[derive(Debug, Clone, Copy)]
struct Level {
    /// The number of the SQL parameter with the starts of the level's ranges. The next parameter has their ends.
    parameter: u8,
    /// The column with the time.
    time: &'static str,
    /// The period that one row covers, as a SQL interval. A day is `24 hours`, because the length of `1 day` depends on
    /// the time zone of the PostgreSQL session.
    length: &'static str,
}

const MINUTE: Level = Level { parameter: 5, time: "minute", length: "1 minute" };
const QUARTER: Level = Level { parameter: 7, time: "begins", length: "15 minutes" };
const HOUR: Level = Level { parameter: 9, time: "begins", length: "1 hour" };
const DAY: Level = Level { parameter: 11, time: "begins", length: "24 hours" };

impl Level {
    /// The rows of a table for each range, joined with `more`. `OFFSET 0` makes PostgreSQL look each range up
    /// separately. With outdated statistics it might otherwise read the whole table.
    fn looked_up(self, more: &str, table: &str, columns: &str, condition: &str) -> String {
        let (since, before, time) = (self.parameter, self.parameter + 1, self.time);
        format!(
            "SELECT found.* FROM unnest(${since}::timestamptz[], ${before}::timestamptz[]) AS span (since, before){more}, \
             LATERAL (SELECT {time}, campaign_id, campaign_text, {columns} FROM reports.{table} WHERE {condition} OFFSET 0) found"
        )
    }

    /// For indexes that begin with the time: each minute, quarter, hour or day is looked up.
    fn at_times(self, table: &str, columns: &str, condition: &str) -> String {
        let Level { time, length, .. } = self;
        let times = format!(", generate_series(since, before - interval '{length}', '{length}') AS part (moment)");
        self.looked_up(&times, table, columns, &format!("{time} = part.moment AND {condition}"))
    }

    /// Selects the rows of a table that has dimensions.
    fn details(self, table: &str, [counts, amounts]: [&str; 2], subject: &str) -> String {
        let columns =
            format!("{counts}, {amounts}, ad_id, ad_text, device_type, country, region, ad_format, NULL::bigint");
        let wanted = has_wanted_dimensions!();
        self.at_times(table, &columns, &format!("{subject} AND {wanted}"))
    }

    /// The columns for per-campaign sums. The last column is the stored number of users, if the sum is a whole report
    /// row: it fills its period, and no other campaign is merged into it. Its sketch is then neither read nor sent.
    fn campaign_columns(self) -> String {
        let length = self.length;
        format!(
            "{COUNTS}, {AMOUNTS}, 0::bigint, ''::text, ''::text, ''::text, ''::text, ''::text, \
             CASE WHEN (($3::bool[])[1] OR cardinality($2::bigint[]) = 1) \
                AND ($4::timestamptz[])[width_bucket(begins, $4::timestamptz[])] = begins \
                AND ($4::timestamptz[])[width_bucket(begins, $4::timestamptz[]) + 1] = begins + interval '{length}' \
                THEN unique_users END"
        )
    }

    /// `unit`: `hour` or `day`.
    fn sums(self, unit: &str, scope: Scope) -> String {
        let [ads, campaigns, cube] = ["ad", "campaign", "cube"].map(|kind| format!("{kind}_{unit}"));
        match scope {
            Scope::Details(subject) => self.details(&ads, [COUNTS, AMOUNTS], subject),
            Scope::Campaigns => self.looked_up("", &campaigns, &self.campaign_columns(), BY_CAMPAIGN_INDEX),
            Scope::EachCampaign => self.at_times(&campaigns, &self.campaign_columns(), OF_ALL),
            Scope::Cube => {
                // Fall back to the per-ad sums for periods that an earlier build rolled up without a cube.
                let missing = format!("NOT EXISTS (SELECT FROM reports.{cube} WHERE begins = part.moment)");
                let of_cube = self.details(&cube, [COUNTS, AMOUNTS], OF_ALL);
                [of_cube, self.details(&ads, [COUNTS, AMOUNTS], &missing)].join(" UNION ALL ")
            }
        }
    }
}

/// Only the index that begins with the campaign fits this condition.
pub(crate) const BY_CAMPAIGN_INDEX: &str = "campaign_id = ANY($2) AND begins AT TIME ZONE 'UTC' >= since AT TIME ZONE 'UTC' \
    AND begins AT TIME ZONE 'UTC' < before AT TIME ZONE 'UTC'";

/// The first seven columns of a query: the key of the report's row.
const KEY: &str = "($4::timestamptz[])[width_bucket(moment, $4::timestamptz[])], \
    CASE WHEN ($3::bool[])[1] THEN campaign_id ELSE 0 END, CASE WHEN ($3::bool[])[2] THEN ad_id ELSE 0 END, \
    CASE WHEN ($3::bool[])[3] THEN device_type ELSE '' END COLLATE \"C\", \
    CASE WHEN ($3::bool[])[4] THEN country ELSE '' END COLLATE \"C\", \
    CASE WHEN ($3::bool[])[5] THEN region ELSE '' END COLLATE \"C\", \
    CASE WHEN ($3::bool[])[6] THEN ad_format ELSE '' END COLLATE \"C\"";

impl Scope {
    fn subject(self) -> &'static str {
        match self {
            Scope::Details(subject) => subject,
            Scope::Campaigns => OF_CAMPAIGNS,
            Scope::EachCampaign | Scope::Cube => OF_ALL,
        }
    }
}

/// The query of the marks from `$5` to `$6`, summed by row and day. From `$7` on, replicas answer for some campaigns, so
/// those marks keep their minute and campaign.
pub(crate) fn marks_sql(scope: Scope) -> String {
    let (subject, wanted) = (scope.subject(), has_wanted_dimensions!());
    format!(
        "SELECT {KEY}, CASE WHEN moment < $7 THEN date_trunc('day', moment, 'UTC') ELSE moment END, \
            CASE WHEN moment < $7 THEN 0 ELSE campaign_id END, \
            sum(clicks)::bigint, least(sum(spend_micros), 9223372036854775807)::bigint, max(revision) \
         FROM reports.live_mark mark (moment) WHERE moment >= $5 AND moment < $6 AND {subject} AND {wanted} \
         GROUP BY 1, 2, 3, 4, 5, 6, 7, 8, 9"
    )
}

/// Builds the query, or returns `None` if there is nothing to read. `is_billed` is true if any of the days is billed.
/// `key_columns` is how many of the first seven columns differ between rows.
pub(crate) fn report_sql(scope: Scope, parts: &Parts, is_billed: bool, key_columns: usize) -> Option<String> {
    let subject = scope.subject();
    let mut selects = Vec::new();
    // Minutes and quarter hours are always read with their dimensions, and their amounts have a table of their own.
    for (level, table, ranges) in [(MINUTE, "classed_minute", &parts.minutes), (QUARTER, "ad_quarter", &parts.quarters)]
    {
        if ranges.is_empty() {
            continue;
        }
        selects.push(level.details(table, [COUNTS, NO_AMOUNTS], subject));
        if is_billed {
            let by_minute = Level { parameter: level.parameter, ..MINUTE };
            selects.push(by_minute.details("unbilled_minute", [NO_COUNTS, AMOUNTS], subject));
        }
    }
    for (level, unit, ranges) in [(HOUR, "hour", &parts.hours), (DAY, "day", &parts.days)] {
        if !ranges.is_empty() {
            selects.push(level.sums(unit, scope));
        }
    }
    let order = match key_columns {
        0 => "",
        1 => "ORDER BY 1",
        _ => "ORDER BY 1, 2, 3, 4, 5, 6, 7",
    };
    let selects = selects.join(" UNION ALL ");
    (!selects.is_empty()).then(|| {
        format!(
            "SELECT {KEY}, \
                moment, campaign_id, campaign_text, ad_text, clicks, invalid_clicks, spend_micros, cost_sum_micros, cost_count, \
                revision, CASE WHEN clicks > 0 AND sole_users IS NULL THEN user_sketch ELSE '' END, sophisticated_clicks, \
                sole_users, {AMOUNTS} \
             FROM ({selects}) part (moment, campaign_id, campaign_text, {COUNTS}, {AMOUNTS}, ad_id, ad_text, device_type, \
                country, region, ad_format, sole_users) {order}"
        )
    })
}

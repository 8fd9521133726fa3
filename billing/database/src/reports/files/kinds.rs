//! The kinds of rows that the files of reports have, and their columns.

use serde::{Deserialize, Serialize};

use crate::day::Day;
use crate::day_files::{Column, ColumnType, folder_of};
use crate::error::DatabaseError;

/// A kind of report file. Every kind's columns begin with two ids and a time, and each file of a day's copy is sorted
/// by them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    Minute,
    Overruled,
    Restatement,
    LateClick,
    Unbilled,
    Quarter,
    Hour,
    Day,
    /// The campaigns of each ad, for questions that name no campaign.
    AdCampaign,
    /// The windows in which stream and batch differ. Reconciliation writes them, and they are not part of a day's copy.
    Difference,
    /// Counts of impressions. `reports.sum_file` lists the files of this kind and of the two that follow.
    Impressions,
    PublisherClicks,
    PublisherImpressions,
}

macro_rules! keyed {
    ($time:literal, $more:expr) => {
        concat!("campaign_id, ad_id, ", $time, ", device_type, country, region, ad_format, ", $more)
    };
}

macro_rules! counted {
    ($time:literal, $more:literal) => {
        keyed!(
            $time,
            concat!(
                "campaign_text, ad_text, clicks, invalid_clicks, spend_micros, cost_sum_micros, cost_count, revision, ",
                "user_sketch, sophisticated_clicks",
                $more
            )
        )
    };
}

/// The folder of the files that `reports.sum_file` lists. Executors may write under `reports/`.
pub(crate) const SUMS_FOLDER: &str = "reports/sums";

/// The table of sophisticated invalid clicks. It has no kind of its own, because files of [`Kind::Minute`] include
/// these clicks.
pub(crate) const SOPHISTICATED: &str = "reports.sophisticated_minute";

impl Kind {
    /// The kinds of files that `reports.day_file` lists.
    pub(crate) const ALL: [Kind; 10] = [
        Kind::Minute,
        Kind::Overruled,
        Kind::Restatement,
        Kind::LateClick,
        Kind::Unbilled,
        Kind::Quarter,
        Kind::Hour,
        Kind::Day,
        Kind::AdCampaign,
        Kind::Difference,
    ];

    /// The kinds whose rows are identical in a day's copy and in PostgreSQL. Quarter hours are excluded while the day
    /// has its minutes, because PostgreSQL may have only some of them. Late clicks are excluded because they keep
    /// arriving.
    pub(crate) fn copied(has_minutes: bool) -> Vec<Kind> {
        let finest: &[Kind] =
            if has_minutes { &[Kind::Minute, Kind::Overruled, Kind::Restatement] } else { &[Kind::Quarter] };
        [finest, &[Kind::Unbilled, Kind::Hour, Kind::Day, Kind::AdCampaign]].concat()
    }

    /// The name of this kind's table in the schema `reports`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Minute => "ad_minute",
            Kind::Overruled => "overruled_minute",
            Kind::Restatement => "restatement",
            Kind::LateClick => "late_click",
            Kind::Unbilled => "unbilled_minute",
            Kind::Quarter => "ad_quarter",
            Kind::Hour => "ad_hour",
            Kind::Day => "ad_day",
            Kind::AdCampaign => "ad_campaign",
            Kind::Difference => "difference",
            Kind::Impressions => "impressions",
            Kind::PublisherClicks => "publisher_clicks",
            Kind::PublisherImpressions => "publisher_impressions",
        }
    }

    /// The table that lists its files.
    pub(crate) fn list(self) -> &'static str {
        if Kind::ALL.contains(&self) { "reports.day_file" } else { "reports.sum_file" }
    }

    pub(crate) fn folder(self, day: Day) -> String {
        if Kind::ALL.contains(&self) { folder_of(day) } else { format!("{SUMS_FOLDER}/day={day}") }
    }

    /// The kind's columns, in file order. Files of earlier releases depend on this order, so a new column needs a new
    /// kind.
    pub(crate) fn column_list(self) -> &'static str {
        match self {
            Kind::Minute => counted!("minute", ", state, unique_users"),
            Kind::Overruled => keyed!("minute", "clicks, invalid_clicks, spend_micros, revision"),
            Kind::Restatement => keyed!(
                "minute",
                "revision, cause, clicks_before, clicks_after, invalid_before, invalid_after, spend_before, spend_after, \
                 restated_at"
            ),
            Kind::LateClick => {
                "campaign_id, ad_id, event_time, click_id, log_offset, shard, valid, watermark, ad_text, campaign_text"
            }
            Kind::Unbilled => keyed!("minute", "campaign_text, ad_text, unbilled_micros, given_away_micros"),
            Kind::Quarter => counted!("begins", ""),
            Kind::Hour | Kind::Day => counted!("begins", ", unbilled_micros, given_away_micros"),
            Kind::AdCampaign => "ad_id, campaign_id, begins",
            Kind::Difference => "campaign_id, ad_id, minute, cause, stream_clicks, batch_clicks, clicks",
            Kind::Impressions => "campaign_id, ad_id, begins, campaign_text, ad_text, publisher, impressions",
            Kind::PublisherClicks | Kind::PublisherImpressions => {
                "campaign_id, ad_id, begins, publisher, currency, clicks, invalid_clicks, billed_micros, impressions"
            }
        }
    }

    pub(crate) fn columns(self) -> Vec<Column> {
        let type_of = |name| match name {
            "minute" | "begins" | "event_time" | "watermark" | "restated_at" => ColumnType::Timestamp,
            "device_type" | "country" | "region" | "ad_format" | "campaign_text" | "ad_text" | "state" | "cause" => {
                ColumnType::Text
            }
            "publisher" | "currency" => ColumnType::Text,
            "user_sketch" => ColumnType::Bytes,
            _ => ColumnType::Bigint,
        };
        self.column_list().split(", ").map(|name| Column { name, of_type: type_of(name) }).collect()
    }

    pub(crate) fn time(self) -> &'static str {
        self.columns()[2].name
    }

    /// A query for its rows, with the columns in their types.
    pub(crate) fn source(self) -> String {
        let columns = self.column_list();
        match self {
            Kind::Minute => format!("SELECT {columns} FROM reports.classed_minute"),
            Kind::AdCampaign => format!("SELECT DISTINCT {columns} FROM reports.ad_day"),
            Kind::Impressions => format!(
                "SELECT {columns} FROM (SELECT *, '' AS publisher FROM reports.impression_sum WHERE level = 'ad_hour') sums"
            ),
            Kind::LateClick => {
                let columns = columns.replace("shard, valid", "shard::bigint, valid::integer::bigint");
                format!("SELECT {columns} FROM reports.late_click")
            }
            _ => format!("SELECT {columns} FROM reports.{}", self.name()),
        }
    }

    /// Whether this kind expires with the minutes. The other kinds expire with the sums.
    pub(crate) fn is_by_minute(self) -> bool {
        matches!(self, Kind::Minute | Kind::Overruled | Kind::Restatement | Kind::LateClick | Kind::Difference)
    }
}

impl TryFrom<String> for Kind {
    type Error = DatabaseError;

    fn try_from(name: String) -> Result<Kind, DatabaseError> {
        Kind::ALL.into_iter().find(|kind| kind.name() == name).ok_or(DatabaseError::OutOfRange("kind"))
    }
}

/// The tables in which a new row outdates its day's copy, each with its time column. Late clicks are excluded because
/// they keep arriving.
pub(crate) fn copied_tables() -> impl Iterator<Item = (String, &'static str)> {
    let kinds =
        Kind::ALL.into_iter().filter(|kind| !matches!(kind, Kind::LateClick | Kind::AdCampaign | Kind::Difference));
    kinds.map(|kind| (format!("reports.{}", kind.name()), kind.time())).chain([(SOPHISTICATED.to_owned(), "minute")])
}

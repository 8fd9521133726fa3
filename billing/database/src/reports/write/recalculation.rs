//! `reports.recalculation`: final minutes that were counted again, and who decided so. Append-only.

use std::ops::RangeInclusive;

use clicktally_proto::event_time::UnixMillis;
use serde::Serialize;
use sqlx::PgConnection;

use crate::column::{to_bigint, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

const BY_THE_NIGHT: Decision<'static> = Decision { by: "nightly billing", reason: "reports show what was billed" };

/// Why final minutes may change.
#[derive(Debug, Clone, Copy)]
pub struct Decision<'a> {
    /// Who decided it.
    pub by: &'a str,
    pub reason: &'a str,
}

/// What is done with the result of a recount.
#[derive(Debug, Clone, Copy)]
pub enum Purpose<'a> {
    /// Only shows what would change.
    Show,
    /// The stream was wrong. Reconciliation compares the new rows from now on.
    Restate(Decision<'a>),
    /// Reports follow the final run of this revision. Reconciliation still compares what the stream said.
    FollowRun(i32),
}

/// The totals of an ad's changed rows, before and after a recalculation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChangedAd {
    /// The ad's id, as its users write it.
    pub ad_id: String,
    /// The number of changed rows. An ad has one row for each minute, campaign and combination of dimensions.
    pub windows: u64,
    pub clicks_before: u64,
    pub clicks_after: u64,
}

/// The difference that a recalculation makes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Recalculated {
    pub changed_windows: u64,
    /// The clicks in the changed windows only, before the recalculation.
    pub clicks_before: u64,
    pub clicks_after: u64,
    /// Up to 50 ads whose clicks change the most.
    pub ads: Vec<ChangedAd>,
}

/// The facts of a recount of days, for the transaction that replaces their rows.
#[derive(Debug, Clone, Copy)]
pub struct Recount<'a> {
    pub purpose: Purpose<'a>,
    /// The revision of the rows that change.
    pub revision: i64,
    pub difference: &'a Recalculated,
    /// When the count began: see [`super::marks::marks_time`].
    pub counted_at_ms: UnixMillis,
}

impl Recount<'_> {
    /// Records nothing if no row changes.
    pub(crate) async fn record(self, t: &mut PgConnection, days: RangeInclusive<Day>) -> Result<(), DatabaseError> {
        let decision = if let Purpose::Restate(decision) = self.purpose { decision } else { BY_THE_NIGHT };
        sqlx::query(
            "INSERT INTO reports.recalculation (minute_from, minute_to, revision, changed_windows, clicks_before,
                clicks_after, decided_by, reason) SELECT $1, $2, $3, $4, $5, $6, $7, $8 WHERE $4 > 0",
        )
        .bind(days.start().start())
        .bind(to_timestamp(days.end().end_ms())?)
        .bind(self.revision)
        .bind(to_bigint(self.difference.changed_windows, "windows")?)
        .bind(to_bigint(self.difference.clicks_before, "clicks")?)
        .bind(to_bigint(self.difference.clicks_after, "clicks")?)
        .bind(decision.by)
        .bind(decision.reason)
        .execute(t)
        .await?;
        Ok(())
    }

    /// Notes that the batch has counted the day. A recount by an operator's decision also clears the day's mark as
    /// incomplete.
    pub(crate) async fn mark(self, t: &mut PgConnection, day: Day) -> Result<(), DatabaseError> {
        sqlx::query(
            "WITH whole AS (DELETE FROM reports.incomplete_day WHERE day = $1 AND $2 = 0)
             INSERT INTO reports.batch_day AS shown VALUES ($1, $2, $3)
             ON CONFLICT (day) DO UPDATE SET revision = greatest(shown.revision, excluded.revision), counted_at = $3",
        )
        .bind(day.date())
        .bind(if let Purpose::FollowRun(revision) = self.purpose { revision } else { 0 })
        .bind(to_timestamp(self.counted_at_ms)?)
        .execute(t)
        .await?;
        Ok(())
    }
}

/// The highest revision among these days' sums, all campaign terms and all marks. A row's revision must cover the prices
/// that it was computed with, and the marks that it replaces.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn highest_revision(database: &Database, days: &[Day]) -> Result<i64, DatabaseError> {
    let highest = sqlx::query_scalar(
        "SELECT greatest(0, (SELECT max(revision) FROM catalog.campaign_terms),
            (SELECT max(revision) FROM reports.marks_written),
            (SELECT max(revision) FROM reports.cube_day WHERE begins = ANY ($1)))",
    );
    Ok(highest.bind(Vec::from_iter(days.iter().map(|day| day.start()))).fetch_one(database.pool()).await?)
}

/// Whether a minute of the day, or its sum, has a click.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn reports_have_clicks(database: &Database, day: Day) -> Result<bool, DatabaseError> {
    let exists = sqlx::query_scalar(
        "SELECT EXISTS (SELECT FROM reports.campaign_day WHERE begins = $1 AND clicks + invalid_clicks > 0)
            OR EXISTS (SELECT FROM reports.ad_minute
                WHERE minute >= $1 AND minute < $1 + interval '1 day' AND clicks + invalid_clicks > 0)",
    );
    Ok(exists.bind(day.start()).fetch_one(database.pool()).await?)
}

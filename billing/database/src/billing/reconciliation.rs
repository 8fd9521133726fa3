//! `billing.reconciliation`: the differences between stream and batch. One transaction replaces the day's rows.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::Partitioner;
use serde::{Deserialize, Serialize};
use sqlx::{FromRow, Postgres, Transaction};

use super::amounts::CampaignAmounts;
use super::day_rows::{DayRows, DayTable, day_table};
use super::reconciled_amounts::{RunResults, replace_amounts};
use crate::binary_copy::{Fields, copy_rows};
use crate::column::{to_bigint, to_minute, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::day_files::Wanted;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, lock_in_transaction};
use crate::reports::ReportStore;
use crate::reports::files::{FileRows, ReportFile, cold_spans, list_files};

const DIFFERENCES: DayTable = day_table!(
    "reconciliation",
    9,
    "day, scope, campaign_id, ad_id, minute, cause, stream_clicks, batch_clicks, clicks"
);
/// Number of rows after a day that are read first. That is usually enough to show that every group has passed the day.
const LATER_ROWS: i64 = 100_000;

/// A window of one ad and campaign in which stream and batch count differently.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DifferingWindow {
    pub minute: Minute,
    pub ad_id: i64,
    pub campaign_id: i64,
    pub batch_clicks: i64,
    pub batch_invalid: i64,
    pub stream_clicks: i64,
    pub stream_invalid: i64,
    /// Whether the stream's row is marked final. False for a window for which the stream has no row.
    pub is_marked_final: bool,
}

/// The day's clicks, as each side counts them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DayTotals {
    pub batch_clicks: u64,
    pub stream_clicks: u64,
    pub billed_clicks: u64,
}

/// What a reconciliation found of the whole day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DayVerdict {
    pub totals: DayTotals,
    pub unexplained: u64,
    /// Campaigns whose amounts differ without a cause.
    pub unexplained_amounts: u64,
    /// Whether to page an operator, because the unexplained clicks or amounts exceed the limit.
    pub pages: bool,
}

/// A row of `billing.reconciliation`. The scope is the whole campaign where `window` is absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewDifference {
    pub campaign_id: i64,
    /// The ad and the minute.
    pub window: Option<(i64, Minute)>,
    pub cause: &'static str,
    pub stream_clicks: i64,
    pub batch_clicks: i64,
    /// The batch's side minus the stream's, as far as this cause explains it.
    pub clicks: i64,
}

impl NewDifference {
    pub fn scope(&self) -> &'static str {
        if self.window.is_some() { "ad_minute" } else { "campaign" }
    }
}

impl DifferingWindow {
    /// Adds the part of its difference that one cause explains to the rows of a file of differences.
    ///
    /// # Errors
    /// `OutOfRange`.
    pub fn add_to(&self, rows: &mut FileRows, cause: &str, clicks: i64) -> Result<(), DatabaseError> {
        let fields = rows.begin_row(self.campaign_id.cast_unsigned());
        fields.bigints([self.campaign_id, self.ad_id]);
        fields.timestamptz(self.minute.start_ms())?;
        fields.text(cause);
        fields.bigints([self.stream_clicks, self.batch_clicks, clicks]);
        Ok(())
    }
}

/// The differences that the windows of a day have by one cause.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct WindowSums {
    rows: i64,
    clicks: i64,
    /// Sum of the absolute differences, so that opposite signs do not cancel.
    differing_clicks: i64,
}

impl WindowSums {
    pub fn of(clicks: i64) -> WindowSums {
        WindowSums { rows: 1, clicks, differing_clicks: clicks.saturating_abs() }
    }

    pub fn add(&mut self, other: WindowSums) {
        self.rows += other.rows;
        self.clicks = self.clicks.saturating_add(other.clicks);
        self.differing_clicks = self.differing_clicks.saturating_add(other.differing_clicks);
    }
}

/// The differences of a day by one cause, summed.
#[derive(Debug, Clone, PartialEq, Eq, FromRow)]
pub struct CauseTotals {
    /// `ad_minute`: counted clicks; `campaign`: billed clicks.
    pub scope: String,
    pub cause: String,
    /// How many windows or campaigns differ by this cause.
    pub rows: i64,
    pub clicks: i64,
}

/// Final windows of the stream, by campaign. For each group, the newest of them is either after the day, or the newest
/// one that the group has. A cold day needs none, because all its windows are final.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn final_windows(
    database: &Database,
    day: Day,
    partitioner: Partitioner,
) -> Result<Vec<(CampaignId, Minute)>, DatabaseError> {
    let mut windows = Vec::new();
    if cold_spans(&mut *database.pool().acquire().await?, &day.minutes()).await? == [day.minutes()] {
        return Ok(windows);
    }
    for (since_ms, limit) in [(day.end_ms(), Some(LATER_ROWS)), (day.start_ms(), None)] {
        let newest = "SELECT campaign_id, max(minute)
            FROM ((SELECT campaign_id, minute FROM reports.ad_minute WHERE state = 'final' AND minute >= $1 LIMIT $2)
                UNION ALL (SELECT campaign_id, begins FROM reports.campaign_day WHERE begins = ANY (ARRAY(
                    SELECT day::timestamp AT TIME ZONE 'UTC' FROM reports.copied_day
                    WHERE is_cold AND day >= $1 AT TIME ZONE 'UTC')) LIMIT $2)) final
            GROUP BY campaign_id";
        let rows: Vec<(i64, DateTime<Utc>)> =
            sqlx::query_as(newest).bind(to_timestamp(since_ms)?).bind(limit).fetch_all(database.pool()).await?;
        for (campaign, start) in rows {
            windows.push((campaign.cast_unsigned(), to_minute(start)?));
        }
        let groups = BTreeSet::from_iter(windows.iter().map(|(campaign, _)| partitioner.group(*campaign)));
        if groups.len() == usize::from(partitioner.groups()) {
            break;
        }
    }
    Ok(windows)
}

/// The transaction that replaces a day's differences. Dropping it rolls back.
#[derive(Debug)]
pub struct Reconciliation {
    t: Transaction<'static, Postgres>,
    day: Day,
    differences: DayRows,
}

impl Reconciliation {
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn begin(database: &Database, day: Day) -> Result<Reconciliation, DatabaseError> {
        let mut t = database.pool().begin().await?;
        lock_in_transaction(&mut t, AdvisoryLock::DayRows).await?;
        sqlx::query("DELETE FROM billing.reconciled_cause WHERE day = $1").bind(day.date()).execute(&mut *t).await?;
        let outdated = "UPDATE reports.day_file SET replaced_at = now() WHERE day = $1 AND kind = 'difference' AND replaced_at IS NULL";
        sqlx::query(outdated).bind(day.date()).execute(&mut *t).await?;
        let differences = DayRows::begin(&mut t, DIFFERENCES, format!("day = '{day}'")).await?;
        Ok(Reconciliation { t, day, differences })
    }

    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn add(&mut self, differences: &[NewDifference]) -> Result<(), DatabaseError> {
        let midnight = Minute::of(self.day.start_ms());
        copy_rows(&mut self.t, self.differences.target(), differences, |fields, row| {
            assert_ne!(row.clicks, 0, "a cause that explains no click is not a difference");
            let (ad_id, minute) = row.window.unwrap_or((0, midnight));
            fields.date(self.day);
            fields.text(row.scope());
            fields.int8(row.campaign_id);
            fields.int8(ad_id);
            fields.timestamptz(minute.start_ms())?;
            fields.text(row.cause);
            [row.stream_clicks, row.batch_clicks, row.clicks].into_iter().for_each(|clicks| fields.int8(clicks));
            Ok(())
        })
        .await
    }

    /// Adds the differences of windows from their files.
    ///
    /// # Errors
    /// `Sql`; `Archive`; `DayFileLost`.
    #[clicktally_proto::boxed]
    pub async fn copy_windows(&mut self, reports: &ReportStore, files: &[ReportFile]) -> Result<(), DatabaseError> {
        for file in files {
            let tuples = reports.files()?.read(file.stored.clone(), Wanted::default()).await?;
            let rows = Vec::from_iter(Fields::of_tuples(&tuples));
            copy_rows(&mut self.t, self.differences.target(), &rows, |fields, row| {
                fields.date(self.day);
                fields.text("ad_minute");
                let mut row = Fields(row.0);
                (2..DIFFERENCES.own.columns).for_each(|_| fields.bytea(row.bytes()));
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Leaves the differences of windows in their files, and records their sums by cause.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn list_windows(
        &mut self,
        files: &[ReportFile],
        sums: &[(&str, WindowSums)],
    ) -> Result<(), DatabaseError> {
        for &(cause, WindowSums { rows, clicks, differing_clicks }) in sums {
            let add =
                sqlx::query("INSERT INTO billing.reconciled_cause VALUES ($1, $2, $3, $4, $5)").bind(self.day.date());
            add.bind(cause).bind(rows).bind(clicks).bind(differing_clicks).execute(&mut *self.t).await?;
        }
        list_files(&mut self.t, self.day, None, files).await
    }

    /// Replaces the day's differences by the added ones, and its amounts. Records which run was compared.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn commit(
        mut self,
        run: &RunResults,
        amounts: &[CampaignAmounts],
        verdict: &DayVerdict,
    ) -> Result<(), DatabaseError> {
        self.differences.finish(&mut self.t).await?;
        replace_amounts(&mut self.t, self.day, amounts).await?;
        sqlx::query(
            "INSERT INTO billing.reconciled_day
                (day, batch_clicks, stream_clicks, billed_clicks, unexplained, pages, unexplained_amounts, revision,
                bill_sha256)
             VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)
             ON CONFLICT (day) DO UPDATE SET (revision, bill_sha256, batch_clicks, stream_clicks, billed_clicks,
                unexplained, pages, unexplained_amounts, reconciled_at)
                = (excluded.revision, excluded.bill_sha256, excluded.batch_clicks, excluded.stream_clicks,
                excluded.billed_clicks, excluded.unexplained, excluded.pages,
                excluded.unexplained_amounts, now())",
        )
        .bind(self.day.date())
        .bind(to_bigint(verdict.totals.batch_clicks, "clicks")?)
        .bind(to_bigint(verdict.totals.stream_clicks, "clicks")?)
        .bind(to_bigint(verdict.totals.billed_clicks, "clicks")?)
        .bind(to_bigint(verdict.unexplained, "clicks")?)
        .bind(verdict.pages)
        .bind(to_bigint(verdict.unexplained_amounts, "campaigns")?)
        .bind(run.revision)
        .bind(&run.bill_sha256)
        .execute(&mut *self.t)
        .await?;
        Ok(self.t.commit().await?)
    }
}

/// The differences of a day, summed by scope and cause; empty where both sides agree, `None` where no batch has run.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn differences_by_cause(database: &Database, day: Day) -> Result<Option<Vec<CauseTotals>>, DatabaseError> {
    let has_run: bool = sqlx::query_scalar("SELECT EXISTS (SELECT 1 FROM billing.batch_run WHERE day = $1)")
        .bind(day.date())
        .fetch_one(database.pool())
        .await?;
    if !has_run {
        return Ok(None);
    }
    let totals = sqlx::query_as(
        "SELECT scope, cause, rows, clicks FROM billing.reconciliation_sum WHERE day = $1 ORDER BY scope, cause",
    )
    .bind(day.date())
    .fetch_all(database.pool())
    .await?;
    Ok(Some(totals))
}

//! `reports.recalculation`: final minutes that were counted again, and who decided so. Append-only.
//!
//! Promises: the new rows of all minutes replace the old ones in one transaction, and so do the sums over them. A row
//! that is the same stays, and one that changes gets a higher revision.

use std::collections::BTreeSet;
use std::ops::Range;

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::Minute;
use serde::Serialize;
use sqlx::{PgConnection, Row};

use super::batch_day::note_batch_days;
use super::billed::allocate_within;
use super::differing_rows::{RecountedWindow, differing_rows};
use super::kept::kept_in;
use super::restatement::RestatementCause;
use super::roll_up::renew;
use super::stream_rows::{MINUTE_COLUMNS, UPSERT, encode_minute};
use super::top_ads::forget_lists;
use crate::binary_copy::{CopyTarget, copy_rows};
use crate::column::{from_bigint, to_bigint, to_minute, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::{DatabaseError, require_count};
use crate::locks::{AdvisoryLock, LockSession};

/// The rows that differ, with the columns of `reports.classed_minute`.
const RECALCULATED: CopyTarget = CopyTarget { table: "pg_temp.recalculated", columns: MINUTE_COLUMNS + 1 };
/// The ads that a result names, those that changed most.
const ADS_NAMED: i64 = 50;

/// Why final minutes may change.
#[derive(Debug, Clone, Copy)]
pub struct Decision<'a> {
    /// Who decided it.
    pub by: &'a str,
    pub reason: &'a str,
}

/// What becomes of the minutes that were counted again.
#[derive(Debug, Clone, Copy)]
pub enum Purpose<'a> {
    /// Only shows what would change.
    Show,
    /// The stream was wrong. Reconciliation compares the new rows from now on.
    Restate(Decision<'a>),
    /// Reports follow the final run of this revision. Reconciliation still compares what the stream said.
    FollowRun(i32),
}

/// What the rows of an ad that change have before and after.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChangedAd {
    /// As its users write it.
    pub ad_id: String,
    /// Rows: one of an ad has a minute, a campaign and a combination of dimensions.
    pub windows: u64,
    pub clicks_before: u64,
    pub clicks_after: u64,
}

/// The difference that a recalculation makes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Recalculated {
    pub changed_windows: u64,
    /// Clicks of these windows alone.
    pub clicks_before: u64,
    pub clicks_after: u64,
    /// At most 50, those whose clicks change most.
    pub ads: Vec<ChangedAd>,
}

/// The transaction that replaces what was counted again. Dropping it changes nothing.
#[derive(Debug)]
pub struct Recalculation<'a> {
    connection: PgConnection,
    _roll_ups: Option<LockSession>,
    purpose: Purpose<'a>,
    minutes: Range<Minute>,
    compared: BTreeSet<Minute>,
}

impl<'a> Recalculation<'a> {
    /// Roll-ups wait until it ends, unless it only shows.
    ///
    /// # Errors
    /// `Sql`.
    pub async fn begin(
        database: &Database,
        minutes: Range<Minute>,
        purpose: Purpose<'a>,
    ) -> Result<Recalculation<'a>, DatabaseError> {
        assert!(minutes.start < minutes.end, "a recalculation has at least one minute");
        // Before the transaction sees anything: what is rolled up meanwhile would make it fail.
        let roll_ups = match purpose {
            Purpose::Show => None,
            Purpose::Restate(_) | Purpose::FollowRun(_) => Some(database.lock(AdvisoryLock::RollUps).await?),
        };
        let mut connection = database.detached().await?;
        sqlx::raw_sql(BEGIN).execute(&mut connection).await?;
        Ok(Recalculation { connection, _roll_ups: roll_ups, purpose, minutes, compared: BTreeSet::new() })
    }

    /// Takes all rows of some minutes, and sends those that differ from the stored ones.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`; `Miscounted`.
    pub async fn add(&mut self, rows: &[RecountedWindow]) -> Result<(), DatabaseError> {
        let minutes: BTreeSet<Minute> = rows.iter().map(|row| Minute(row.window.minute)).collect();
        assert!(minutes.iter().all(|minute| self.minutes.contains(minute)), "only the named minutes are counted again");
        assert!(minutes.is_disjoint(&self.compared), "the rows of a minute come together");
        self.compared.extend(&minutes);
        let differing = differing_rows(&mut self.connection, &timestamps(minutes)?, rows).await?;
        copy_rows(&mut self.connection, RECALCULATED, &differing, |fields, row| {
            let RecountedWindow { window, sophisticated_clicks, .. } = row;
            assert!(*sophisticated_clicks <= window.invalid_clicks, "an analysis finds some of the invalid clicks");
            encode_minute(fields, window, 0)?;
            fields.int8(sophisticated_clicks.cast_signed());
            Ok(())
        })
        .await
    }

    /// Replaces the rows that differ. A minute that was not added has no clicks.
    ///
    /// # Errors
    /// `Sql`, also if one of the rows was written meanwhile. Then nothing has changed.
    pub async fn finish(mut self) -> Result<Recalculated, DatabaseError> {
        let (from, to) = (to_timestamp(self.minutes.start.start_ms())?, to_timestamp(self.minutes.end.start_ms())?);
        let t = &mut self.connection;
        let all = (self.minutes.start.0..self.minutes.end.0).map(Minute);
        let empty = timestamps(all.filter(|minute| !self.compared.contains(minute)))?;
        sqlx::query(EMPTIED).bind(empty).execute(&mut *t).await?;
        let revision: i64 = sqlx::query_scalar(NEXT_REVISION).bind(from).bind(to).fetch_one(&mut *t).await?;
        let changed = sqlx::query(CHANGED).bind(revision).execute(&mut *t).await?.rows_affected();
        let difference = difference(t).await?;
        assert_eq!(difference.changed_windows, changed, "every row that changes belongs to an ad");
        let (cause, decision, run) = match self.purpose {
            Purpose::Show => return Ok(difference),
            Purpose::Restate(decision) => (RestatementCause::Recalculation, decision, 0),
            Purpose::FollowRun(run) => (RestatementCause::Batch, BY_THE_NIGHT, run),
        };
        if changed > 0 {
            replace(t, &self.minutes, cause, changed).await?;
            sqlx::query(
                "INSERT INTO reports.recalculation (minute_from, minute_to, revision, changed_windows, clicks_before,
                    clicks_after, decided_by, reason) VALUES ($1, $2, $3, $4, $5, $6, $7, $8)",
            )
            .bind(from)
            .bind(to)
            .bind(revision)
            .bind(to_bigint(changed, "windows")?)
            .bind(to_bigint(difference.clicks_before, "clicks")?)
            .bind(to_bigint(difference.clicks_after, "clicks")?)
            .bind(decision.by)
            .bind(decision.reason)
            .execute(&mut *t)
            .await?;
        }
        let stale = stale_minutes(t, &self.minutes).await?;
        renew(t, &stale).await?;
        allocate_within(t, &self.minutes).await?;
        note_batch_days(t, &self.minutes, run).await?;
        sqlx::raw_sql("COMMIT").execute(t).await?;
        Ok(difference)
    }
}

fn timestamps(minutes: impl IntoIterator<Item = Minute>) -> Result<Vec<DateTime<Utc>>, DatabaseError> {
    minutes.into_iter().map(|minute| to_timestamp(minute.start_ms())).collect()
}

/// The transaction is idle while a day is counted. Compiling the many short queries would take longer than they do.
const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ;
    SET LOCAL idle_in_transaction_session_timeout = 0; SET LOCAL jit = off;
    CREATE TEMPORARY TABLE recalculated (LIKE reports.ad_minute, sophisticated_clicks bigint);
    CREATE TEMPORARY TABLE new_minute (LIKE reports.ad_minute)";

const BY_THE_NIGHT: Decision<'static> = Decision { by: "nightly billing", reason: "reports show what was billed" };

/// Puts the `changed` rows of `new_minute` in the place of the stored ones.
async fn replace(
    t: &mut PgConnection,
    minutes: &Range<Minute>,
    cause: RestatementCause,
    changed: u64,
) -> Result<(), DatabaseError> {
    let (from, to) = (to_timestamp(minutes.start.start_ms())?, to_timestamp(minutes.end.start_ms())?);
    // The triggers of `reports.ad_minute` record each change under this cause.
    sqlx::query("SELECT set_config('clicktally.restated_by', $1, true)").bind(cause.as_str()).execute(&mut *t).await?;
    let of_stream = if cause == RestatementCause::Batch { KEEP_STREAM } else { FORGET_STREAM };
    for statement in [of_stream, FORGET_SOPHISTICATED, KEEP_SOPHISTICATED] {
        sqlx::query(statement).bind(from).bind(to).execute(&mut *t).await?;
    }
    require_count("recalculated rows", changed, sqlx::raw_sql(UPSERT).execute(&mut *t).await?.rows_affected())?;
    forget_lists(t, minutes).await
}

/// The minutes whose sums are out of date. An expired minute is one of them, because it is not known what it had.
async fn stale_minutes(t: &mut PgConnection, minutes: &Range<Minute>) -> Result<Vec<Minute>, DatabaseError> {
    let expired = minutes.start.0..minutes.end.min(kept_in(t).await?.minutes_since).0;
    let changed: Vec<DateTime<Utc>> = sqlx::query_scalar("SELECT DISTINCT minute FROM new_minute").fetch_all(t).await?;
    changed.into_iter().map(to_minute).chain(expired.map(|minute| Ok(Minute(minute)))).collect()
}

/// A row that an earlier night has changed is there already.
const KEEP_STREAM: &str = "INSERT INTO reports.overruled_minute
    SELECT minute, ad_id, campaign_id, device_type, country, region, ad_format, coalesce(stored.clicks, 0),
        coalesce(stored.invalid_clicks, 0), coalesce(stored.spend_micros, 0), coalesce(stored.revision, 0)
    FROM new_minute LEFT JOIN (SELECT * FROM reports.ad_minute WHERE minute >= $1 AND minute < $2) stored
        USING (minute, ad_id, campaign_id, device_type, country, region, ad_format)
    ON CONFLICT DO NOTHING";
const FORGET_STREAM: &str = "DELETE FROM reports.overruled_minute WHERE minute >= $1 AND minute < $2";
const FORGET_SOPHISTICATED: &str = "DELETE FROM reports.sophisticated_minute WHERE minute >= $1 AND minute < $2
    AND (minute, ad_id, campaign_id, device_type, country, region, ad_format)
        IN (SELECT minute, ad_id, campaign_id, device_type, country, region, ad_format FROM recalculated)";
const KEEP_SOPHISTICATED: &str = "INSERT INTO reports.sophisticated_minute
    SELECT minute, ad_id, campaign_id, device_type, country, region, ad_format, sophisticated_clicks FROM recalculated
    WHERE minute >= $1 AND minute < $2 AND sophisticated_clicks > 0";

/// The rows of minutes without clicks stay, with zeros.
const EMPTIED: &str = "INSERT INTO recalculated
    SELECT minute, ad_id, campaign_id, 0, 0, 0, 0, 'final', 0, '', 0, 0, ad_text, campaign_text,
        device_type, country, region, ad_format, 0
    FROM reports.ad_minute WHERE minute = ANY($1)
        AND (clicks, invalid_clicks, spend_micros, coalesce(user_sketch, ''), cost_sum_micros, cost_count) <> (0, 0, 0, '', 0, 0)";

/// Prices have revisions, too. A row must know those that it was counted by.
const NEXT_REVISION: &str = "SELECT 1 + greatest(0, (SELECT max(revision) FROM catalog.campaign_terms),
    (SELECT max(revision) FROM reports.ad_minute WHERE minute >= $1 AND minute < $2 AND EXISTS (TABLE recalculated)))";

/// Gives the rows their revision.
const CHANGED: &str = "INSERT INTO new_minute
    SELECT minute, ad_id, campaign_id, clicks, invalid_clicks, spend_micros, $1, 'final', unique_users, user_sketch,
        cost_sum_micros, cost_count, ad_text, campaign_text, device_type, country, region, ad_format
    FROM recalculated";

/// What the rows of `new_minute` change.
async fn difference(t: &mut PgConnection) -> Result<Recalculated, DatabaseError> {
    let rows = sqlx::query(
        "WITH ads AS (
            SELECT ad_id, count(*) AS windows, coalesce(sum(stored.clicks), 0)::bigint AS clicks_before,
                sum(new_minute.clicks)::bigint AS clicks_after, nullif(max(new_minute.ad_text), '') AS ad_text
            FROM new_minute LEFT JOIN reports.ad_minute stored
                USING (minute, ad_id, campaign_id, device_type, country, region, ad_format)
            GROUP BY ad_id)
         SELECT coalesce(ad_text, catalog.written(ad_id)), windows, clicks_before, clicks_after,
            (sum(windows) OVER ())::bigint,
            (sum(clicks_before) OVER ())::bigint, (sum(clicks_after) OVER ())::bigint
         FROM ads ORDER BY abs(clicks_after - clicks_before) DESC, ad_id LIMIT $1",
    )
    .bind(ADS_NAMED)
    .fetch_all(t)
    .await?;
    let mut difference = Recalculated::default();
    for row in &rows {
        let number = |column: usize| -> Result<u64, DatabaseError> { from_bigint(row.try_get(column)?, "clicks") };
        difference.ads.push(ChangedAd {
            ad_id: row.try_get(0)?,
            windows: number(1)?,
            clicks_before: number(2)?,
            clicks_after: number(3)?,
        });
        (difference.changed_windows, difference.clicks_before, difference.clicks_after) =
            (number(4)?, number(5)?, number(6)?);
    }
    Ok(difference)
}

/// Whether a minute of the day, or its sum, has a click.
///
/// # Errors
/// `Sql`.
pub async fn reports_have_clicks(database: &Database, day: Day) -> Result<bool, DatabaseError> {
    let exists = sqlx::query_scalar(
        "SELECT EXISTS (SELECT FROM reports.campaign_day WHERE begins = $1 AND clicks + invalid_clicks > 0)
            OR EXISTS (SELECT FROM reports.ad_minute
                WHERE minute >= $1 AND minute < $1 + interval '1 day' AND clicks + invalid_clicks > 0)",
    );
    Ok(exists.bind(day.start()).fetch_one(database.pool()).await?)
}

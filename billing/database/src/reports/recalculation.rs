//! `reports.recalculation`: final minutes that were counted again, and who decided so. Append-only.
//!
//! Promises: the new rows of all minutes replace the old ones in one transaction, and so do the sums over them. A row
//! that is the same stays, and one that changes gets a higher revision.

use super::cold::forget_lost;
use std::ops::Range;

use chrono::{DateTime, Utc};
use clicktally_proto::counts::window_count::WindowCount;
use clicktally_proto::event_time::Minute;
use serde::Serialize;
use sqlx::{AssertSqlSafe, PgConnection, Row};

use super::batch_day::note_batch_days;
use super::billed::allocate_within;
use super::renewal::renew;
use super::restatement::RestatementCause;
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

/// A row as the batch counts it.
#[derive(Debug, Clone, Default)]
pub struct RecountedWindow {
    pub window: WindowCount,
    /// Those of its invalid clicks that an analysis found, and not a rule.
    pub sophisticated_clicks: u64,
}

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

/// Collects the rows that differ, and replaces them at its end. Dropping it changes nothing.
#[derive(Debug)]
pub struct Recalculation<'a> {
    connection: PgConnection,
    _roll_ups: Option<LockSession>,
    purpose: Purpose<'a>,
    minutes: Range<Minute>,
}

impl<'a> Recalculation<'a> {
    /// Roll-ups wait until it ends, unless it only shows. No transaction is open before [`Recalculation::finish`].
    ///
    /// # Errors
    /// `Sql`.
    pub async fn begin(
        database: &Database,
        minutes: Range<Minute>,
        purpose: Purpose<'a>,
    ) -> Result<Recalculation<'a>, DatabaseError> {
        assert!(minutes.start < minutes.end, "a recalculation has at least one minute");
        let roll_ups = match purpose {
            Purpose::Show => None,
            Purpose::Restate(_) | Purpose::FollowRun(_) => Some(database.lock(AdvisoryLock::RollUps).await?),
        };
        let mut connection = database.detached().await?;
        sqlx::raw_sql(PREPARE).execute(&mut connection).await?;
        Ok(Recalculation { connection, _roll_ups: roll_ups, purpose, minutes })
    }

    /// Takes rows that differ from the stored ones, in any order, and each key once. A row that has lost all clicks
    /// comes with zeros. An empty text leaves the stored one.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`; `Miscounted`.
    pub async fn add_differing(&mut self, rows: &[RecountedWindow]) -> Result<(), DatabaseError> {
        let is_named = |row: &RecountedWindow| self.minutes.contains(&Minute(row.window.minute));
        assert!(rows.iter().all(is_named), "only the named minutes are counted again");
        copy_rows(&mut self.connection, RECALCULATED, rows, |fields, row| {
            let RecountedWindow { window, sophisticated_clicks, .. } = row;
            assert!(*sophisticated_clicks <= window.invalid_clicks, "an analysis finds some of the invalid clicks");
            encode_minute(fields, window, 0)?;
            fields.int8(sophisticated_clicks.cast_signed());
            Ok(())
        })
        .await
    }

    /// Replaces the rows that were added, in one transaction.
    ///
    /// # Errors
    /// `Sql`, also if a key was added twice, or is written during the transaction. Then nothing has changed.
    pub async fn finish(mut self) -> Result<Recalculated, DatabaseError> {
        let (from, to) = (to_timestamp(self.minutes.start.start_ms())?, to_timestamp(self.minutes.end.start_ms())?);
        let t = &mut self.connection;
        sqlx::raw_sql(BEGIN).execute(&mut *t).await?;
        let difference = difference(t).await?;
        let changed = difference.changed_windows;
        let (cause, decision, run) = match self.purpose {
            Purpose::Show => return Ok(difference),
            Purpose::Restate(decision) => (RestatementCause::Recalculation, decision, 0),
            Purpose::FollowRun(run) => (RestatementCause::Batch, BY_THE_NIGHT, run),
        };
        if changed > 0 {
            let revision: i64 = sqlx::query_scalar(NEXT_REVISION).bind(from).bind(to).fetch_one(&mut *t).await?;
            require_count("recalculated rows", changed, replace(t, &self.minutes, cause, revision).await?)?;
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
        if cause == RestatementCause::Recalculation {
            forget_lost(t, &self.minutes).await?;
            let is_whole = "DELETE FROM reports.incomplete_day
                WHERE day >= $1 AT TIME ZONE 'UTC' AND day + 1 <= $2 AT TIME ZONE 'UTC'";
            sqlx::query(is_whole).bind(from).bind(to).execute(&mut *t).await?;
        }
        let minutes = changed_minutes(t).await?;
        forget_lists(t, &minutes).await?;
        renew(t, &self.minutes, &minutes).await?;
        allocate_within(t, &self.minutes).await?;
        note_batch_days(t, &self.minutes, run).await?;
        sqlx::raw_sql("COMMIT").execute(t).await?;
        Ok(difference)
    }
}

const PREPARE: &str = "CREATE TEMPORARY TABLE recalculated (LIKE reports.ad_minute, sophisticated_clicks bigint)";

/// Looks up the stored row of each key once. Compiling the many short queries would take longer than they do.
const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ;
    SET LOCAL jit = off; SET LOCAL work_mem = '64MB'; SET LOCAL cursor_tuple_fraction = 1;
    CREATE TEMPORARY TABLE changed AS
        SELECT minute, ad_id, campaign_id, device_type, country, region, ad_format, new.clicks, new.invalid_clicks,
            new.spend_micros, unique_users, user_sketch, cost_sum_micros, cost_count, sophisticated_clicks,
            coalesce(nullif(new.ad_text, ''), stored.ad_text, '') AS ad_text,
            coalesce(nullif(new.campaign_text, ''), stored.campaign_text, '') AS campaign_text,
            coalesce(stored.clicks, 0) AS clicks_before, coalesce(stored.invalid_clicks, 0) AS invalid_before,
            coalesce(stored.spend_micros, 0) AS spend_before, coalesce(stored.revision, 0) AS revision_before
        FROM (TABLE recalculated ORDER BY minute, ad_id) new LEFT JOIN LATERAL (
            SELECT clicks, invalid_clicks, spend_micros, revision, ad_text, campaign_text FROM reports.ad_minute
            WHERE (minute, ad_id, campaign_id, device_type, country, region, ad_format)
                = (new.minute, new.ad_id, new.campaign_id, new.device_type, new.country, new.region, new.ad_format)
            OFFSET 0) stored ON true;
    CREATE INDEX ON changed (minute);
    ANALYZE changed (minute, ad_id, campaign_id)";

const BY_THE_NIGHT: Decision<'static> = Decision { by: "nightly billing", reason: "reports show what was billed" };

/// Puts the rows of `changed` in the place of the stored ones. Returns their number.
async fn replace(
    t: &mut PgConnection,
    minutes: &Range<Minute>,
    cause: RestatementCause,
    revision: i64,
) -> Result<u64, DatabaseError> {
    // The triggers of `reports.ad_minute` record each change under this cause.
    sqlx::query("SELECT set_config('clicktally.restated_by', $1, true)").bind(cause.as_str()).execute(&mut *t).await?;
    let of_stream = if cause == RestatementCause::Batch {
        sqlx::query(KEEP_STREAM)
    } else {
        sqlx::query(FORGET_STREAM)
            .bind(to_timestamp(minutes.start.start_ms())?)
            .bind(to_timestamp(minutes.end.start_ms())?)
    };
    of_stream.execute(&mut *t).await?;
    sqlx::raw_sql(REPLACE_SOPHISTICATED).execute(&mut *t).await?;
    let upsert = sqlx::query(AssertSqlSafe(format!("WITH new_minute AS ({NEW_MINUTE}) {UPSERT}")));
    Ok(upsert.bind(revision).execute(t).await?.rows_affected())
}

async fn changed_minutes(t: &mut PgConnection) -> Result<Vec<Minute>, DatabaseError> {
    let minutes: Vec<DateTime<Utc>> = sqlx::query_scalar("SELECT DISTINCT minute FROM changed").fetch_all(t).await?;
    minutes.into_iter().map(to_minute).collect()
}

/// A row that an earlier night has changed is there already.
const KEEP_STREAM: &str = "INSERT INTO reports.overruled_minute
    SELECT minute, ad_id, campaign_id, device_type, country, region, ad_format, clicks_before, invalid_before, spend_before,
        revision_before
    FROM changed ON CONFLICT DO NOTHING";
const FORGET_STREAM: &str = "DELETE FROM reports.overruled_minute WHERE minute >= $1 AND minute < $2";
/// Each key is looked up, whatever the statistics say.
const REPLACE_SOPHISTICATED: &str = "DELETE FROM reports.sophisticated_minute WHERE ctid = ANY (ARRAY(
        SELECT stored.ctid FROM changed new, LATERAL (
            SELECT ctid FROM reports.sophisticated_minute
            WHERE (minute, ad_id, campaign_id, device_type, country, region, ad_format)
                = (new.minute, new.ad_id, new.campaign_id, new.device_type, new.country, new.region, new.ad_format)
            OFFSET 0) stored
        WHERE sophisticated_clicks = 0));
    INSERT INTO reports.sophisticated_minute
    SELECT minute, ad_id, campaign_id, device_type, country, region, ad_format, sophisticated_clicks FROM changed
    WHERE sophisticated_clicks > 0
    ON CONFLICT ON CONSTRAINT sophisticated_minute_pkey DO UPDATE SET clicks = excluded.clicks";

/// Prices have revisions, too. A row must know those that it was counted by. The cube has the highest revision of an
/// hour, so only the minutes of an hour without one are read.
const NEXT_REVISION: &str = "SELECT 1 + greatest(0, (SELECT max(revision) FROM catalog.campaign_terms),
    (SELECT max(revision_before) FROM changed),
    (SELECT max(coalesce((SELECT max(revision) FROM reports.cube_hour WHERE begins = hour),
            (SELECT max(revision) FROM reports.ad_minute WHERE minute >= hour AND minute < hour + interval '1 hour')))
        FROM generate_series(date_trunc('hour', $1, 'UTC'), $2 - interval '1 minute', '1 hour') hour))";

/// The rows with the columns of `reports.ad_minute`, and the revision `$1`.
const NEW_MINUTE: &str =
    "SELECT minute, ad_id, campaign_id, clicks, invalid_clicks, spend_micros, $1, 'final', unique_users,
        user_sketch, cost_sum_micros, cost_count, ad_text, campaign_text, device_type, country, region, ad_format
    FROM changed";

/// What the rows of `changed` change.
async fn difference(t: &mut PgConnection) -> Result<Recalculated, DatabaseError> {
    let rows = sqlx::query(
        "WITH ads AS (
            SELECT ad_id, count(*) AS windows, sum(clicks_before)::bigint AS clicks_before,
                sum(clicks)::bigint AS clicks_after, nullif(max(ad_text), '') AS ad_text
            FROM changed GROUP BY ad_id)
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

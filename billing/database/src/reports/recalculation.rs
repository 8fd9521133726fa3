//! `reports.recalculation`: final minutes that were counted again, and who decided so. Append-only.
//!
//! Promises: the new rows of all minutes replace the old ones in one transaction, and so do the sums over them. A row
//! that is the same stays, and one that changes gets a higher revision.

use std::ops::Range;

use chrono::{DateTime, Utc};
use clicktally_proto::counts::window_count::WindowCount;
use clicktally_proto::event_time::Minute;
use serde::Serialize;
use sqlx::{Connection, PgConnection, Row};

use super::batch_day::note_batch_days;
use super::billed::allocate_within;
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
use crate::locks::AdvisoryLock;

/// Takes the columns of `reports.classed_minute`, and `has_erased_users`.
const RECALCULATED: CopyTarget = CopyTarget { table: "pg_temp.recalculated", columns: MINUTE_COLUMNS + 2 };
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
    Mend(Decision<'a>),
    /// Reports follow the final run of this revision. Reconciliation still compares what the stream said.
    FollowRun(i32),
}

/// A row as the batch counts it.
#[derive(Debug, Clone, Default)]
pub struct RecountedWindow {
    pub window: WindowCount,
    /// Those of its invalid clicks that an analysis found, and not a rule.
    pub sophisticated_clicks: u64,
    /// The users of some valid clicks are erased, and are missing from its sketch.
    pub has_erased_users: bool,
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

/// The session that collects what was counted again. Until it is finished, no other session sees any of it.
#[derive(Debug)]
pub struct Recalculation {
    database: Database,
    connection: PgConnection,
    minutes: Range<Minute>,
}

impl Recalculation {
    /// # Errors
    /// `Sql`.
    pub async fn begin(database: &Database, minutes: Range<Minute>) -> Result<Recalculation, DatabaseError> {
        assert!(minutes.start < minutes.end, "a recalculation has at least one minute");
        let mut connection = database.detached().await?;
        let create = "CREATE TEMPORARY TABLE recalculated (LIKE reports.ad_minute, sophisticated_clicks bigint, has_erased_users boolean)";
        sqlx::raw_sql(create).execute(&mut connection).await?;
        Ok(Recalculation { database: database.clone(), connection, minutes })
    }

    /// Adds rows of the minutes. Each cell comes once.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`; `Miscounted`.
    pub async fn add(&mut self, rows: &[RecountedWindow]) -> Result<(), DatabaseError> {
        copy_rows(
            &mut self.connection,
            RECALCULATED,
            rows,
            |fields, RecountedWindow { window, sophisticated_clicks, has_erased_users }| {
                assert!(self.minutes.contains(&Minute(window.minute)), "only the named minutes are counted again");
                assert!(*sophisticated_clicks <= window.invalid_clicks, "an analysis finds some of the invalid clicks");
                encode_minute(fields, window, 0)?;
                fields.int8(sophisticated_clicks.cast_signed());
                fields.bool(*has_erased_users);
                Ok(())
            },
        )
        .await
    }

    /// Replaces the rows that differ.
    ///
    /// # Errors
    /// `Sql`, also if one of the rows was written meanwhile. Then nothing has changed.
    pub async fn finish(mut self, purpose: Purpose<'_>) -> Result<Recalculated, DatabaseError> {
        let (from, to) = (to_timestamp(self.minutes.start.start_ms())?, to_timestamp(self.minutes.end.start_ms())?);
        // Before the transaction sees anything: what is rolled up meanwhile would make it fail.
        let _duty = match purpose {
            Purpose::Show => None,
            Purpose::Mend(_) | Purpose::FollowRun(_) => Some(self.database.lock(AdvisoryLock::RollUps).await?),
        };
        let mut transaction = self.connection.begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
        let t = &mut *transaction;
        sqlx::raw_sql("CREATE TEMPORARY TABLE new_minute (LIKE reports.ad_minute)").execute(&mut *t).await?;
        // Prices have revisions, too. A row must know those that it was counted by.
        let revision: i64 = sqlx::query_scalar(
            "SELECT greatest((SELECT max(revision) FROM reports.ad_minute WHERE minute >= $1 AND minute < $2),
                (SELECT max(revision) FROM catalog.campaign_terms), 0) + 1",
        )
        .bind(from)
        .bind(to)
        .fetch_one(&mut *t)
        .await?;
        sqlx::query(KEEP_ERASED_USERS).bind(from).bind(to).execute(&mut *t).await?;
        let changed = sqlx::query(CHANGED).bind(from).bind(to).bind(revision).execute(&mut *t).await?.rows_affected();
        let difference = difference(t).await?;
        assert_eq!(difference.changed_windows, changed, "every row that changes belongs to an ad");
        let (cause, decision, run) = match purpose {
            Purpose::Show => return Ok(difference),
            Purpose::Mend(decision) => (RestatementCause::Recalculation, decision, 0),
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
        transaction.commit().await?;
        Ok(difference)
    }
}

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
const FORGET_SOPHISTICATED: &str = "DELETE FROM reports.sophisticated_minute WHERE minute >= $1 AND minute < $2";
const KEEP_SOPHISTICATED: &str = "INSERT INTO reports.sophisticated_minute
    SELECT minute, ad_id, campaign_id, device_type, country, region, ad_format, sophisticated_clicks FROM recalculated
    WHERE minute >= $1 AND minute < $2 AND sophisticated_clicks > 0";

/// Only the stored sketch still counts the users that are erased.
const KEEP_ERASED_USERS: &str = "UPDATE recalculated counted
    SET unique_users = stored.unique_users, user_sketch = stored.user_sketch FROM reports.ad_minute stored
    WHERE has_erased_users AND stored.minute >= $1 AND stored.minute < $2 AND stored.unique_users >= counted.unique_users
        AND (stored.minute, stored.ad_id, stored.campaign_id, stored.device_type, stored.country, stored.region,
            stored.ad_format) = (counted.minute, counted.ad_id, counted.campaign_id, counted.device_type,
            counted.country, counted.region, counted.ad_format)";

/// Collects the rows that differ. One that has nothing any more stays, with zeros.
const CHANGED: &str = "INSERT INTO new_minute
    SELECT minute, ad_id, campaign_id, coalesce(counted.clicks, 0), coalesce(counted.invalid_clicks, 0),
        coalesce(counted.spend_micros, 0), $3, 'final', coalesce(counted.unique_users, 0),
        coalesce(counted.user_sketch, ''), coalesce(counted.cost_sum_micros, 0), coalesce(counted.cost_count, 0),
        coalesce(nullif(counted.ad_text, ''), stored.ad_text, ''),
        coalesce(nullif(counted.campaign_text, ''), stored.campaign_text, ''), device_type, country, region, ad_format
    FROM recalculated counted
    FULL JOIN (SELECT * FROM reports.classed_minute WHERE minute >= $1 AND minute < $2) stored
        USING (minute, ad_id, campaign_id, device_type, country, region, ad_format)
    WHERE (coalesce(counted.clicks, 0), coalesce(counted.invalid_clicks, 0), coalesce(counted.spend_micros, 0),
            coalesce(counted.user_sketch, ''), coalesce(counted.cost_sum_micros, 0), coalesce(counted.cost_count, 0),
            coalesce(counted.sophisticated_clicks, 0))
        IS DISTINCT FROM
        (coalesce(stored.clicks, 0), coalesce(stored.invalid_clicks, 0), coalesce(stored.spend_micros, 0),
            coalesce(stored.user_sketch, ''), coalesce(stored.cost_sum_micros, 0), coalesce(stored.cost_count, 0),
            coalesce(stored.sophisticated_clicks, 0))";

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

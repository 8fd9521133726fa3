//! `billing.attribution_*`: what an attribution run reads from the catalogue, and its results.

use std::borrow::Cow;
use std::collections::BTreeMap;

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::event_time::UnixMillis;
use serde::{Deserialize, Serialize};
use sqlx::types::Json;
use sqlx::{AssertSqlSafe, Connection, PgConnection};

use crate::column::{from_timestamp, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};

const ROWS_PER_INSERT: usize = 10_000;

/// The rows of one day. Fields are named as the columns are.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct AttributionRows {
    pub totals: Vec<TotalRow>,
    pub credits: Vec<CreditRow>,
    pub paths: Vec<PathRow>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct TotalRow {
    pub advertiser_id: u64,
    pub day: Day,
    /// Empty in the row that has the conversions.
    pub currency: String,
    pub window_days: u32,
    pub conversions: i64,
    pub value_micros: i64,
    pub unattributed_conversions: i64,
    pub unattributed_value_micros: i64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct CreditRow {
    pub advertiser_id: u64,
    pub day: Day,
    pub model: Cow<'static, str>,
    pub campaign_id: u64,
    pub ad_id: u64,
    /// Empty in the row that has the conversions.
    pub currency: String,
    pub conversions_micros: i64,
    pub value_micros: i64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct PathRow {
    pub advertiser_id: u64,
    pub day: Day,
    pub rank: u32,
    pub campaign_ids: Vec<u64>,
    pub conversions: u64,
}

/// A day's result, ready to be stored.
#[derive(Debug)]
pub struct NewAttribution {
    pub day: Day,
    pub inputs_sha256: String,
    pub result_sha256: String,
    pub computed_at_ms: UnixMillis,
    /// All conversions together.
    pub rows: AttributionRows,
    /// Those with a goal once more, by goal.
    pub goals: BTreeMap<String, AttributionRows>,
}

/// A row of `billing.attribution_goal_*`.
#[derive(Serialize)]
struct GoalRow<'a, R> {
    goal: &'a str,
    #[serde(flatten)]
    row: &'a R,
}

impl NewAttribution {
    fn goal_rows<R: 'static>(&self, table: fn(&AttributionRows) -> &[R]) -> Vec<GoalRow<'_, R>> {
        self.goals.iter().flat_map(|(goal, rows)| table(rows).iter().map(move |row| GoalRow { goal, row })).collect()
    }
}

/// Replaces a day in one transaction. Returns its revision, and whether the stored result was the same already.
///
/// # Errors
/// `Sql`; `OutOfRange`.
pub async fn replace_attribution(
    session: &mut LockSession,
    new: &NewAttribution,
) -> Result<(i32, bool), DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::Attribution, "revisions have one writer");
    let mut transaction = session.connection().begin().await?;
    let unchanged: Option<i32> = sqlx::query_scalar(
        "UPDATE billing.attribution_day SET inputs_sha256 = $2 WHERE day = $1 AND result_sha256 = $3 RETURNING revision",
    )
    .bind(new.day.date())
    .bind(&new.inputs_sha256)
    .bind(&new.result_sha256)
    .fetch_optional(&mut *transaction)
    .await?;
    if let Some(revision) = unchanged {
        transaction.commit().await?;
        return Ok((revision, true));
    }
    let revision = sqlx::query_scalar(
        "INSERT INTO billing.attribution_day AS stored VALUES ($1, 1, $2, $3, $4) ON CONFLICT (day) DO UPDATE
         SET revision = stored.revision + 1, inputs_sha256 = $2, result_sha256 = $3, computed_at = $4 RETURNING revision",
    )
    .bind(new.day.date())
    .bind(&new.inputs_sha256)
    .bind(&new.result_sha256)
    .bind(to_timestamp(new.computed_at_ms)?)
    .fetch_one(&mut *transaction)
    .await?;
    replace_rows(&mut transaction, "billing.attribution_total", new.day, &new.rows.totals).await?;
    replace_rows(&mut transaction, "billing.attribution_credit", new.day, &new.rows.credits).await?;
    replace_rows(&mut transaction, "billing.attribution_path", new.day, &new.rows.paths).await?;
    let totals = new.goal_rows(|rows| rows.totals.as_slice());
    replace_rows(&mut transaction, "billing.attribution_goal_total", new.day, &totals).await?;
    let credits = new.goal_rows(|rows| rows.credits.as_slice());
    replace_rows(&mut transaction, "billing.attribution_goal_credit", new.day, &credits).await?;
    let paths = new.goal_rows(|rows| rows.paths.as_slice());
    replace_rows(&mut transaction, "billing.attribution_goal_path", new.day, &paths).await?;
    transaction.commit().await?;
    Ok((revision, false))
}

async fn replace_rows<R: Serialize + Sync>(
    t: &mut PgConnection,
    table: &'static str,
    day: Day,
    rows: &[R],
) -> Result<(), DatabaseError> {
    sqlx::query(AssertSqlSafe(format!("DELETE FROM {table} WHERE day = $1"))).bind(day.date()).execute(&mut *t).await?;
    for some in rows.chunks(ROWS_PER_INSERT) {
        let insert = format!("INSERT INTO {table} SELECT * FROM jsonb_populate_recordset(NULL::{table}, $1)");
        sqlx::query(AssertSqlSafe(insert)).bind(Json(some)).execute(&mut *t).await?;
    }
    Ok(())
}

/// The hash of the inputs of each day that has a result.
///
/// # Errors
/// `Sql`.
pub async fn attributed_inputs(database: &Database) -> Result<BTreeMap<Day, String>, DatabaseError> {
    let all = "SELECT day, inputs_sha256::text FROM billing.attribution_day";
    let rows: Vec<(NaiveDate, String)> = sqlx::query_as(all).fetch_all(database.pool()).await?;
    Ok(rows.into_iter().map(|(day, inputs)| (Day::from(day), inputs)).collect())
}

/// The days of the windows that advertisers have set.
///
/// # Errors
/// `Sql`.
pub async fn attribution_windows(database: &Database) -> Result<BTreeMap<u64, u32>, DatabaseError> {
    let all = "SELECT advertiser_id, days FROM catalog.attribution_window";
    let rows: Vec<(i64, i32)> = sqlx::query_as(all).fetch_all(database.pool()).await?;
    Ok(rows.into_iter().map(|(advertiser, days)| (advertiser.cast_unsigned(), days.cast_unsigned())).collect())
}

/// The campaigns of a day's newest run, each with the advertiser that it belongs to now.
///
/// # Errors
/// `Sql`.
pub async fn advertisers_of_day(database: &Database, day: Day) -> Result<BTreeMap<u64, u64>, DatabaseError> {
    let rows: Vec<(i64, i64)> = sqlx::query_as(
        "SELECT campaign_id, advertiser_id FROM catalog.campaign
         WHERE campaign_id IN (SELECT campaign_id FROM billing.batch_campaign_day WHERE day = $1)",
    )
    .bind(day.date())
    .fetch_all(database.pool())
    .await?;
    Ok(rows.into_iter().map(|(campaign, advertiser)| (campaign.cast_unsigned(), advertiser.cast_unsigned())).collect())
}

/// When the newest nightly run with a complete attribution was due.
///
/// # Errors
/// `Sql`; `OutOfRange`.
pub async fn newest_attributed_night(database: &Database) -> Result<Option<UnixMillis>, DatabaseError> {
    let newest = "SELECT max(due_at) FROM billing.night WHERE attributed_at IS NOT NULL";
    let due_at: Option<DateTime<Utc>> = sqlx::query_scalar(newest).fetch_one(database.pool()).await?;
    due_at.map(from_timestamp).transpose()
}

/// # Errors
/// `Sql`; `OutOfRange`.
pub async fn note_attributed_night(database: &Database, due_at_ms: UnixMillis) -> Result<(), DatabaseError> {
    let note = sqlx::query("UPDATE billing.night SET attributed_at = now() WHERE due_at = $1");
    note.bind(to_timestamp(due_at_ms)?).execute(database.pool()).await?;
    Ok(())
}

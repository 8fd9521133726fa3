//! Which days need new files by publisher, what their tasks must know, and the listing of what they wrote.

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;

use crate::column::from_timestamp;
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::reports::files::{ReportFile, list_files};

/// The days that have a newer final run than their files, and that run. `$1` is true for [`Recount::Always`].
macro_rules! clicks_due {
    () => {
        "SELECT day, max(run.revision) AS revision FROM billing.finalisation run LEFT JOIN reports.publisher_day filed USING (day)
         WHERE run.revision > coalesce(filed.revision, 0) AND day NOT IN (SELECT day FROM billing.expired_day)
            AND day >= (SELECT since AT TIME ZONE 'UTC' FROM reports.kept WHERE level = 'sums')
            AND ($1 OR filed.day IS NOT NULL OR finalized_at > now() - 35 * interval '24 hours')
         GROUP BY day"
    };
}

/// The query for the days that need new publisher files. A day's batches wait until the day is billed, has ended
/// without clicks, or is a week old. Each run adds files, so a day whose batches keep arriving is processed only every
/// six hours. The recursion costs one index lookup per day.
const DAYS_DUE: &str = concat!(
    "WITH RECURSIVE waiting (day) AS (
        SELECT min(day) FROM reports.unfiled_batch
        UNION ALL SELECT (SELECT min(day) FROM reports.unfiled_batch WHERE day > waiting.day) FROM waiting WHERE day IS NOT NULL)
     SELECT day FROM waiting
     WHERE (day < (now() AT TIME ZONE 'UTC')::date - 7 OR EXISTS (SELECT FROM reports.publisher_day WHERE day = waiting.day)
            OR day < (now() AT TIME ZONE 'UTC')::date AND NOT EXISTS (SELECT FROM billing.archived_day WHERE day = waiting.day))
        AND NOT EXISTS (SELECT FROM reports.sum_file WHERE day = waiting.day AND kind = 'publisher_impressions'
            HAVING count(DISTINCT written_at) >= 16 AND max(written_at) > now() - interval '6 hours')
     UNION SELECT day FROM (",
    clicks_due!(),
    ") clicks ORDER BY day DESC"
);

/// Whether the clicks of a day that an earlier release has billed are read again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recount {
    /// If the day was finalised in the last 35 days.
    IfRecent,
    Always,
}

/// The work that one day's publisher files still need.
#[derive(Debug)]
pub struct DueDay {
    /// The revision of the final run whose clicks the files must show. `None` if no clicks are due.
    pub revision: Option<i32>,
    /// The files of batches with impressions of the day.
    pub batches: Vec<String>,
    /// The current time, by PostgreSQL's clock.
    pub now_ms: UnixMillis,
}

/// What the final documents of a day charge a campaign under one revision of its terms.
#[derive(Debug)]
pub struct PublisherBill {
    pub campaign_id: CampaignId,
    /// Revision 0 has no amount, and gives each campaign its currency.
    pub terms_revision: i64,
    pub currency: String,
    pub billed_micros: Micros,
}

/// The days that need new publisher files, newest first.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn days_to_file(database: &Database) -> Result<Vec<Day>, DatabaseError> {
    let days: Vec<NaiveDate> = sqlx::query_scalar(DAYS_DUE).bind(false).fetch_all(database.pool()).await?;
    Ok(days.into_iter().map(Day::from).collect())
}

/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn due_of(database: &Database, day: Day, recount: Recount) -> Result<DueDay, DatabaseError> {
    let due = sqlx::query_as(concat!(
        "SELECT (SELECT revision FROM (",
        clicks_due!(),
        ") clicks WHERE day = $2), ARRAY(SELECT file FROM reports.unfiled_batch WHERE day = $2 ORDER BY 1), now()"
    ));
    let (revision, batches, now): (Option<i32>, Vec<String>, DateTime<Utc>) =
        due.bind(recount == Recount::Always).bind(day.date()).fetch_one(database.pool()).await?;
    Ok(DueDay { revision, batches, now_ms: from_timestamp(now)? })
}

/// The day's billed amount for each campaign and revision of its terms. Amounts saturate.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn publisher_bills(database: &Database, day: Day) -> Result<Vec<PublisherBill>, DatabaseError> {
    let bills = sqlx::query_as(
        "SELECT campaign_id, 0::bigint, currency::text, 0::bigint FROM catalog.campaign
         UNION ALL SELECT campaign_id, terms_revision, (SELECT currency::text FROM catalog.campaign_terms terms
                WHERE (terms.campaign_id, revision) = (final.campaign_id, terms_revision)),
            least(billed, 9223372036854775807)::bigint
         FROM billing.final_amounts($1) final WHERE billed <> 0 ORDER BY 1, 2",
    );
    let mut t = database.pool().begin_with("BEGIN READ ONLY; SET LOCAL jit = off; SET LOCAL work_mem = '64MB'").await?;
    let bills: Vec<(i64, i64, Option<String>, Micros)> = bills.bind(day.date()).fetch_all(&mut *t).await?;
    t.commit().await?;
    let bill = |(campaign_id, terms_revision, currency, billed_micros): (i64, i64, Option<String>, Micros)| {
        let (campaign_id, currency) = (campaign_id.cast_unsigned(), currency.unwrap_or_default());
        PublisherBill { campaign_id, terms_revision, currency, billed_micros }
    };
    Ok(bills.into_iter().map(bill).collect())
}

/// Replaces the day's files of clicks by publisher, unless the files of this run or a later run are already listed.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn file_clicks(
    database: &Database,
    day: Day,
    revision: i32,
    files: &[ReportFile],
) -> Result<(), DatabaseError> {
    let mut t = database.pool().begin().await?;
    let note = sqlx::query(
        "INSERT INTO reports.publisher_day AS filed VALUES ($1, $2)
         ON CONFLICT (day) DO UPDATE SET revision = $2 WHERE filed.revision < $2",
    );
    if note.bind(day.date()).bind(revision).execute(&mut *t).await?.rows_affected() > 0 {
        let replace = "UPDATE reports.sum_file SET replaced_at = now()
            WHERE day = $1 AND kind = 'publisher_clicks' AND replaced_at IS NULL";
        sqlx::query(replace).bind(day.date()).execute(&mut *t).await?;
        list_files(&mut t, day, None, files).await?;
    }
    Ok(t.commit().await?)
}

/// Adds the impressions of these batches to the day, unless another process has filed one of them meanwhile.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn file_impressions(
    database: &Database,
    day: Day,
    batches: &[String],
    files: &[ReportFile],
) -> Result<(), DatabaseError> {
    let mut t = database.pool().begin().await?;
    let take = sqlx::query("DELETE FROM reports.unfiled_batch WHERE day = $1 AND file = ANY ($2)");
    if take.bind(day.date()).bind(batches).execute(&mut *t).await?.rows_affected() != batches.len() as u64 {
        return Ok(t.rollback().await?);
    }
    list_files(&mut t, day, None, files).await?;
    Ok(t.commit().await?)
}

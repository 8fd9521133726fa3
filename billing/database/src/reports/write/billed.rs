//! What reports need of the final documents of a day (docs/decisions/089-billed-amounts.md).

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use crate::column::to_minute;
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// What the final documents of a day charge a campaign. Amounts saturate.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CampaignBill {
    pub campaign_id: CampaignId,
    /// Empty for a numeric id.
    pub campaign_text: String,
    pub billed_micros: Micros,
    pub given_away_micros: Micros,
    /// The times at which the campaign may have received a new budget, in order, each with the day's billed amount up
    /// to then.
    pub renewals: Vec<(Minute, Micros)>,
}

const BILLS: &str = "SELECT campaign_id, coalesce((SELECT text FROM catalog.id_text WHERE id = campaign_id), ''),
        least(sum(billed), 9223372036854775807)::bigint, least(sum(given_away), 9223372036854775807)::bigint
    FROM billing.final_amounts($1) GROUP BY 1 ORDER BY 1";

/// `budget_renewals` knows the local midnight of the last terms only, so the cuts add where their free clicks end. The
/// minute of an edit belongs to the new terms.
const RENEWALS: &str = "WITH known AS (SELECT * FROM billing.budget_renewals($1))
    SELECT campaign_id, moment, least(billed_before, 9223372036854775807)::bigint FROM known
    UNION SELECT campaign_id, last_minute + interval '1 minute', billed_micros FROM billing.batch_cut cut
    WHERE day = $1 AND revision = $2
        AND NOT EXISTS (SELECT FROM known WHERE campaign_id = cut.campaign_id AND date_trunc('minute', moment) = last_minute)
    ORDER BY 1, 2, 3";

/// The revision of the newest final run, and the bills of all campaigns. `None`: the day is not final.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn final_bills(database: &Database, day: Day) -> Result<Option<(i32, Vec<CampaignBill>)>, DatabaseError> {
    let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL jit = off; SET LOCAL work_mem = '64MB'";
    let mut t = database.pool().begin_with(begin).await?;
    let newest = sqlx::query_scalar("SELECT max(revision) FROM billing.batch_run WHERE day = $1 AND state = 'final'");
    let Some(revision): Option<i32> = newest.bind(day.date()).fetch_one(&mut *t).await? else { return Ok(None) };
    let bill = |(campaign_id, campaign_text, billed_micros, given_away_micros): (i64, String, Micros, Micros)| {
        let campaign_id = campaign_id.cast_unsigned();
        CampaignBill { campaign_id, campaign_text, billed_micros, given_away_micros, renewals: Vec::new() }
    };
    let mut bills =
        Vec::from_iter(sqlx::query_as(BILLS).bind(day.date()).fetch_all(&mut *t).await?.into_iter().map(bill));
    let renewals: Vec<(i64, DateTime<Utc>, Micros)> =
        sqlx::query_as(RENEWALS).bind(day.date()).bind(revision).fetch_all(&mut *t).await?;
    for (campaign_id, moment, billed_micros) in renewals {
        if let Ok(index) = bills.binary_search_by_key(&campaign_id, |bill| bill.campaign_id.cast_signed()) {
            bills[index].renewals.push((to_minute(moment)?, billed_micros));
        }
    }
    t.commit().await?;
    Ok(Some((revision, bills)))
}

/// Marks a day as billed if every campaign was billed exactly its spend and no row has a stored amount. No task then
/// needs to rewrite the day. Returns whether it marked the day. A cold day is left to tasks, because the mark outdates
/// the day's copy.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn mark_if_billed_as_spent(database: &Database, day: Day) -> Result<bool, DatabaseError> {
    let mark = sqlx::query(
        "INSERT INTO reports.billed_day SELECT day, max(revision) FROM billing.batch_run
         WHERE day = $1 AND state = 'final' AND NOT EXISTS (SELECT FROM reports.cold_span WHERE day = $1)
            AND NOT EXISTS (SELECT FROM reports.unbilled_minute WHERE minute >= $2 AND minute < $2 + interval '24 hours')
            AND NOT EXISTS (SELECT FROM (
                    SELECT campaign_id, billed, given_away FROM billing.final_amounts($1)
                    UNION ALL SELECT campaign_id, -spend_micros, 0 FROM reports.campaign_day WHERE begins = $2) sides
                GROUP BY campaign_id HAVING sum(billed) <> 0 OR sum(given_away) <> 0)
         GROUP BY day ON CONFLICT (day) DO UPDATE SET revision = excluded.revision",
    );
    Ok(mark.bind(day.date()).bind(day.start()).execute(database.pool()).await?.rows_affected() > 0)
}

/// Maps each campaign of the catalogue to the lowest campaign id with the same currency.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn currency_peers(database: &Database) -> Result<Vec<(i64, i64)>, DatabaseError> {
    let peers = "SELECT campaign_id, min(campaign_id) OVER (PARTITION BY currency) FROM catalog.campaign";
    Ok(sqlx::query_as(peers).fetch_all(database.pool()).await?)
}

/// The days that are summed up, and have a final run that their amounts do not include. The newest comes first. A day
/// that has lost a file is left out, because it gets its amounts when it is counted again.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn days_without_amounts(database: &Database) -> Result<Vec<Day>, DatabaseError> {
    let due = "TABLE reports.day_without_amounts EXCEPT SELECT day FROM reports.incomplete_day WHERE lacks = 'files'
        ORDER BY day DESC";
    let days: Vec<NaiveDate> = sqlx::query_scalar(due).fetch_all(database.pool()).await?;
    Ok(days.into_iter().map(Day::from).collect())
}

//! What the final bills charge each campaign, for the budgets that follow them.

use std::collections::BTreeMap;

use chrono::{DateTime, NaiveDate};
use clicktally_proto::command::FinalBill;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Currency, Micros};

use super::log_generation::IMPORTS;
use crate::column::to_currency;
use crate::connection::Database;
use crate::error::DatabaseError;

/// The first day that may have clicks of the stream which no final run has read.
///
/// A run that began after the day's allowed lateness has read them all. A day that was finalised earlier, by an
/// override, counts as closed once the nightly run finds that no file of it has changed. Imports and late clicks keep
/// no day open, because the stream has not charged them. A run that began too early because of a wrong clock counts
/// like an override.
const OPEN_DAY: &str = "WITH whole AS (
        SELECT DISTINCT day FROM billing.batch_run WHERE state = 'final' AND computed_at >= (day + 1)::timestamp AT TIME ZONE 'UTC'
            + (SELECT coalesce(max(allowed_lateness_ms), 0) FROM catalog.terms_export) * interval '1 ms'
            AND (day, revision) NOT IN (TABLE billing.early_run)),
    doubted AS MATERIALIZED (
        TABLE billing.archived_day EXCEPT TABLE whole EXCEPT SELECT day FROM billing.expired_day
        EXCEPT SELECT day FROM billing.batch_run WHERE state = 'final' AND day NOT IN (TABLE billing.changed_day))
    SELECT least((SELECT coalesce(max(day) + 1, date '1970-01-01') FROM whole), (
        SELECT min(day) FROM doubted WHERE EXISTS (
            SELECT FROM billing.archive_manifest WHERE event_days @> ARRAY[day] AND stream = 'clicks' AND log_generation <> $1
                AND hour < (day + 2)::timestamp AT TIME ZONE 'UTC')))";

/// The final bills of each campaign. Closed days are derived instead of read: their amount is the total, less what is
/// final from the open day on.
const BILLS: &str = "SELECT campaign_id, currency::text,
        least(sum(closed), 9223372036854775807)::bigint,
        greatest(-9223372036854775807, least(sum(credit), 9223372036854775807))::bigint,
        least(sum(total), 9223372036854775807)::bigint, least(sum(given_away), 9223372036854775807)::bigint
    FROM (
        SELECT campaign_id, currency, amount_micros, 0::bigint, amount_micros, 0::bigint FROM billing.billed_total
        UNION ALL
        SELECT campaign_id, currency, -line.amount_micros, 0, 0, 0
        FROM billing.invoice, LATERAL (SELECT * FROM billing.invoice_line WHERE invoice_id = invoice.invoice_id OFFSET 0) line
        WHERE day >= $1 AND state = 'final'
        UNION ALL
        SELECT campaign_id, currency, amount_micros, credited_micros, 0, 0 FROM billing.billed_late_day WHERE day >= $1
        UNION ALL
        SELECT campaign_id, currency, 0, 0, 0, least(stream_micros, batch_micros) - billed_micros FROM billing.reconciled_amount
        WHERE $2 AND currency IS NOT NULL AND billed_micros < least(stream_micros, batch_micros)
            AND day IN (SELECT day FROM billing.batch_run WHERE state = 'final')
    ) part (campaign_id, currency, closed, credit, total, given_away) GROUP BY 1, 2";

#[derive(Debug)]
pub struct FinalBills {
    /// The first UTC day that is not closed, numbered from 1970-01-01.
    pub open_day: u32,
    pub by_campaign: BTreeMap<(CampaignId, Currency), FinalBill>,
}

/// Reads the final bills in one snapshot. `needs_given_away` gets the open day, and decides whether to sum the amounts
/// given away, which reads every billed day.
///
/// # Errors
/// `Sql`; `Currency`.
pub async fn final_bills(
    database: &Database,
    needs_given_away: impl FnOnce(u32) -> bool,
) -> Result<FinalBills, DatabaseError> {
    let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL jit = off";
    let mut t = database.pool().begin_with(begin).await?;
    let date: NaiveDate = sqlx::query_scalar(OPEN_DAY).bind(IMPORTS.cast_signed()).fetch_one(&mut *t).await?;
    let open_day = u32::try_from((date - DateTime::UNIX_EPOCH.date_naive()).num_days()).unwrap_or(0);
    let rows: Vec<(i64, String, Micros, Micros, Micros, Micros)> =
        sqlx::query_as(BILLS).bind(date).bind(needs_given_away(open_day)).fetch_all(&mut *t).await?;
    t.commit().await?;
    let mut by_campaign = BTreeMap::new();
    for (campaign_id, currency, closed_micros, open_credit_micros, total_micros, given_away_micros) in rows {
        let bill = FinalBill { closed_micros, open_credit_micros, total_micros, given_away_micros };
        by_campaign.insert((campaign_id.cast_unsigned(), to_currency(currency)?), bill);
    }
    Ok(FinalBills { open_day, by_campaign })
}

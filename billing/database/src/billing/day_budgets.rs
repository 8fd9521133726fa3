//! What the bill of a day depends on beside its own clicks and terms.

use clicktally_proto::money::Micros;
use sqlx::{PgConnection, Row};

use super::day_results::DayReplacement;
use super::local_days::{add_day_beginnings, add_local_days};
use super::terms_timeline::TermsTimeline;
use super::usage::{BilledByCampaign, ClickOrder};
use crate::column::{from_bigint, to_currency};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// Until this migration is finalised, release 0.4.0 may prove or audit a day, and it knows only [`ClickOrder::ByPrice`].
const BY_TIME_MIGRATION: i64 = 101;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DayBudgets {
    pub order: ClickOrder,
    pub elsewhere: BilledByCampaign,
}

impl DayBudgets {
    /// What a run of the day would find for these campaigns now. It locks nothing.
    ///
    /// # Errors
    /// `Sql`; `Currency`; `Damaged` for a sum below zero, because that would raise the campaign's budget.
    #[clicktally_proto::boxed]
    pub async fn read(
        database: &Database,
        day: Day,
        campaigns: &[i64],
        terms: &TermsTimeline,
    ) -> Result<DayBudgets, DatabaseError> {
        let mut t = database.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
        let budgets = read_budgets(&mut t, day, campaigns, terms).await?;
        t.commit().await?;
        Ok(budgets)
    }
}

impl DayReplacement {
    /// # Errors
    /// As [`DayBudgets::read`].
    #[clicktally_proto::boxed]
    pub async fn budgets(&mut self, campaigns: &[i64], terms: &TermsTimeline) -> Result<DayBudgets, DatabaseError> {
        read_budgets(&mut self.t, self.day, campaigns, terms).await
    }
}

async fn read_budgets(
    connection: &mut PgConnection,
    day: Day,
    campaigns: &[i64],
    terms: &TermsTimeline,
) -> Result<DayBudgets, DatabaseError> {
    let newest =
        "SELECT is_by_time FROM billing.batch_run WHERE day = $1 AND state = 'final' ORDER BY revision DESC LIMIT 1";
    let is_by_time: Option<bool> = sqlx::query_scalar(newest).bind(day.date()).fetch_optional(&mut *connection).await?;
    let mut elsewhere = billed_on_other_days(connection, day, campaigns).await?;
    add_local_days(connection, day, campaigns, &mut elsewhere).await?;
    add_day_beginnings(connection, day, &mut elsewhere, &terms.day_beginnings(day)).await?;
    add_given_away(connection, day, &mut elsewhere).await?;
    let is_finalized = sqlx::query_scalar("SELECT EXISTS (SELECT FROM _sqlx_migrations WHERE version >= $1)");
    let is_finalized: bool = is_finalized.bind(BY_TIME_MIGRATION).fetch_one(&mut *connection).await?;
    let order = if is_by_time.unwrap_or(is_finalized) { ClickOrder::ByTime } else { ClickOrder::ByPrice };
    Ok(DayBudgets { order, elsewhere })
}

/// What documents of all other days bill the day's campaigns, by campaign and currency.
async fn billed_on_other_days(
    connection: &mut PgConnection,
    day: Day,
    campaigns: &[i64],
) -> Result<BilledByCampaign, DatabaseError> {
    // Earlier days are derived instead of read: their amount is the final total, less what is final from this day
    // on, plus their drafts.
    let rows = sqlx::query(
        "WITH line AS (
            SELECT campaign_id, currency, day, state, terms_revision, line.amount_micros
            FROM billing.invoice, LATERAL (SELECT * FROM billing.invoice_line WHERE invoice_id = invoice.invoice_id OFFSET 0) line
            WHERE day >= $1 OR state = 'draft')
         SELECT campaign_id, currency::text AS currency, later_day IS NOT NULL AS is_later, later_revision,
            sum(amount_micros)::bigint AS amount_micros
         FROM (
            SELECT campaign_id, currency, NULL::date, NULL::bigint, amount_micros FROM billing.billed_total
            UNION ALL
            SELECT campaign_id, currency, NULL, NULL, CASE state WHEN 'final' THEN -amount_micros ELSE amount_micros END
            FROM line WHERE state = 'final' OR day < $1
            UNION ALL
            SELECT campaign_id, currency, day, terms_revision, amount_micros FROM line WHERE day > $1
         ) part (campaign_id, currency, later_day, later_revision, amount_micros)
         WHERE campaign_id IN (SELECT unnest($2::bigint[]))
         GROUP BY campaign_id, currency, later_day, later_revision
         ORDER BY later_day, later_revision",
    )
    .bind(day.date())
    .bind(campaigns)
    // A cached plan would assume a few campaigns.
    .persistent(false)
    .fetch_all(&mut *connection)
    .await?;
    let mut billed = BilledByCampaign::new();
    for row in rows {
        let (campaign_id, amount_micros): (i64, Micros) = (row.try_get("campaign_id")?, row.try_get("amount_micros")?);
        if amount_micros < 0 {
            let detail = format!("the lines of campaign {campaign_id} take back more than they bill");
            return Err(DatabaseError::Damaged { table: "billing.invoice_line", detail });
        }
        let of_campaign = billed.entry((campaign_id, to_currency(row.try_get("currency")?)?)).or_default();
        if row.try_get("is_later")? {
            of_campaign.later.push((row.try_get("later_revision")?, amount_micros));
        } else {
            of_campaign.earlier_micros = amount_micros;
        }
    }
    Ok(billed)
}

/// Adds the day's clicks that invoices show as given away. Campaigns with a withdrawn assignment are excluded:
/// their free clicks may be gone, and other clicks must not become free instead.
async fn add_given_away(
    connection: &mut PgConnection,
    day: Day,
    billed: &mut BilledByCampaign,
) -> Result<(), DatabaseError> {
    let rows: Vec<(i64, String, i64, Micros, i64)> = sqlx::query_as(
        "SELECT campaign_id, currency::text, terms_revision, price_micros, sum(given_away)::bigint
         FROM billing.standing_shown_clicks JOIN billing.issued_invoice USING (number)
         WHERE day = $1 AND given_away > 0
            AND campaign_id NOT IN (SELECT assigned_to FROM billing.withdrawn_day WHERE day = $1)
         GROUP BY 1, 2, 3, 4",
    )
    .bind(day.date())
    .fetch_all(&mut *connection)
    .await?;
    for (campaign_id, currency, terms_revision, price_micros, clicks) in rows {
        let of_campaign = billed.entry((campaign_id, to_currency(currency)?)).or_default();
        of_campaign.given_away.insert((terms_revision, price_micros), from_bigint(clicks, "clicks")?);
    }
    Ok(())
}

//! Uncharged clicks (duplicate, invalid or given away) that no invoice has shown: `billing.batch_campaign_day` less
//! `billing.shown_clicks`.

use chrono::NaiveDate;
use sqlx::Row;

use super::issuing::{CampaignActivity, Debtor, Issuing, columns_of, debtor_of};
use crate::column::from_bigint;
use crate::day::Day;
use crate::error::DatabaseError;

impl Issuing<'_> {
    /// The debtors' uncharged clicks that no invoice has shown. It covers the period, and earlier days back to the
    /// month of a debtor's oldest open document. A day whose newest run is a draft is left out, because its counts do
    /// not match its final documents.
    ///
    /// # Errors
    /// `Sql`; `Currency`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn activity(
        &mut self,
        debtors: &[Debtor],
        first: Day,
        last: Day,
    ) -> Result<Vec<CampaignActivity>, DatabaseError> {
        let (advertisers, currencies) = columns_of(debtors);
        let rows = sqlx::query(
            "SELECT result.advertiser_id, result.currency::text AS currency, result.day, result.campaign_id,
                result.terms_revision, result.price_micros, unshown.*, result.unbilled_cause IS NOT DISTINCT FROM 'stopped' AS is_stopped,
                (SELECT issued.number
                 FROM billing.invoice earlier JOIN billing.billed_document issued USING (invoice_id)
                 WHERE earlier.day = result.day AND earlier.advertiser_id = result.advertiser_id
                    AND earlier.currency = result.currency
                 ORDER BY earlier.revision LIMIT 1) AS corrects
             FROM unnest($1::bigint[], $2::text[]) AS debtor (advertiser_id, currency)
             CROSS JOIN LATERAL (
                SELECT least($3::date, date_trunc('month', min(document.day)::timestamp)::date) AS day
                FROM billing.invoice document
                WHERE document.advertiser_id = debtor.advertiser_id AND document.currency::text = debtor.currency
                    AND NOT EXISTS (SELECT 1 FROM billing.billed_document WHERE invoice_id = document.invoice_id)) oldest
             JOIN billing.batch_campaign_day result
                ON result.advertiser_id = debtor.advertiser_id AND result.currency::text = debtor.currency
                AND result.day BETWEEN oldest.day AND $4::date
             CROSS JOIN LATERAL (
                SELECT greatest(result.duplicates - coalesce(sum(shown.duplicates), 0), 0)::bigint AS duplicates,
                    greatest(result.invalid_clicks - result.sophisticated_clicks
                        - coalesce(sum(shown.general_invalid), 0), 0)::bigint AS general_invalid,
                    greatest(result.sophisticated_clicks
                        - coalesce(sum(shown.sophisticated_invalid), 0), 0)::bigint AS sophisticated_invalid,
                    greatest(CASE WHEN result.unbilled_cause IN ('budget_cap', 'stopped') THEN result.clicks - result.billed_clicks
                        ELSE 0 END - coalesce(sum(shown.given_away), 0), 0)::bigint AS given_away
                FROM billing.standing_shown_clicks shown
                WHERE shown.day = result.day AND shown.campaign_id = result.campaign_id
                    AND shown.terms_revision = result.terms_revision AND shown.price_micros = result.price_micros) unshown
             WHERE unshown.duplicates + unshown.general_invalid + unshown.sophisticated_invalid + unshown.given_away > 0
                AND NOT EXISTS (SELECT 1 FROM billing.batch_run run WHERE run.day = result.day AND run.state = 'draft')",
        )
        .bind(advertisers)
        .bind(currencies)
        .bind(first.date())
        .bind(last.date())
        .fetch_all(self.connection())
        .await?;
        rows.iter()
            .map(|row| {
                Ok(CampaignActivity {
                    debtor: debtor_of(row)?,
                    day: row.try_get::<NaiveDate, _>("day")?.into(),
                    campaign_id: row.try_get("campaign_id")?,
                    terms_revision: row.try_get("terms_revision")?,
                    price_micros: row.try_get("price_micros")?,
                    corrects: row.try_get("corrects")?,
                    duplicates: from_bigint(row.try_get("duplicates")?, "clicks")?,
                    general_invalid: from_bigint(row.try_get("general_invalid")?, "clicks")?,
                    sophisticated_invalid: from_bigint(row.try_get("sophisticated_invalid")?, "clicks")?,
                    given_away: from_bigint(row.try_get("given_away")?, "clicks")?,
                    is_stopped: row.try_get("is_stopped")?,
                })
            })
            .collect()
    }
}

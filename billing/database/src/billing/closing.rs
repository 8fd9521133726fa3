//! `billing.closed_invoice`: issued invoices that were paid, or that are void.

use chrono::NaiveDate;
use clicktally_proto::event_time::UnixMillis;

use super::issued::{ClosedState, IssuedInvoice, issued_together};
use super::issuing::Issuing;
use crate::column::to_timestamp;
use crate::error::DatabaseError;

/// Who voids an invoice, when, and why.
#[derive(Debug, Clone, Copy)]
pub struct Decision<'a> {
    pub on: NaiveDate,
    pub by: &'a str,
    pub reason: &'a str,
    pub recorded_at_ms: UnixMillis,
}

impl Issuing<'_> {
    /// The invoice and the credit notes that were issued together with this number, for the same documents, in order of
    /// number. Empty if there is no such number.
    ///
    /// # Errors
    /// `Sql`; `Currency`.
    #[clicktally_proto::boxed]
    pub async fn issued_together(&mut self, number: &str) -> Result<Vec<IssuedInvoice>, DatabaseError> {
        issued_together(self.connection(), number).await
    }

    /// The numbers that depend on these invoices: invoices for later clicks of the same days, and credit notes that
    /// correct them.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn issued_later(&mut self, numbers: &[String]) -> Result<Vec<String>, DatabaseError> {
        Ok(sqlx::query_scalar(
            "SELECT DISTINCT later.number
             FROM billing.issued_document own JOIN billing.invoice document USING (invoice_id)
             JOIN billing.invoice sibling ON sibling.day = document.day AND sibling.revision > document.revision
                AND sibling.advertiser_id = document.advertiser_id AND sibling.currency = document.currency
             JOIN billing.billed_document later ON later.invoice_id = sibling.invoice_id
             WHERE own.number = ANY($1) AND later.number <> ALL($1)
             UNION SELECT number FROM billing.issued_invoice note WHERE corrects = ANY($1)
                AND NOT EXISTS (SELECT 1 FROM billing.closed_invoice WHERE number = note.number AND state = 'void')
             ORDER BY 1",
        )
        .bind(numbers)
        .fetch_all(self.connection())
        .await?)
    }

    /// Voids an invoice: reverses the ledger entries of its issue, and frees its documents for another invoice.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn make_void(&mut self, number: &str, decision: &Decision<'_>) -> Result<(), DatabaseError> {
        sqlx::query(
            "INSERT INTO billing.ledger_entry (transaction_id, entry, account, advertiser_id, currency, amount_micros)
             SELECT transaction_id || '/void', entry, account, advertiser_id, currency, -amount_micros
             FROM billing.ledger_entry WHERE transaction_id = $1",
        )
        .bind(number)
        .execute(self.connection())
        .await?;
        // Close the invoice after posting the reversal, because PostgreSQL refuses entries for a closed invoice.
        sqlx::query("INSERT INTO billing.closed_invoice VALUES ($1, $2, $3, $4, $5, $6)")
            .bind(number)
            .bind(ClosedState::Void.as_str())
            .bind(decision.on)
            .bind(decision.by)
            .bind(decision.reason)
            .bind(to_timestamp(decision.recorded_at_ms)?)
            .execute(self.connection())
            .await?;
        Ok(())
    }
}

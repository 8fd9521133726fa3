//! Gives the HTTP interface the payments and previews of `clicktally billing`.

use clicktally_billing::BillingError;
use clicktally_billing::issue::{InvoiceRules, Transfer, pay, preview_page};
use clicktally_database::Database;
use clicktally_ports::books::{Books, NewPayment, PreviewPage, PreviewQuery, Unpaid};
use clicktally_proto::clock::SystemClock;

pub struct StoredBooks {
    pub database: Database,
    pub rules: InvoiceRules,
}

#[async_trait::async_trait]
impl Books for StoredBooks {
    async fn record_payment(&self, payment: NewPayment) -> Result<(), Unpaid> {
        let transfer = Transfer {
            on: payment.paid_on,
            amount_micros: Some(payment.amount_micros),
            reference: &payment.reference,
            by: &payment.recorded_by,
        };
        match pay(&self.database, &payment.number, transfer, &SystemClock).await {
            Ok(_) => Ok(()),
            Err(BillingError::NotPaid { fault, reason, .. }) => Err(Unpaid::Refused(fault, reason)),
            Err(error) => Err(Unpaid::Unavailable(error.to_string())),
        }
    }

    async fn preview(&self, query: PreviewQuery) -> Result<PreviewPage, String> {
        preview_page(&self.database, query, &self.rules, &SystemClock).await.map_err(|error| error.to_string())
    }
}

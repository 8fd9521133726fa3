//! A row of `billing.payment`.

use chrono::NaiveDate;
use clicktally_proto::money::Micros;
use sqlx::FromRow;

#[derive(Debug, Clone, PartialEq, Eq, FromRow)]
pub struct Payment {
    /// The payment's id, which is also the id of its ledger transaction.
    pub payment_id: String,
    pub number: String,
    /// The credit note that is set off against the invoice. `None`: money was transferred.
    pub credit_note: Option<String>,
    /// The amount paid; negative for a reversal.
    pub amount_micros: Micros,
    pub paid_on: NaiveDate,
    pub recorded_by: String,
    /// The bank's reference, or why a payment is undone.
    pub reference: String,
    pub undoes: Option<String>,
    /// What was transferred beyond the open amount. It joins the advertiser's deposits.
    pub excess_micros: Micros,
    /// No money moved: the amount is taken from the deposits, or from `credit_note`. Voiding the invoice gives it back.
    pub is_prepaid: bool,
}

/// The payments that are in force: neither undone nor themselves reversals.
pub fn payments_in_force(payments: &[Payment]) -> impl Iterator<Item = &Payment> {
    let is_undone = move |id: &String| payments.iter().any(|other| other.undoes.as_ref() == Some(id));
    payments.iter().filter(move |payment| payment.undoes.is_none() && !is_undone(&payment.payment_id))
}

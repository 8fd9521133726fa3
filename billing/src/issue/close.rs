//! Closes an issued invoice as paid or void. The documents of a void invoice go onto a later invoice.

use chrono::NaiveDate;
use clicktally_database::Database;
use clicktally_database::billing::{ClosedState, Decision, Issuing};
use clicktally_proto::clock::Clock;
use serde::Serialize;

use super::balance::Transfer;
use super::payments::{balance_of, pay, refused, today};
use crate::error::BillingError;

#[derive(Debug, Clone, Copy)]
pub enum Closing {
    /// The whole open amount was paid on this day; for a credit note, it was refunded.
    Paid(NaiveDate),
    Void,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClosedRow {
    pub number: String,
    pub state: &'static str,
    pub on: String,
}

/// Closes an invoice. Voiding it also voids the credit notes that were issued with it, because they cover the same
/// documents, and returns prepayments to the account. `by` and `reason` are recorded.
///
/// # Errors
/// `NotClosed` or `NotPaid`, with the reason.
#[clicktally_proto::boxed]
pub async fn close(
    database: &Database,
    number: &str,
    closing: Closing,
    (by, reason): (&str, &str),
    clock: &dyn Clock,
) -> Result<Vec<ClosedRow>, BillingError> {
    if let Closing::Paid(on) = closing {
        let paid =
            pay(database, number, Transfer { on, amount_micros: None, reference: reason, by, claim: None }, clock)
                .await?;
        return Ok(vec![ClosedRow { number: paid.number, state: paid.state, on: paid.on }]);
    }
    let mut issuing = Issuing::begin(database).await?;
    let numbers: Vec<String> = issuing.issued_together(number).await?.into_iter().map(|one| one.number).collect();
    if numbers.is_empty() {
        return Err(refused(number, "there is no such invoice".to_owned()));
    }
    for each in &numbers {
        let balance = balance_of(&mut issuing, each).await?;
        for prepaid in balance.in_force().filter(|payment| payment.is_prepaid && payment.number == *each) {
            let undone = balance.undo(&prepaid.payment_id, (by, reason), today(clock)?);
            issuing.add_payment(&undone.map_err(|reason| refused(number, reason))?, &[], clock.now_ms()).await?;
        }
    }
    for each in &numbers {
        balance_of(&mut issuing, each).await?.require_unpaid().map_err(|reason| refused(number, reason))?;
    }
    let later = issuing.issued_later(&numbers).await?;
    if !later.is_empty() {
        let later = later.join(", ");
        return Err(refused(
            number,
            format!("{later} bills late clicks of its days or corrects it, so it must be voided first"),
        ));
    }
    let decision = Decision { on: today(clock)?, by, reason, recorded_at_ms: clock.now_ms() };
    for number in &numbers {
        issuing.make_void(number, &decision).await?;
    }
    issuing.commit().await?;
    let row = |number| ClosedRow { number, state: ClosedState::Void.as_str(), on: decision.on.to_string() };
    Ok(numbers.into_iter().map(row).collect())
}

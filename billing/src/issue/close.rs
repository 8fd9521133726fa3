//! An issued invoice is paid, or it is void and its documents get onto another one.

use chrono::NaiveDate;
use clicktally_database::billing::{ClosedState, Decision, IssuedInvoice, Issuing, NewEntry};
use clicktally_database::{Database, Day};
use clicktally_proto::clock::Clock;
use serde::Serialize;

use super::numbered::CREDIT_NOTE;
use crate::error::BillingError;
use crate::ledger::entries_of_payment;

#[derive(Debug, Clone, Copy)]
pub enum Closing {
    /// The money arrived on this day. Of a credit note: it was paid back.
    Paid(NaiveDate),
    Void,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClosedRow {
    pub number: String,
    pub state: &'static str,
    pub on: String,
}

/// Closes an invoice for good. If it becomes void, so do the credit notes that its advertiser got with it, because they
/// are over the same documents. `by` and `reason` are recorded.
///
/// # Errors
/// `NotClosed`, which says why.
pub async fn close(
    database: &Database,
    number: &str,
    closing: Closing,
    (by, reason): (&str, &str),
    clock: &dyn Clock,
) -> Result<Vec<ClosedRow>, BillingError> {
    let refused = |reason: String| BillingError::NotClosed { number: number.to_owned(), reason };
    let now_ms = clock.now_ms();
    let today = Day::of(now_ms).ok_or(BillingError::Overflow("the time"))?.date();
    let mut issuing = Issuing::begin(database).await?;
    let together = issuing.issued_together(number).await?;
    let asked = together.iter().find(|invoice| invoice.number == number);
    let asked = asked.ok_or_else(|| refused("there is no such invoice".to_owned()))?;
    let (state, on, closed) = match closing {
        Closing::Paid(on) => (ClosedState::Paid, on, std::slice::from_ref(asked)),
        Closing::Void => (ClosedState::Void, today, together.as_slice()),
    };
    for IssuedInvoice { number, closed, .. } in closed {
        if let Some((state, on)) = closed {
            return Err(refused(format!("{number} is {} since {on}", state.as_str())));
        }
    }
    let decision = Decision { on, by, reason, recorded_at_ms: now_ms };
    match closing {
        Closing::Paid(on) => {
            if !(asked.issued_on..=today).contains(&on) {
                return Err(refused(format!("it was issued on {}, and today is {today}", asked.issued_on)));
            }
            issuing.pay(number, &decision, &payment_of(asked)?).await?;
        }
        Closing::Void => {
            let numbers: Vec<String> = together.iter().map(|invoice| invoice.number.clone()).collect();
            let later = issuing.issued_later(&numbers).await?;
            if !later.is_empty() {
                let later = later.join(", ");
                return Err(refused(format!("{later} bills late clicks of its days, so it must be voided first")));
            }
            for number in &numbers {
                issuing.make_void(number, &decision).await?;
            }
        }
    }
    let rows = closed.iter().map(|invoice| ClosedRow {
        number: invoice.number.clone(),
        state: state.as_str(),
        on: on.to_string(),
    });
    let rows = rows.collect();
    issuing.commit().await?;
    Ok(rows)
}

fn payment_of(invoice: &IssuedInvoice) -> Result<Vec<NewEntry>, BillingError> {
    let sign = if invoice.kind == CREDIT_NOTE { -1 } else { 1 };
    let entries = entries_of_payment(invoice.advertiser_id, invoice.currency, sign * invoice.payable_micros);
    Ok(entries.ok_or(BillingError::Overflow("a payment"))?.iter().map(NewEntry::from).collect())
}

//! Records payments and set-offs, and undoes them. Each change is one transaction under the billing lock.

use chrono::NaiveDate;
use clicktally_database::billing::{Debtor, IssuedInvoice, Issuing, NewEntry, Payment};
use clicktally_database::{Database, Day};
use clicktally_ports::books::{CreditClaim, PaymentFault};
use clicktally_proto::clock::Clock;
use clicktally_proto::money::Money;
use serde::Serialize;

use super::amount::written_amount;
use super::balance::{Balance, Transfer};
use super::numbered::CREDIT_NOTE;
use crate::error::BillingError;
use crate::ledger::entries_of_payment;

/// An invoice or a credit note after a payment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PaidRow {
    pub number: String,
    /// `open` or `paid`.
    pub state: &'static str,
    pub on: String,
    pub payment_id: String,
    /// The amount of the payment; negative for a reversal.
    pub amount: Money,
    pub open: Money,
    /// What was transferred beyond the open amount. It joins the advertiser's deposits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub excess: Option<Money>,
}

/// Records a payment of an invoice, or a refund of a credit note, in full or in part.
///
/// # Errors
/// `NotPaid`, with the reason; `NotBooked` if the claim is outdated; `NotClosed` if there is no such invoice.
#[clicktally_proto::boxed]
pub async fn pay(
    database: &Database,
    number: &str,
    transfer: Transfer<'_>,
    clock: &dyn Clock,
) -> Result<PaidRow, BillingError> {
    let mut issuing = Issuing::begin(database).await?;
    let balance = balance_of(&mut issuing, number).await?;
    let payment = payment_of(&balance, transfer, clock)?;
    claim_credit(&mut issuing, transfer.claim).await?;
    Ok(record(issuing, &payment, &balance.invoice, None, clock).await?.remove(0))
}

/// As [`pay`], but idempotent: a `key` records at most one payment, even if that payment is undone later.
///
/// # Errors
/// As [`pay`]; `NotPaid` also if the key was used for another payment.
#[clicktally_proto::boxed]
pub async fn pay_once(
    database: &Database,
    number: &str,
    transfer: Transfer<'_>,
    key: &str,
    clock: &dyn Clock,
) -> Result<(), BillingError> {
    let mut issuing = Issuing::begin(database).await?;
    let balance = balance_of(&mut issuing, number).await?;
    if let Some(id) = issuing.payment_of_key(key).await? {
        let is_same = balance.payments.iter().any(|known| known.payment_id == id && transfer.is_recorded_as(known));
        let reason = format!(
            "this Idempotency-Key has recorded the payment {id}: repeat that request unchanged, or use a new key"
        );
        return if is_same { Ok(()) } else { Err(unpaid(number, (PaymentFault::KeyReused, reason))) };
    }
    if let Some(known) = balance.repeated(transfer) {
        issuing.keep_key(key, &known.payment_id).await?;
        return Ok(issuing.commit().await?);
    }
    let payment = payment_of(&balance, transfer, clock)?;
    claim_credit(&mut issuing, transfer.claim).await?;
    record(issuing, &payment, &balance.invoice, Some(key), clock).await.map(drop)
}

/// Refuses a refund whose claim is outdated. Otherwise it outdates every other claim of the advertiser.
pub(super) async fn claim_credit(issuing: &mut Issuing<'_>, claim: Option<CreditClaim>) -> Result<(), BillingError> {
    match claim {
        Some(claim) if !issuing.claim_credit(claim.advertiser_id, claim.version).await? => {
            let reason = "a budget was raised or another refund was recorded meanwhile: try again";
            Err(BillingError::NotBooked { fault: Some(PaymentFault::Outdated), reason: reason.to_owned() })
        }
        _ => Ok(()),
    }
}

fn payment_of(balance: &Balance, transfer: Transfer<'_>, clock: &dyn Clock) -> Result<Payment, BillingError> {
    let number = &balance.invoice.number;
    balance.pay(transfer, today(clock)?).map_err(|fault| unpaid(number, fault))
}

fn unpaid(number: &str, (fault, reason): (PaymentFault, String)) -> BillingError {
    BillingError::NotPaid { number: number.to_owned(), fault, reason }
}

/// Sets a credit note off against an invoice, by default the one that it corrects. Returns the invoice and the credit note.
///
/// # Errors
/// `NotClosed`, with the reason.
#[clicktally_proto::boxed]
pub async fn set_off(
    database: &Database,
    credit_note: &str,
    against: Option<&str>,
    by: &str,
    clock: &dyn Clock,
) -> Result<Vec<PaidRow>, BillingError> {
    let mut issuing = Issuing::begin(database).await?;
    let credit = balance_of(&mut issuing, credit_note).await?;
    let against = against.or(credit.invoice.corrects.as_deref()).unwrap_or(credit_note);
    let balance = balance_of(&mut issuing, against).await?;
    let payment = balance.set_off(&credit, by, today(clock)?).map_err(|reason| refused(credit_note, reason))?;
    record(issuing, &payment, &balance.invoice, None, clock).await
}

/// Undoes a payment or a set-off by recording its reversal. `named` is the payment's id, or the number of an invoice
/// that has only one payment.
///
/// # Errors
/// `NotClosed`, with the reason.
#[clicktally_proto::boxed]
pub async fn undo_payment(
    database: &Database,
    named: &str,
    by_and_reason: (&str, &str),
    clock: &dyn Clock,
) -> Result<Vec<PaidRow>, BillingError> {
    let number = named.split_once('/').map_or(named, |(number, _)| number);
    let mut issuing = Issuing::begin(database).await?;
    let balance = balance_of(&mut issuing, number).await?;
    let payment = balance.undo(named, by_and_reason, today(clock)?).map_err(|reason| refused(number, reason))?;
    record(issuing, &payment, &balance.invoice, None, clock).await
}

async fn record(
    mut issuing: Issuing<'_>,
    payment: &Payment,
    invoice: &IssuedInvoice,
    key: Option<&str>,
    clock: &dyn Clock,
) -> Result<Vec<PaidRow>, BillingError> {
    let to_bank_micros = match payment.credit_note {
        // A set-off moves no money: the invoice and the credit note are already on the same receivable account.
        Some(_) => 0,
        // A prepayment moves no money either: the deposit is already on the receivable account.
        None if payment.is_prepaid => 0,
        None if invoice.kind == CREDIT_NOTE => -payment.amount_micros,
        None => payment.amount_micros + payment.excess_micros,
    };
    let entries = entries_of_payment(invoice.advertiser_id, invoice.currency, to_bank_micros);
    let entries: Vec<_> = entries.ok_or(BillingError::Overflow("a payment"))?.iter().map(NewEntry::from).collect();
    issuing.add_payment(payment, &entries, clock.now_ms()).await?;
    if payment.excess_micros < 0 {
        let debtor = Debtor { advertiser_id: invoice.advertiser_id, currency: invoice.currency };
        take_back_uses(&mut issuing, debtor, (&payment.recorded_by, &payment.reference), clock).await?;
    }
    if let Some(key) = key {
        issuing.keep_key(key, &payment.payment_id).await?;
    }
    let money = |amount_micros| Money { amount_micros, currency: invoice.currency };
    let mut rows = Vec::new();
    for number in std::iter::once(&payment.number).chain(&payment.credit_note) {
        let after = balance_of(&mut issuing, number).await?.invoice;
        assert!((0..=after.payable_micros).contains(&after.open_micros), "no more is paid or undone than there is");
        rows.push(PaidRow {
            number: after.number,
            state: after.closed.map_or("open", |(state, _)| state.as_str()),
            on: payment.paid_on.to_string(),
            payment_id: payment.payment_id.clone(),
            amount: money(payment.amount_micros),
            open: money(after.open_micros),
            excess: (payment.excess_micros != 0).then(|| money(payment.excess_micros)),
        });
    }
    issuing.commit().await?;
    Ok(rows)
}

/// Reopens invoices, newest first, until the remaining deposits cover all prepayments. Call it after money has been
/// removed from the deposits.
pub(super) async fn take_back_uses(
    issuing: &mut Issuing<'_>,
    debtor: Debtor,
    (by, reason): (&str, &str),
    clock: &dyn Clock,
) -> Result<(), BillingError> {
    let mut unused_micros = issuing.unused_deposit_micros(debtor).await?;
    while unused_micros < 0 {
        let Some(used) = issuing.newest_use_of_deposits(debtor).await? else {
            let refunded = written_amount(Money { amount_micros: -unused_micros, currency: debtor.currency });
            let reason = format!("{refunded} of this money was refunded: undo that refund first");
            return Err(BillingError::NotBooked { fault: None, reason });
        };
        let refused = |reason| refused(&used.number, reason);
        let undone = balance_of(issuing, &used.number).await?.undo(&used.payment_id, (by, reason), today(clock)?);
        issuing.add_payment(&undone.map_err(refused)?, &[], clock.now_ms()).await?;
        tracing::warn!(number = used.number, "this invoice had used the money that is taken back, so it is open again");
        unused_micros += used.amount_micros;
        if unused_micros > 0 {
            let rest = balance_of(issuing, &used.number).await?.use_deposits(unused_micros, by, today(clock)?);
            issuing.add_payment(&rest.map_err(refused)?, &[], clock.now_ms()).await?;
        }
    }
    Ok(())
}

pub(super) async fn balance_of(issuing: &mut Issuing<'_>, number: &str) -> Result<Balance, BillingError> {
    let invoice = issuing.issued_together(number).await?.into_iter().find(|invoice| invoice.number == number);
    let invoice = invoice.ok_or_else(|| refused(number, "there is no such invoice".to_owned()))?;
    let payable_since = issuing.first_issued_on(number).await?.unwrap_or(invoice.issued_on);
    Ok(Balance { invoice, payments: issuing.payments(number).await?, payable_since })
}

pub(super) fn refused(number: &str, reason: String) -> BillingError {
    BillingError::NotClosed { number: number.to_owned(), reason }
}

pub(super) fn today(clock: &dyn Clock) -> Result<NaiveDate, BillingError> {
    Ok(Day::of(clock.now_ms()).ok_or(BillingError::Overflow("the time"))?.date())
}

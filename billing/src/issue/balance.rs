//! What may reduce the open amount of an invoice, and what may be undone. Pure.
//!
//! An open amount stays between zero and what is payable. Each error is the reason for an operator, with its remedy.

use chrono::NaiveDate;
use clicktally_database::billing::{IssuedInvoice, Payment, payments_in_force};
use clicktally_forms::codes::unit_micros;
use clicktally_ports::books::{CreditClaim, PaymentFault};
use clicktally_proto::money::{Micros, Money};

use super::amount::{AMOUNT_MICROS_MAX, written_amount};
use super::numbered::CREDIT_NOTE;
use super::prepaid::{FROM_DEPOSITS, payment_id};

/// An invoice or a credit note, with all rows of `billing.payment` that name it.
#[derive(Debug, Clone)]
pub struct Balance {
    pub invoice: IssuedInvoice,
    pub payments: Vec<Payment>,
    /// Earliest valid payment date: the date of issue. For a replacement it is the date of the void invoice, because
    /// the money may have been sent for that invoice.
    pub payable_since: NaiveDate,
}

/// A bank transfer: a payment of an invoice, or a refund of a credit note.
#[derive(Debug, Clone, Copy)]
pub struct Transfer<'a> {
    pub on: NaiveDate,
    /// The amount transferred; `None` means the whole open amount. Any excess over an invoice's open amount becomes a
    /// deposit.
    pub amount_micros: Option<Micros>,
    pub reference: &'a str,
    /// Name of the user who records the transfer.
    pub by: &'a str,
    pub claim: Option<CreditClaim>,
}

impl Transfer<'_> {
    pub(super) fn is_recorded_as(self, known: &Payment) -> bool {
        let amount_micros = Some(known.amount_micros + known.excess_micros);
        (known.paid_on, amount_micros, known.reference.as_str()) == (self.on, self.amount_micros, self.reference)
    }
}

impl Balance {
    /// The payment in force that this transfer repeats.
    pub(super) fn repeated(&self, transfer: Transfer<'_>) -> Option<&Payment> {
        self.in_force().find(|known| transfer.is_recorded_as(known))
    }

    /// Builds the payment row for the transfer, or returns why the transfer is refused.
    pub fn pay(&self, transfer: Transfer<'_>, today: NaiveDate) -> Result<Payment, (PaymentFault, String)> {
        let IssuedInvoice { open_micros, currency, .. } = self.invoice;
        let issued_on = self.payable_since;
        // Check for a repeat first, because the original payment may have closed the invoice.
        if let Some(Payment { payment_id, .. }) = self.repeated(transfer) {
            let reason = format!("this payment is recorded as {payment_id}; give a second one its own reference");
            return Err((PaymentFault::Repeated, reason));
        }
        let is_refund = self.invoice.kind == CREDIT_NOTE;
        let remedy = if is_refund { "" } else { ": record further money as a deposit" };
        self.require_open().map_err(|reason| (PaymentFault::Closed, reason + remedy))?;
        if !(issued_on..=today).contains(&transfer.on) {
            let reason = format!("it was issued on {issued_on}, and today is {today}: give a day in that range");
            return Err((PaymentFault::Day, reason));
        }
        if let Some(amount_micros) = transfer.amount_micros {
            let (amount, open) = (self.written(amount_micros), self.written(open_micros));
            if !(1..=if is_refund { open_micros } else { AMOUNT_MICROS_MAX }).contains(&amount_micros) {
                let most = if is_refund { format!("the open {open}") } else { self.written(AMOUNT_MICROS_MAX) };
                let reason = format!("{amount} cannot be paid: give an amount above zero, and at most {most}");
                return Err((PaymentFault::Amount, reason));
            }
            if amount_micros % unit_micros(currency) != 0 {
                let reason =
                    format!("the amount has more decimals than an invoice in {currency}, of which {open} is open");
                return Err((PaymentFault::Amount, reason));
            }
        }
        let transferred_micros = transfer.amount_micros.unwrap_or(open_micros);
        Ok(Payment {
            payment_id: self.next_id("paid"),
            number: self.invoice.number.clone(),
            credit_note: None,
            amount_micros: transferred_micros.min(open_micros),
            paid_on: transfer.on,
            recorded_by: transfer.by.to_owned(),
            reference: transfer.reference.to_owned(),
            undoes: None,
            excess_micros: (transferred_micros - open_micros).max(0),
            is_prepaid: false,
        })
    }

    /// Pays as much of this invoice as is open, and as the unused deposits cover.
    pub(super) fn use_deposits(&self, unused_micros: Micros, by: &str, today: NaiveDate) -> Result<Payment, String> {
        self.require_open()?;
        if self.invoice.kind == CREDIT_NOTE {
            return Err(format!("{} is a credit note, and deposits pay only invoices", self.invoice.number));
        }
        if unused_micros <= 0 {
            return Err(format!("the advertiser has no unused deposits in {}", self.invoice.currency));
        }
        Ok(Payment {
            payment_id: self.next_id("prepaid"),
            number: self.invoice.number.clone(),
            credit_note: None,
            amount_micros: self.invoice.open_micros.min(unused_micros),
            paid_on: today.max(self.invoice.issued_on),
            recorded_by: by.to_owned(),
            reference: FROM_DEPOSITS.to_owned(),
            undoes: None,
            excess_micros: 0,
            is_prepaid: true,
        })
    }

    /// Sets as much of a credit note off against this invoice as both have open.
    pub fn set_off(&self, credit: &Balance, by: &str, today: NaiveDate) -> Result<Payment, String> {
        let (invoice, note) = (&self.invoice, &credit.invoice);
        if note.kind != CREDIT_NOTE || invoice.kind == CREDIT_NOTE {
            return Err("name a credit note, and an invoice to set it off against".to_owned());
        }
        if (invoice.advertiser_id, invoice.currency) != (note.advertiser_id, note.currency) {
            let (number, advertiser, currency) = (&invoice.number, &note.advertiser, note.currency);
            return Err(format!("{number} is not an invoice to advertiser {advertiser} in {currency}"));
        }
        credit.require_open()?;
        self.require_open().map_err(|reason| format!("{reason}; name an open invoice with --against"))?;
        Ok(Payment {
            payment_id: self.next_id("set-off"),
            number: invoice.number.clone(),
            credit_note: Some(note.number.clone()),
            amount_micros: invoice.open_micros.min(note.open_micros),
            paid_on: today.max(invoice.issued_on).max(note.issued_on),
            recorded_by: by.to_owned(),
            reference: format!("{} set off against {}", note.number, invoice.number),
            undoes: None,
            excess_micros: 0,
            is_prepaid: false,
        })
    }

    /// Builds the reversal of a payment. `named` is the payment's id, or the invoice's number if the invoice has only
    /// one payment.
    pub(super) fn undo(&self, named: &str, (by, reason): (&str, &str), today: NaiveDate) -> Result<Payment, String> {
        let is_named = |payment: &&Payment| named == self.invoice.number || named == payment.payment_id;
        let [payment] = self.in_force().filter(is_named).collect::<Vec<_>>()[..] else {
            return Err(match self.ids_in_force() {
                Some(ids) => format!("name one of its payments that are not undone: {ids}"),
                None => "it has no payment to undo".to_owned(),
            });
        };
        Ok(Payment {
            payment_id: format!("{}/undone", payment.payment_id),
            amount_micros: -payment.amount_micros,
            excess_micros: -payment.excess_micros,
            paid_on: today.max(payment.paid_on),
            recorded_by: by.to_owned(),
            reference: reason.to_owned(),
            undoes: Some(payment.payment_id.clone()),
            ..payment.clone()
        })
    }

    /// Checks that the invoice can be voided. It must have no payments, because they would then belong to no invoice.
    pub(super) fn require_unpaid(&self) -> Result<(), String> {
        let Some(ids) = self.ids_in_force() else { return self.require_open() };
        let state = self.require_open().err().unwrap_or_else(|| format!("{} is partly paid", self.invoice.number));
        Err(format!("{state}; first undo {ids} with `clicktally billing undo-payment`"))
    }

    fn require_open(&self) -> Result<(), String> {
        let IssuedInvoice { number, closed, .. } = &self.invoice;
        closed.map_or(Ok(()), |(state, on)| Err(format!("{number} is {} since {on}", state.as_str())))
    }

    pub(super) fn in_force(&self) -> impl Iterator<Item = &Payment> {
        payments_in_force(&self.payments)
    }

    fn ids_in_force(&self) -> Option<String> {
        let ids: Vec<&str> = self.in_force().map(|payment| payment.payment_id.as_str()).collect();
        (!ids.is_empty()).then(|| ids.join(", "))
    }

    fn next_id(&self, kind: &str) -> String {
        payment_id(&self.invoice.number, kind, self.payments.len())
    }

    fn written(&self, amount_micros: Micros) -> String {
        written_amount(Money { amount_micros, currency: self.invoice.currency })
    }
}

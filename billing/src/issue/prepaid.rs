//! What deposits and credit notes pay of a new invoice. Pure.

use clicktally_database::billing::{NewInvoice, Payment, Prepayment};
use clicktally_proto::fault::is_broken;

/// The `recorded_by` name of the payments that are made automatically when invoices are issued.
const ISSUER: &str = "issue";
pub(super) const FROM_DEPOSITS: &str = "from deposits";

/// The payments of `invoice`, taken from `held` in its order. An invoice over adjustments that cancel its clicks gets a
/// payment of zero, so that it is not left open.
pub(super) fn prepaid(invoice: &NewInvoice, held: &[Prepayment]) -> Vec<Payment> {
    let nothing = Prepayment { debtor: invoice.debtor, credit_note: None, amount_micros: 0 };
    let is_cancelled = invoice.payable_micros == 0 && !invoice.adjustments.is_empty();
    let mut open_micros = invoice.payable_micros;
    let mut payments = Vec::new();
    for source in if is_cancelled { std::slice::from_ref(&nothing) } else { held } {
        let is_unbounded = source.credit_note.is_none() && is_broken("deposit-overdrawn");
        let amount_micros = if is_unbounded { open_micros } else { open_micros.min(source.amount_micros) };
        if amount_micros == 0 && !is_cancelled {
            break;
        }
        open_micros -= amount_micros;
        let number = &invoice.number;
        payments.push(Payment {
            payment_id: payment_id(number, "prepaid", payments.len()),
            number: number.clone(),
            credit_note: source.credit_note.clone(),
            amount_micros,
            paid_on: invoice.issued_on,
            recorded_by: ISSUER.to_owned(),
            reference: match &source.credit_note {
                Some(note) => format!("{note} set off against {number}"),
                None if is_cancelled => "nothing to pay".to_owned(),
                None => FROM_DEPOSITS.to_owned(),
            },
            undoes: None,
            excess_micros: 0,
            is_prepaid: true,
        });
    }
    payments
}

/// Builds the id of an invoice's next payment. `earlier` is the number of rows of `billing.payment` that name the
/// invoice.
pub(super) fn payment_id(number: &str, kind: &str, earlier: usize) -> String {
    if earlier == 0 { format!("{number}/{kind}") } else { format!("{number}/{kind}/{}", earlier + 1) }
}

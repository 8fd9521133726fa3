//! Allocates credited clicks to the invoices that billed them, and builds the lines of the credit notes. Pure.
//!
//! Late clicks put one day on several invoices. Clicks are credited against the newest invoice that billed their day.
//! No invoice is credited more clicks of a campaign and price than it has left.

use std::collections::BTreeMap;

use clicktally_database::DatabaseError;
use clicktally_database::billing::OpenLine;
use clicktally_forms::{Clicks, Credited, Invoice, InvoiceKind, Line, Totals};
use clicktally_proto::money::Micros;

use crate::error::BillingError;

/// The clicks of one campaign at one price on one invoice.
#[derive(Debug)]
struct Billed<'a> {
    number: &'a str,
    line: &'a Line,
    /// Billed clicks that no credit note has credited yet.
    left: u64,
}

/// The lines of the credit notes that one debtor gets.
#[derive(Debug, Default)]
pub(super) struct Credits<'a> {
    /// The billed clicks by campaign and price, oldest invoice first.
    billed: BTreeMap<(String, Micros), Vec<Billed<'a>>>,
    /// The credit lines, by the number of the invoice that they correct.
    pub(super) lines: BTreeMap<&'a str, Vec<Line>>,
}

impl<'a> Credits<'a> {
    /// `standing`: the debtor's invoices and credit notes that are not void, the oldest first.
    pub(super) fn of(standing: &'a [Invoice]) -> Credits<'a> {
        let mut credits = Credits::default();
        let (invoices, notes): (Vec<&Invoice>, Vec<&Invoice>) =
            standing.iter().partition(|sent| sent.kind == InvoiceKind::Invoice);
        for sent in invoices.into_iter().chain(notes) {
            let number = sent.corrects.as_ref().unwrap_or(&sent.number);
            for line in &sent.lines {
                let all = credits.billed.entry((line.campaign_id.clone(), line.price_micros)).or_default();
                let clicks = line.clicks.billable;
                match (all.iter().rposition(|billed| billed.number == number), sent.kind) {
                    (None, InvoiceKind::Invoice) => all.push(Billed { number, line, left: clicks }),
                    (Some(place), InvoiceKind::Invoice) => all[place].left += clicks,
                    (Some(place), InvoiceKind::CreditNote) => all[place].left = all[place].left.saturating_sub(clicks),
                    (None, InvoiceKind::CreditNote) => {}
                }
            }
        }
        credits
    }

    /// Credits the clicks of `taken` against earlier invoices. `taken` is the sum of the `open` lines, which are sorted
    /// by day.
    ///
    /// # Errors
    /// `Damaged` if the invoices have fewer clicks left.
    pub(super) fn take_back(&mut self, taken: &Line, open: &[&OpenLine]) -> Result<(), BillingError> {
        let all = self.billed.entry((taken.campaign_id.clone(), taken.price_micros)).or_default();
        let of_days = open.chunk_by(|one, next| one.day == next.day).flat_map(invoices_of_day);
        // One line nets the changes of several days. So a day's clicks may be paid for on an invoice of other days.
        let first = open[0].corrects.as_deref().map(|number| (number, u64::MAX));
        let others: Vec<(&str, u64)> = all.iter().rev().map(|billed| (billed.number, u64::MAX)).collect();
        let mut rest = taken.clicks.billable;
        let mut shares: BTreeMap<usize, u64> = BTreeMap::new();
        for (number, clicks_max) in of_days.chain(first).chain(others) {
            let Some(place) = all.iter().position(|billed| billed.number == number) else { continue };
            let clicks = rest.min(clicks_max).min(all[place].left);
            all[place].left -= clicks;
            rest -= clicks;
            *shares.entry(place).or_default() += clicks;
        }
        // Only clicks at a price of 0 may be on no invoice. Any other remainder means that the records are damaged.
        if rest > 0 && taken.price_micros > 0 {
            let detail = format!("{} takes back clicks that no invoice bills", open[0].invoice_id);
            return Err(DatabaseError::Damaged { table: "billing.invoice_line", detail }.into());
        }
        for (place, billable) in shares.into_iter().filter(|(_, clicks)| *clicks > 0) {
            let Billed { number, line, .. } = all[place];
            self.lines.entry(number).or_default().push(Line {
                from: taken.from,
                to: taken.to,
                cause: Some(format!("Taken back from invoice {number}")),
                clicks: Clicks { billable, ..Clicks::default() },
                ..line.clone()
            });
        }
        Ok(())
    }
}

/// The invoices that billed what the lines of one day take back, the newest first, each with its share of the clicks.
fn invoices_of_day<'o>(open: &[&'o OpenLine]) -> Vec<(&'o str, u64)> {
    let mut wanted = -open.iter().map(|line| line.clicks).sum::<i64>();
    let mut credited = 0;
    let mut shares = Vec::new();
    for (number, clicks) in
        open.iter().copied().find(|line| line.clicks < 0).into_iter().flat_map(|line| line.billed_on.iter().rev())
    {
        let share = wanted.min(clicks - credited).max(0);
        credited = (credited - clicks).max(0);
        wanted -= share;
        shares.push((number.as_str(), share.unsigned_abs()));
    }
    shares
}

/// The invoice that a credit note corrects, with what earlier credit notes gave back of it in `credited_before`.
///
/// # Errors
/// `Overflow`.
pub(super) fn corrected(standing: &[Invoice], number: &str) -> Result<Invoice, BillingError> {
    let invoice = standing.iter().find(|sent| sent.number == number);
    let invoice = invoice.expect("clicks are taken back from standing invoices only");
    let overflow = || BillingError::Overflow("a credit note");
    let mut credited = Credited::default();
    for note in standing.iter().filter(|sent| sent.corrects.as_deref() == Some(number)) {
        // Recompute each earlier note at the invoice's tax. An older build may have used another rate, and the new note
        // could not offset that difference at a valid rate.
        let totals = Totals::of(&Invoice { tax: invoice.tax, ..note.clone() }).map_err(|_| overflow())?;
        let exact: i128 = note.lines.iter().map(Line::exact_micros).sum();
        credited.exact_micros = i64::try_from(exact + i128::from(credited.exact_micros)).map_err(|_| overflow())?;
        credited.net += totals.net;
        credited.tax += totals.tax;
    }
    Ok(Invoice { credited_before: credited, ..invoice.clone() })
}

//! Finance adds adjustments and deposits between the issues. CT-30: each adjustment is billed once, and no deposit or
//! credit note pays more than it holds.

use clicktally_chaos::checks::{Invariant, Violation};
use clicktally_database::billing::{Adjustment, AdjustmentState, Debtor, NewInvoice, Prepayment};

use super::tables::Tables;
use super::world::World;

/// Amounts are whole units, which every currency can invoice.
const UNIT_MICROS: i64 = 1_000_000;

impl Tables {
    pub(super) fn pending_adjustments(&self) -> impl Iterator<Item = &Adjustment> {
        let is_issued = |id: &String| self.issued.iter().any(|invoice| invoice.adjustments.contains(id));
        self.adjustments.iter().filter(move |adjustment| !is_issued(&adjustment.adjustment_id))
    }

    /// What is left of each credit note that pays invoices, and of each debtor's deposits. It may be zero or below.
    pub(super) fn prepayments(&self) -> Vec<Prepayment> {
        let was_prepaid =
            |number: &String| self.issued.iter().any(|sent| sent.number == *number && !sent.prepaid.is_empty());
        let notes =
            self.issued.iter().filter(|note| note.kind != "invoice" && note.corrects.as_ref().is_none_or(was_prepaid));
        let notes = notes.map(|note| (note.debtor, Some(note.number.clone()), note.payable_micros));
        let deposits = self.deposited.iter().map(|(debtor, micros)| (*debtor, None, *micros));
        let left = |(debtor, credit_note, micros): (Debtor, Option<String>, i64)| {
            let payments = self.issued.iter().filter(|invoice| invoice.debtor == debtor).flat_map(|one| &one.prepaid);
            let used: i64 =
                payments.filter(|paid| paid.credit_note == credit_note).map(|paid| paid.amount_micros).sum();
            Prepayment { debtor, credit_note, amount_micros: micros - used }
        };
        notes.chain(deposits).map(left).collect()
    }

    pub(super) fn check_accounts(&self) -> Result<(), Violation> {
        let is_misposted = |invoice: &&NewInvoice| {
            let own = self.adjustments.iter().filter(|one| invoice.adjustments.contains(&one.adjustment_id));
            let posted = invoice.entries.iter().filter(|entry| entry.account == "adjustments");
            own.map(|one| one.amount_micros).sum::<i64>() != -posted.map(|entry| entry.amount_micros).sum::<i64>()
        };
        let detail = if let Some(invoice) = self.issued.iter().find(is_misposted) {
            format!("{} posts other amounts than its adjustments have", invoice.number)
        } else if let Some(held) = self.prepayments().into_iter().find(|held| held.amount_micros < 0) {
            format!("invoices have used more than there is: {held:?}")
        } else {
            return Ok(());
        };
        Err(Violation { invariant: Invariant::InvoicesNumbered, detail })
    }
}

impl World {
    pub(super) fn accounts_change(&mut self) {
        let Some(draws) = &mut self.draws.accounts else { return };
        let Some(stored) = draws.pick(&self.tables.documents) else { return };
        let debtor = Debtor { advertiser_id: stored.document.advertiser_id, currency: stored.document.currency };
        let amount_micros = (1 + draws.below(20).cast_signed()) * UNIT_MICROS;
        if draws.permille(400) {
            *self.tables.deposited.entry(debtor).or_default() += amount_micros;
        } else if draws.permille(600) {
            let sequence = i64::try_from(self.tables.adjustments.len()).unwrap_or(i64::MAX);
            self.tables.adjustments.push(Adjustment {
                adjustment_id: format!("adjustment_{sequence}"),
                sequence,
                debtor,
                amount_micros: if draws.permille(500) { amount_micros } else { -amount_micros },
                text: "A fee or goodwill".to_owned(),
                recorded_by: "finance".to_owned(),
                recorded_at: Default::default(),
                state: AdjustmentState::Pending,
                number: None,
                withdrawal_reason: None,
            });
        }
    }
}

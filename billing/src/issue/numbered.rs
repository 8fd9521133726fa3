//! Drafts become invoices: they get their parties, tax, number and dates. Pure.

use std::collections::BTreeMap;

use chrono::{Days, NaiveDate};
use chrono_tz::Tz;
use clicktally_database::billing::{BooksEvidence, CampaignActivity, Debtor, NewEntry, NewInvoice, OpenLine};
use clicktally_database::catalog::Advertiser;
use clicktally_forms::{Evidence, Invoice, InvoiceKind, Line, Party, Totals};
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Micros;

use super::drafts::{Draft, drafts};
use super::evidence::evidence_of;
use super::parties::{InvoiceRules, party_of};
use super::tax::tax_between;
use crate::error::BillingError;
use crate::ledger::{entries_of_issue, is_balanced};
use crate::period::Period;

/// The kind of a numbered invoice that gives money back, as its row names it.
pub(super) const CREDIT_NOTE: &str = "credit_note";

/// What PostgreSQL has of some debtors.
#[derive(Debug, Clone, Default)]
pub struct OpenAccounts {
    pub debtors: Vec<Debtor>,
    /// Those advertisers that the catalogue knows.
    pub buyers: Vec<Advertiser>,
    /// The oldest first.
    pub lines: Vec<OpenLine>,
    pub activity: Vec<CampaignActivity>,
    /// What the debtors that get clicks back were sent before, the oldest first. Nothing that is void.
    pub standing: Vec<(Debtor, serde_json::Value)>,
    /// It has the days of the lines.
    pub evidence: BooksEvidence,
}

/// The next number of a series, and the date that it gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Numbering {
    pub next: u64,
    pub issued_on: NaiveDate,
}

impl Numbering {
    /// `last`: the newest number, and its date. A clock that went back does not make a later number older.
    pub fn after(last: Option<(u64, NaiveDate)>, today: NaiveDate) -> Numbering {
        last.map_or(Numbering { next: 1, issued_on: today }, |(number, issued_on)| Numbering {
            next: if is_broken("number-reused") { number } else { number + 1 },
            issued_on: if is_broken("invoice-backdated") { today } else { today.max(issued_on) },
        })
    }
}

impl InvoiceRules {
    /// The invoices and credit notes of a period, in the order of their numbers. The first one of a debtor names all
    /// documents that they are over. Also returns the debtors that get none, because their address is not known.
    ///
    /// # Errors
    /// `Overflow`; `Damaged` for a memo that takes back what no invoice has.
    pub fn invoices(
        &self,
        period: Period,
        open: &OpenAccounts,
        mut numbering: Numbering,
    ) -> Result<(Vec<NewInvoice>, Vec<Debtor>), BillingError> {
        let buyers: BTreeMap<i64, &Advertiser> =
            open.buyers.iter().map(|buyer| (buyer.id.cast_signed(), buyer)).collect();
        let (mut invoices, mut left_out) = (Vec::new(), Vec::new());
        for debtor in &open.debtors {
            let lines: Vec<OpenLine> = open.lines.iter().filter(|line| line.debtor == *debtor).cloned().collect();
            let activity: Vec<_> = open.activity.iter().filter(|found| found.debtor == *debtor).copied().collect();
            let drafts = drafts(period, &lines, &activity)?;
            if drafts.is_empty() {
                continue;
            }
            let known = buyers.get(&debtor.advertiser_id);
            let Some((account, buyer)) = known.and_then(|known| Some((known.written.as_str(), party_of(known)?)))
            else {
                left_out.push(*debtor);
                continue;
            };
            let first = invoices.len();
            let evidence = evidence_of(&open.evidence, &lines.iter().map(|line| line.day).collect())?;
            for draft in drafts {
                invoices.push(self.number(draft, &evidence, *debtor, (account, &buyer), period, &mut numbering)?);
            }
            let mut documents: Vec<String> = lines.into_iter().map(|line| line.invoice_id).collect();
            documents.dedup();
            invoices[first].documents = documents;
        }
        assert!(invoices.is_sorted_by(|one, next| one.sequence + 1 == next.sequence), "CT-30: numbers have no gap");
        Ok((invoices, left_out))
    }

    fn number(
        &self,
        draft: Draft,
        evidence: &Evidence,
        debtor: Debtor,
        (account, buyer): (&str, &Party),
        period: Period,
        numbering: &mut Numbering,
    ) -> Result<NewInvoice, BillingError> {
        assert!(!draft.lines.is_empty(), "no number is spent on an empty invoice");
        let (sequence, issued_on) = (numbering.next, numbering.issued_on);
        numbering.next += 1;
        let invoice = Invoice {
            kind: if draft.corrects.is_some() { InvoiceKind::CreditNote } else { InvoiceKind::Invoice },
            number: format!("{}-{sequence:06}", self.series),
            issued_on,
            due_on: issued_on + Days::new(self.payment_days.into()),
            from: period.first().date(),
            to: period.last().date(),
            time_zone: Tz::UTC,
            currency: debtor.currency,
            seller: self.seller.clone(),
            buyer: buyer.clone(),
            account: account.to_owned(),
            tax: tax_between(&self.seller, buyer, self.vat_basis_points),
            corrects: draft.corrects,
            credited_before: Default::default(),
            lines: draft.lines,
            decimals: None,
            payment: self.payment.clone(),
            buyer_reference: None,
            evidence: Some(evidence.clone()),
        };
        let overflow = || BillingError::Overflow("an invoice");
        let totals = Totals::of(&invoice).map_err(|_| overflow())?;
        let unit: Micros = 10_i64.pow(6 - totals.decimals);
        let micros = |amount: i64| amount.checked_mul(unit).ok_or_else(overflow);
        let exact: i128 = invoice.lines.iter().map(Line::exact_micros).sum();
        let rounding = micros(totals.net)? - i64::try_from(exact).map_err(|_| overflow())?;
        assert!(2 * rounding.abs() <= unit, "an invoice is rounded once, so it is within half a unit of the ledger");
        let sign = if invoice.kind == InvoiceKind::CreditNote { -1 } else { 1 };
        let entries =
            entries_of_issue(debtor.advertiser_id, debtor.currency, sign * micros(totals.tax)?, sign * rounding)
                .ok_or_else(overflow)?;
        assert!(is_balanced(&entries), "CT-7: a ledger transaction sums to zero");
        Ok(NewInvoice {
            number: invoice.number.clone(),
            sequence,
            kind: if invoice.kind == InvoiceKind::CreditNote { CREDIT_NOTE } else { "invoice" },
            debtor,
            first_day: invoice.from,
            last_day: invoice.to,
            issued_on,
            due_on: invoice.due_on,
            payable_micros: micros(totals.payable)?,
            corrects: invoice.corrects.clone(),
            content: serde_json::to_value(&invoice).map_err(|_| overflow())?,
            documents: Vec::new(),
            entries: entries.iter().map(NewEntry::from).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_never_go_back() {
        let day = |text: &str| text.parse::<NaiveDate>().unwrap();
        let (monday, friday) = (day("2026-12-14"), day("2026-12-18"));
        assert_eq!(Numbering::after(None, monday), Numbering { next: 1, issued_on: monday });
        assert_eq!(Numbering::after(Some((7, friday)), monday), Numbering { next: 8, issued_on: friday });
        assert_eq!(Numbering::after(Some((7, monday)), friday), Numbering { next: 8, issued_on: friday });
    }
}

//! Drafts become invoices: they get their parties, tax, number and dates. Pure.

use std::collections::BTreeMap;

use chrono::{Days, NaiveDate};
use chrono_tz::Tz;
use clicktally_database::DatabaseError;
use clicktally_database::billing::{
    Adjustment, BooksEvidence, CampaignActivity, Debtor, NewEntry, NewInvoice, OpenLine, Prepayment,
};
use clicktally_database::catalog::Advertiser;
use clicktally_forms::{Credited, Invoice, InvoiceKind, Line, Totals, TotalsError};
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Micros;

use super::credits::corrected;
use super::drafts::{Draft, Drafts, drafts};
use super::evidence::evidence_of;
use super::parties::InvoiceRules;
use super::prepaid::prepaid;
use crate::error::BillingError;
use crate::ledger::{entries_of_adjustment, entries_of_issue, is_balanced};
use crate::period::Period;

/// The value that the `kind` column has for a credit note.
pub(super) const CREDIT_NOTE: &str = "credit_note";

/// The data from PostgreSQL that is needed to invoice a batch of debtors.
#[derive(Debug, Clone, Default)]
pub struct OpenAccounts {
    pub debtors: Vec<Debtor>,
    /// Master data of the debtors that the catalogue knows.
    pub buyers: Vec<Advertiser>,
    /// The lines of final documents that are on no invoice yet, oldest first.
    pub lines: Vec<OpenLine>,
    pub activity: Vec<CampaignActivity>,
    /// Earlier invoices and credit notes of the debtors who are credited clicks, oldest first. Void ones are excluded.
    pub standing: Vec<(Debtor, serde_json::Value)>,
    /// Offset ranges and proofs for the days of `lines`.
    pub evidence: BooksEvidence,
    /// Pending adjustments, oldest first.
    pub adjustments: Vec<Adjustment>,
    /// Unused deposits and credit notes, in the order in which they are applied.
    pub prepayments: Vec<Prepayment>,
}

impl OpenAccounts {
    fn standing_of(&self, debtor: Debtor) -> Result<Vec<Invoice>, DatabaseError> {
        let contents = self.standing.iter().filter(|(of, _)| *of == debtor);
        let read: Result<_, _> = contents.map(|(_, content)| serde_json::from_value(content.clone())).collect();
        read.map_err(|error| DatabaseError::Damaged { table: "billing.issued_invoice", detail: error.to_string() })
    }
}

/// The next number of a series, and the date that it gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Numbering {
    pub next: u64,
    pub issued_on: NaiveDate,
}

impl Numbering {
    /// Continues a series after `last`, its newest number and that number's date. Dates never decrease, even if the
    /// clock went back.
    pub fn after(last: Option<(u64, NaiveDate)>, today: NaiveDate) -> Numbering {
        last.map_or(Numbering { next: 1, issued_on: today }, |(number, issued_on)| Numbering {
            next: if is_broken("number-reused") { number } else { number + 1 },
            issued_on: if is_broken("invoice-backdated") { today } else { today.max(issued_on) },
        })
    }
}

impl InvoiceRules {
    /// Builds the invoices and credit notes of a period, in the order of their numbers. A debtor's first one lists all
    /// documents that they cover. Also returns the debtors who are left out because their invoice would not be valid.
    /// Credit notes for clicks need no valid buyer: they take their parties and tax from the invoices that they
    /// correct.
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
        for debtor in open.debtors.iter().copied() {
            let head = buyers.get(&debtor.advertiser_id).and_then(|known| self.head(debtor, known));
            let (own, is_left_out) = self.invoices_of(debtor, head, period, open, &mut numbering)?;
            invoices.extend(own);
            left_out.extend(is_left_out.then_some(debtor));
        }
        assert!(invoices.is_sorted_by(|one, next| one.sequence + 1 == next.sequence), "CT-30: numbers have no gap");
        Ok((invoices, left_out))
    }

    /// Builds one debtor's invoices and credit notes. The flag is true if an invoice was left out because `head` is
    /// `None`.
    fn invoices_of(
        &self,
        debtor: Debtor,
        head: Option<Invoice>,
        period: Period,
        open: &OpenAccounts,
        numbering: &mut Numbering,
    ) -> Result<(Vec<NewInvoice>, bool), BillingError> {
        let lines: Vec<OpenLine> = open.lines.iter().filter(|line| line.debtor == debtor).cloned().collect();
        let activity: Vec<_> = open.activity.iter().filter(|found| found.debtor == debtor).cloned().collect();
        let standing = open.standing_of(debtor)?;
        let Drafts { drafts, shown } = drafts(period, &lines, &activity, &standing)?;
        let is_over_clicks = !drafts.is_empty();
        let evidence =
            is_over_clicks.then(|| evidence_of(&open.evidence, &lines.iter().map(|line| line.day).collect()));
        let evidence = evidence.transpose()?;
        let mut contents = Vec::new();
        for Draft { corrects, lines } in drafts {
            let head = match (&corrects, &head) {
                (Some(number), _) => self.correction(&standing, number)?,
                (None, Some(head)) => head.clone(),
                (None, None) => return Ok((Vec::new(), true)),
            };
            contents.push(Invoice { corrects, lines, evidence: evidence.clone(), ..head });
        }
        let adjustments = Vec::from_iter(open.adjustments.iter().filter(|one| one.debtor == debtor));
        let is_left_out = head.is_none() && !adjustments.is_empty();
        if let Some(head) = head.filter(|_| !adjustments.is_empty()) {
            add_adjustments(&mut contents, &adjustments, head);
        }
        let numbered = contents.into_iter().map(|content| self.number(content, debtor, period, numbering));
        let mut invoices = numbered.collect::<Result<Vec<NewInvoice>, _>>()?;
        if is_over_clicks {
            invoices[0].shown = shown;
            invoices[0].documents = lines.into_iter().map(|line| line.invoice_id).collect();
            invoices[0].documents.dedup();
        }
        use_prepayments(&mut invoices, &standing, open.prepayments.iter().filter(|held| held.debtor == debtor));
        Ok((invoices, is_left_out))
    }

    /// A credit note for an earlier invoice, still without lines, number and dates.
    fn correction(&self, standing: &[Invoice], number: &str) -> Result<Invoice, BillingError> {
        let mut head = Invoice {
            kind: InvoiceKind::CreditNote,
            payment: None,
            adjustments: Vec::new(),
            prepaid_micros: None,
            ..corrected(standing, number)?
        };
        if is_broken("credit-taxed-anew") {
            head.tax.rate_basis_points = self.own_rate();
        }
        Ok(head)
    }

    /// An invoice by today's master data, still without lines, number and dates. `None`: it would not be valid.
    fn head(&self, debtor: Debtor, known: &Advertiser) -> Option<Invoice> {
        let buyer = self.buyer(known, debtor.currency).ok()?;
        Some(Invoice {
            kind: InvoiceKind::Invoice,
            number: String::new(),
            issued_on: NaiveDate::MIN,
            due_on: NaiveDate::MIN,
            from: NaiveDate::MIN,
            to: NaiveDate::MIN,
            time_zone: Tz::UTC,
            currency: debtor.currency,
            seller: self.seller.clone(),
            tax: buyer.tax,
            buyer: buyer.party,
            account: known.written.clone(),
            corrects: None,
            credited_before: Credited::default(),
            lines: Vec::new(),
            decimals: Some(buyer.decimals),
            payment: self.payment.clone(),
            buyer_reference: buyer.reference,
            evidence: None,
            adjustments: Vec::new(),
            prepaid_micros: None,
        })
    }

    fn number(
        &self,
        invoice: Invoice,
        debtor: Debtor,
        period: Period,
        numbering: &mut Numbering,
    ) -> Result<NewInvoice, BillingError> {
        assert!(invoice.lines.len() + invoice.adjustments.len() > 0, "no number is spent on an empty invoice");
        let (sequence, issued_on) = (numbering.next, numbering.issued_on);
        numbering.next += 1;
        // An invoice with only adjustments covers the dates of those adjustments, not the period of the issue.
        let days = || invoice.adjustments.iter().filter(|_| invoice.lines.is_empty()).map(|adjustment| adjustment.on);
        let (from, to) = days().min().zip(days().max()).unwrap_or((period.first().date(), period.last().date()));
        let invoice = Invoice {
            number: format!("{}-{sequence:06}", self.series),
            issued_on,
            due_on: issued_on + Days::new(self.payment_days.into()),
            from,
            to,
            ..invoice
        };
        let overflow = || BillingError::Overflow("an invoice");
        let totals = Totals::of(&invoice).map_err(|_| overflow())?;
        let unit: Micros = 10_i64.pow(6 - totals.decimals);
        let micros = |amount: i64| amount.checked_mul(unit).ok_or_else(overflow);
        let exact: i128 = invoice.lines.iter().map(Line::exact_micros).sum();
        let rounding = micros(totals.lines.iter().sum())? - i64::try_from(exact).map_err(|_| overflow())?;
        assert!(
            invoice.corrects.is_some() || 2 * rounding.abs() <= unit,
            "an invoice is rounded once, so it is within half a unit of the ledger"
        );
        let sign = if invoice.kind == InvoiceKind::CreditNote { -1 } else { 1 };
        let mut entries =
            entries_of_issue(debtor.advertiser_id, debtor.currency, sign * micros(totals.tax)?, sign * rounding)
                .ok_or_else(overflow)?;
        for adjustment in &invoice.adjustments {
            let posted = entries_of_adjustment(debtor.advertiser_id, debtor.currency, sign * adjustment.amount_micros);
            entries.extend(posted.ok_or_else(overflow)?);
        }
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
            shown: Vec::new(),
            adjustments: invoice.adjustments.iter().map(|one| one.adjustment_id.clone()).collect(),
            prepaid: Vec::new(),
            entries: entries.iter().map(NewEntry::from).collect(),
        })
    }
}

/// Adds all adjustments to the invoice for clicks. If there is no such invoice, or its total would fall below zero,
/// they get an invoice or a credit note of their own, which comes last. So clicks are never charged on a credit note,
/// and a later correction always finds them on an invoice.
fn add_adjustments(contents: &mut Vec<Invoice>, pending: &[&Adjustment], head: Invoice) {
    let with = |content: Invoice, sign: Micros| {
        let shown = |one: &&Adjustment| clicktally_forms::Adjustment {
            adjustment_id: one.adjustment_id.clone(),
            text: one.text.clone(),
            on: one.recorded_at.date_naive(),
            amount_micros: sign * one.amount_micros,
        };
        Invoice { adjustments: pending.iter().map(shown).collect(), ..content }
    };
    let is_negative = |content: &Invoice| Totals::of(content) == Err(TotalsError::NegativeTotal);
    if let Some(invoice) = contents.first_mut().filter(|first| first.kind == InvoiceKind::Invoice) {
        let joined = with(invoice.clone(), 1);
        if !is_negative(&joined) {
            *invoice = joined;
            return;
        }
    }
    let own = with(head.clone(), 1);
    let is_credit = is_negative(&own);
    let note = Invoice { kind: InvoiceKind::CreditNote, payment: None, ..head };
    contents.push(if is_credit { with(note, if is_broken("goodwill-unsent") { 0 } else { -1 }) } else { own });
}

/// Pays a debtor's new invoice from its new credit notes, and then from the prepayments in `held`. A credit note for
/// clicks is used only if its invoice was prepaid: otherwise finance decides between a set-off and a refund.
fn use_prepayments<'a>(invoices: &mut [NewInvoice], standing: &[Invoice], held: impl Iterator<Item = &'a Prepayment>) {
    let was_prepaid =
        |number: &String| standing.iter().any(|sent| sent.number == *number && sent.prepaid_micros.is_some());
    let notes =
        invoices.iter().filter(|note| note.kind == CREDIT_NOTE && note.corrects.as_ref().is_none_or(was_prepaid));
    let new = notes.filter(|note| note.payable_micros > 0).map(|note| Prepayment {
        debtor: note.debtor,
        credit_note: Some(note.number.clone()),
        amount_micros: note.payable_micros,
    });
    let held = Vec::from_iter(new.chain(held.cloned()));
    let Some(invoice) = invoices.iter_mut().find(|invoice| invoice.kind != CREDIT_NOTE) else { return };
    invoice.prepaid = prepaid(invoice, &held);
    if !invoice.prepaid.is_empty() {
        invoice.content["prepaid_micros"] = prepaid_micros(invoice).into();
    }
}

pub(super) fn prepaid_micros(invoice: &NewInvoice) -> Micros {
    invoice.prepaid.iter().map(|payment| payment.amount_micros).sum()
}

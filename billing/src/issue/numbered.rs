//! Drafts become invoices: they get their parties, tax, number and dates. Pure.

use std::collections::BTreeMap;

use chrono::{Days, NaiveDate};
use chrono_tz::Tz;
use clicktally_database::DatabaseError;
use clicktally_database::billing::{BooksEvidence, CampaignActivity, Debtor, NewEntry, NewInvoice, OpenLine};
use clicktally_database::catalog::Advertiser;
use clicktally_forms::{Credited, Invoice, InvoiceKind, Line, Totals};
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Micros;

use super::credits::corrected;
use super::drafts::{Draft, Drafts, drafts};
use super::evidence::evidence_of;
use super::parties::InvoiceRules;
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
    /// documents that they are over. Also returns the debtors that get none, because it would not be valid.
    /// Credit notes alone need none: they take their parties and tax from the invoices that they correct.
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
        'debtors: for debtor in &open.debtors {
            let lines: Vec<OpenLine> = open.lines.iter().filter(|line| line.debtor == *debtor).cloned().collect();
            let activity: Vec<_> = open.activity.iter().filter(|found| found.debtor == *debtor).cloned().collect();
            let standing = open.standing_of(*debtor)?;
            let Drafts { drafts, shown } = drafts(period, &lines, &activity, &standing)?;
            if drafts.is_empty() {
                continue;
            }
            let first = invoices.len();
            let evidence = evidence_of(&open.evidence, &lines.iter().map(|line| line.day).collect())?;
            for Draft { corrects, lines } in drafts {
                let head = if let Some(number) = &corrects {
                    let mut head =
                        Invoice { kind: InvoiceKind::CreditNote, payment: None, ..corrected(&standing, number)? };
                    if is_broken("credit-taxed-anew") {
                        head.tax.rate_basis_points = self.vat_basis_points;
                    }
                    head
                } else {
                    let known = buyers.get(&debtor.advertiser_id);
                    let Some(head) = known.and_then(|known| self.head(*debtor, known)) else {
                        assert_eq!(invoices.len(), first, "the invoice is a debtor's first draft");
                        left_out.push(*debtor);
                        continue 'debtors;
                    };
                    head
                };
                let invoice = Invoice { corrects, lines, evidence: Some(evidence.clone()), ..head };
                invoices.push(self.number(invoice, *debtor, period, &mut numbering)?);
            }
            invoices[first].shown = shown;
            let mut documents: Vec<String> = lines.into_iter().map(|line| line.invoice_id).collect();
            documents.dedup();
            invoices[first].documents = documents;
        }
        assert!(invoices.is_sorted_by(|one, next| one.sequence + 1 == next.sequence), "CT-30: numbers have no gap");
        Ok((invoices, left_out))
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
        })
    }

    fn number(
        &self,
        invoice: Invoice,
        debtor: Debtor,
        period: Period,
        numbering: &mut Numbering,
    ) -> Result<NewInvoice, BillingError> {
        assert!(!invoice.lines.is_empty(), "no number is spent on an empty invoice");
        let (sequence, issued_on) = (numbering.next, numbering.issued_on);
        numbering.next += 1;
        let invoice = Invoice {
            number: format!("{}-{sequence:06}", self.series),
            issued_on,
            due_on: issued_on + Days::new(self.payment_days.into()),
            from: period.first().date(),
            to: period.last().date(),
            ..invoice
        };
        let overflow = || BillingError::Overflow("an invoice");
        let totals = Totals::of(&invoice).map_err(|_| overflow())?;
        let unit: Micros = 10_i64.pow(6 - totals.decimals);
        let micros = |amount: i64| amount.checked_mul(unit).ok_or_else(overflow);
        let exact: i128 = invoice.lines.iter().map(Line::exact_micros).sum();
        let rounding = micros(totals.net)? - i64::try_from(exact).map_err(|_| overflow())?;
        assert!(
            invoice.corrects.is_some() || 2 * rounding.abs() <= unit,
            "an invoice is rounded once, so it is within half a unit of the ledger"
        );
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
            shown: Vec::new(),
            entries: entries.iter().map(NewEntry::from).collect(),
        })
    }
}

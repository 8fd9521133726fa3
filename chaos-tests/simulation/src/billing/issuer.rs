//! Numbered invoices are issued now and then. What is issued is the product's decision; the model reads and writes the
//! tables as `billing/src/issue/run.rs` does.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_billing::invoice::Line;
use clicktally_billing::issue::{InvoiceRules, Numbering, OpenAccounts};
use clicktally_billing::{Day, Period};
use clicktally_database::billing::{Adjustment, Debtor, NewInvoice, OpenLine};
use clicktally_database::catalog::{Address, Advertiser};
use clicktally_forms::{Invoice, Party};
use clicktally_proto::event_time::{DAY_MS, UnixMillis};

use super::tables::{StoredDocument, Tables};
use super::world::World;
use clicktally_chaos::checks::ct30_invoices_numbered::{self, Issued};
use clicktally_chaos::checks::{Invariant, Violation};

fn rules() -> InvoiceRules {
    let seller = Party { country: "DE".to_owned(), vat_id: Some("DE1".to_owned()), ..Party::default() };
    InvoiceRules { series: "S".to_owned(), seller, vat_basis_points: Some(1_900), payment_days: 30, payment: None }
}

fn advertiser(id: i64) -> Advertiser {
    let address = Address {
        street: String::new(),
        city: String::new(),
        postal_code: String::new(),
        country: "DE".to_owned(),
        vat_id: None,
    };
    Advertiser {
        id: id.cast_unsigned(),
        written: id.to_string(),
        name: String::new(),
        address: Some(address),
        revision: 1,
        ..Advertiser::default()
    }
}

fn content_of(invoice: &NewInvoice) -> Invoice {
    serde_json::from_value(invoice.content.clone()).expect("an invoice reads what it wrote")
}

/// Credit notes have the tax of their invoice, never exceed it, and equal it once they take back all its clicks.
fn check_credits(invoice: &NewInvoice, issued: &[NewInvoice]) -> Result<(), Violation> {
    let notes: Vec<&NewInvoice> =
        issued.iter().filter(|note| note.corrects.as_ref() == Some(&invoice.number)).collect();
    // An invoice with adjustments is for more or less than its clicks.
    if notes.is_empty() || !invoice.adjustments.is_empty() {
        return Ok(());
    }
    let credited: i64 = notes.iter().map(|note| note.payable_micros).sum();
    let is_whole = notes.iter().map(|note| micros_of(note)).sum::<i128>() == -micros_of(invoice);
    let is_within = if is_whole { credited == invoice.payable_micros } else { credited <= invoice.payable_micros };
    if is_within && notes.iter().all(|note| content_of(note).tax == content_of(invoice).tax) {
        return Ok(());
    }
    let NewInvoice { number, payable_micros, .. } = invoice;
    let detail = format!("{number} over {payable_micros} micros is credited with {credited}, or with another tax");
    Err(Violation { invariant: Invariant::InvoicesNumbered, detail })
}

/// Clicks times prices, as the invoice says them.
fn micros_of(invoice: &NewInvoice) -> i128 {
    let content = content_of(invoice);
    let lines = content.lines.iter();
    let sum: i128 = lines.map(|line| i128::from(line.clicks.billable) * i128::from(line.price_micros)).sum();
    if invoice.corrects.is_some() { -sum } else { sum }
}

impl Tables {
    fn number_of(&self, invoice_id: &str) -> Option<&String> {
        let is_over = |invoice: &&NewInvoice| invoice.documents.iter().any(|document| document == invoice_id);
        self.issued.iter().find(is_over).map(|invoice| &invoice.number)
    }

    /// Final documents up to a day that are on no invoice.
    fn open_documents(&self, last: Day) -> Vec<&StoredDocument> {
        let is_open = |stored: &&StoredDocument| {
            stored.is_final && stored.document.day <= last && self.number_of(&stored.document.invoice_id).is_none()
        };
        let mut open: Vec<&StoredDocument> = self.documents.iter().filter(is_open).collect();
        open.sort_by_key(|stored| (stored.document.day, stored.document.revision));
        open
    }

    fn open_accounts(&self, last: Day) -> OpenAccounts {
        let mut open = OpenAccounts::default();
        let mut debtors = BTreeSet::new();
        for StoredDocument { document, .. } in self.open_documents(last) {
            let debtor = Debtor { advertiser_id: document.advertiser_id, currency: document.currency };
            debtors.insert(debtor);
            let of_same = |other: &&StoredDocument| {
                let other = &other.document;
                (other.day, other.advertiser_id, other.currency)
                    == (document.day, debtor.advertiser_id, debtor.currency)
            };
            let earlier =
                self.documents.iter().filter(of_same).filter_map(|stored| {
                    Some((stored.document.revision, self.number_of(&stored.document.invoice_id)?))
                });
            let corrects = earlier.min().map(|(_, number)| number.clone());
            let billed_on = |line: &Line| {
                let issued = self.documents.iter().filter(of_same).map(|stored| &stored.document);
                let issued = issued.filter_map(|other| Some((self.number_of(&other.invoice_id)?, other)));
                let lines = issued.flat_map(|(number, other)| other.lines.iter().map(move |same| (number, same)));
                lines
                    .filter(|(_, same)| (same.campaign_id, same.price_micros) == (line.campaign_id, line.price_micros))
                    .map(|(number, same)| (number.clone(), same.clicks))
                    .collect()
            };
            open.lines.extend(document.lines.iter().map(|line| OpenLine {
                debtor,
                invoice_id: document.invoice_id.clone(),
                day: document.day,
                campaign_id: line.campaign_id,
                campaign: line.campaign_id.to_string(),
                campaign_name: line.campaign_name.clone(),
                order: Default::default(),
                clicks: line.clicks,
                price_micros: line.price_micros,
                corrects: corrects.clone(),
                billed_on: billed_on(line),
            }));
        }
        open.adjustments = self.pending_adjustments().cloned().collect();
        debtors.extend(open.adjustments.iter().map(|adjustment| adjustment.debtor));
        open.prepayments = self.prepayments().into_iter().filter(|held| held.amount_micros > 0).collect();
        open.buyers = debtors.iter().map(|debtor| advertiser(debtor.advertiser_id)).collect();
        open.standing = self.issued.iter().map(|issued| (issued.debtor, issued.content.clone())).collect();
        open.debtors = debtors.into_iter().collect();
        open
    }
}

impl World {
    pub(super) fn invoices_are_issued(&mut self) -> Result<(), Violation> {
        if !self.draws.invoices.permille(80) {
            return Ok(());
        }
        let Some(last) = self.draws.invoices.pick(&self.plan.days).copied() else { return Ok(()) };
        self.accounts_change();
        // Issuers run on different machines.
        let behind_ms = self.draws.invoices.below(3) * DAY_MS;
        let dies = self.draws.invoices.permille(200);
        self.issue(last, self.now_ms.saturating_sub(behind_ms), dies)
    }

    fn issue(&mut self, last: Day, clock_ms: UnixMillis, dies: bool) -> Result<(), Violation> {
        let Some((period, today)) = Period::new(self.plan.days[0], last).zip(Day::of(clock_ms)) else { return Ok(()) };
        let is_open = |day: &Day| {
            let is_archived = self.stream.log.iter().any(|click| Day::of(click.event_time_ms) == Some(*day));
            *day <= last && is_archived && self.tables.newest_run(*day).is_none_or(|run| !run.is_final)
        };
        if today <= last || self.plan.days.iter().any(is_open) {
            return Ok(());
        }
        let newest = self.tables.issued.last().map(|invoice| (invoice.sequence, invoice.issued_on));
        let open = self.tables.open_accounts(last);
        // The rate changes between runs.
        let changes = u32::try_from(self.tables.issued.len() % 500).unwrap_or(0);
        let rules = InvoiceRules { vat_basis_points: Some(1_900 + changes), ..rules() };
        let invoices = rules.invoices(period, &open, Numbering::after(newest, today.date()));
        let (invoices, _) = invoices.map_err(|error| Violation {
            invariant: Invariant::InvoicesNumbered,
            detail: format!("invoices for {period} cannot be issued: {error}"),
        })?;
        let numbers: Vec<&String> = invoices.iter().map(|invoice| &invoice.number).collect();
        self.note(format_args!("invoices for {period} are issued: {numbers:?}, the issuer dies: {dies}"));
        if !dies {
            self.tables.issued.extend(invoices);
        }
        self.check_invoices()
    }

    fn check_invoices(&self) -> Result<(), Violation> {
        let finals = self.tables.documents.iter().filter(|stored| stored.is_final).map(|stored| &stored.document);
        let documents: BTreeMap<&str, i128> =
            finals.map(|document| (document.invoice_id.as_str(), i128::from(document.amount_micros))).collect();
        let issued = self.tables.issued.iter().map(|invoice| Issued {
            sequence: invoice.sequence,
            issued_on: invoice.issued_on,
            debtor: (invoice.debtor.advertiser_id, invoice.debtor.currency.as_str()),
            micros: micros_of(invoice),
            documents: &invoice.documents,
        });
        let found = ct30_invoices_numbered::check(&documents, &issued.collect::<Vec<_>>());
        found.into_iter().next().map_or(Ok(()), Err)?;
        self.tables.check_accounts()?;
        self.tables.issued.iter().try_for_each(|invoice| check_credits(invoice, &self.tables.issued))
    }

    /// Once all days are final, nothing that is owed stays open.
    pub(super) fn everything_is_issued(&mut self) -> Result<(), Violation> {
        let Some(last) = self.plan.days.last().copied() else { return Ok(()) };
        self.issue(last, self.now_ms, false)?;
        let mut open: BTreeMap<(i64, &str), i128> = BTreeMap::new();
        for StoredDocument { document, .. } in self.tables.open_documents(last) {
            let debtor = (document.advertiser_id, document.currency.as_str());
            *open.entry(debtor).or_default() += i128::from(document.amount_micros);
        }
        for Adjustment { debtor, amount_micros, .. } in self.tables.pending_adjustments() {
            *open.entry((debtor.advertiser_id, debtor.currency.as_str())).or_default() += i128::from(*amount_micros);
        }
        let Some((debtor, micros)) = open.into_iter().find(|(_, micros)| *micros != 0) else { return Ok(()) };
        let detail = format!("{debtor:?} owes {micros} micros, and gets no invoice");
        Err(Violation { invariant: Invariant::InvoicesNumbered, detail })
    }
}

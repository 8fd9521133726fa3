//! Issues invoices for a period, some debtors at a time.

use std::collections::BTreeSet;

use clicktally_archive::ArchiveStore;
use clicktally_database::billing::{Debtor, Issuing, NewInvoice, due_before_issue};
use clicktally_database::catalog::written;
use clicktally_database::{Database, Day};
use clicktally_proto::clock::Clock;
use clicktally_proto::money::{Micros, Money};
use serde::Serialize;

use super::number_marks::NumberMarks;
use super::numbered::{Numbering, OpenAccounts, prepaid_micros};
use super::parties::InvoiceRules;
use crate::error::BillingError;
use crate::ledger::Account;
use crate::period::Period;

/// Number of debtors that are invoiced in one transaction. Billing runs and finalisations wait until the transaction
/// ends.
pub(super) const DEBTORS_AT_ONCE: u32 = 200;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct IssuedRun {
    pub issued: Vec<IssuedRow>,
    /// Debtors who got no invoice. Their documents stay open, and the next run finds them again.
    pub left_out: Vec<LeftOut>,
    /// Why the amounts are not final. Set only in a preview, which covers only what is billed so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_ready: Option<String>,
}

/// An advertiser who gets no invoice, with the reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LeftOut {
    pub advertiser_id: String,
    pub reason: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct IssuedRow {
    pub number: String,
    pub kind: &'static str,
    pub advertiser_id: String,
    pub net: Money,
    pub tax: Money,
    /// The payable amount, formatted with six decimals.
    pub payable: String,
    /// The part of the payable amount that deposits and credit notes have paid.
    pub prepaid: Money,
    pub due_on: String,
}

/// Puts every final document up to the end of the period, and every adjustment, on an invoice if none has it yet. So a
/// repeat issues nothing. The caller first bills the days that are [due](due_before_issue).
///
/// # Errors
/// `NoSeller`; `PeriodOpen` while the period lasts, or while one of its days is not final; `InvoicesLost`.
#[clicktally_proto::boxed]
pub async fn issue(
    database: &Database,
    store: &ArchiveStore,
    period: Period,
    rules: &InvoiceRules,
    clock: &dyn Clock,
) -> Result<IssuedRun, BillingError> {
    go_through(database, store, period, rules, clock, Mode::Issue).await
}

/// Previews what [`issue`] would issue now, and names the days that must be billed first. It writes nothing, so it uses
/// no invoice number. The period may still be open.
///
/// # Errors
/// `NoSeller`; `InvoicesLost`.
#[clicktally_proto::boxed]
pub async fn preview(
    database: &Database,
    store: &ArchiveStore,
    period: Period,
    rules: &InvoiceRules,
    clock: &dyn Clock,
) -> Result<IssuedRun, BillingError> {
    // Read before the amounts, so that a day which is billed in between is not shown as final with its old amounts.
    let due = due_before_issue(database, period.first(), period.last()).await?;
    let mut run = go_through(database, store, period, rules, clock, Mode::Preview).await?;
    if !due.is_empty() && clock.now_ms() >= period.last().end_ms() {
        let days = Vec::from_iter(due.iter().map(|due| due.day.to_string())).join(", ");
        run.not_ready = Some(format!(
            "these amounts are not final, because {days} must be billed first: `clicktally billing issue` does that, \
             and `clicktally billing night --late-clicks` does it without issuing"
        ));
    }
    Ok(run)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Issue,
    Preview,
}

async fn go_through(
    database: &Database,
    store: &ArchiveStore,
    period: Period,
    rules: &InvoiceRules,
    clock: &dyn Clock,
    mode: Mode,
) -> Result<IssuedRun, BillingError> {
    rules.check_seller()?;
    let last = period.last();
    let mut run = IssuedRun::default();
    let open = |reason| match mode {
        Mode::Issue => Err(BillingError::PeriodOpen { last, reason }),
        Mode::Preview => Ok(Some(reason)),
    };
    let today = Day::of(clock.now_ms()).ok_or(BillingError::Overflow("the time"))?;
    if today <= last {
        run.not_ready = open("these days are not over".to_owned())?;
    }
    // A preview commits nothing, so it tracks its last number here.
    let mut previewed = None;
    let mut after: Option<Debtor> = None;
    let mut marks = NumberMarks::read(store, &rules.series).await?;
    loop {
        let mut issuing = Issuing::begin(database).await?;
        // Mark the number that the previous round committed, or that an issuer committed just before it crashed.
        let last_number = issuing.last_number(&rules.series).await?;
        let committed = last_number.map_or(0, |(sequence, _)| sequence);
        match mode {
            Mode::Issue => marks.follow(committed).await?,
            Mode::Preview => marks.require_none_lost(committed)?,
        }
        let open_days = issuing.open_days(period.first(), last).await?;
        if !open_days.is_empty() {
            let days: Vec<String> = open_days.iter().map(ToString::to_string).collect();
            let steps = "run, reconcile and finalise them with `clicktally billing`";
            run.not_ready = open(format!("{} are not final: {steps}", days.join(", ")))?;
        }
        let debtors = issuing.debtors(after, last, DEBTORS_AT_ONCE).await?;
        let Some(newest) = debtors.last() else { return Ok(run) };
        assert!(after != Some(*newest), "each round takes later debtors, so one that is left out holds up no other");
        after = Some(*newest);
        let numbering = Numbering::after(previewed.or(last_number), today.date());
        let open = open_accounts(&mut issuing, debtors, period).await?;
        let (invoices, left_out) = rules.invoices(period, &open, numbering)?;
        if mode == Mode::Issue {
            issuing.issue(&rules.series, &invoices, clock.now_ms()).await?;
            if let Some(last) = invoices.last() {
                marks.announce(last.sequence).await?;
            }
            issuing.commit().await?;
            tracing::info!(%period, debtors = open.debtors.len(), invoices = invoices.len(), "issued");
        } else {
            drop(issuing);
            previewed = invoices.last().map(|invoice| (invoice.sequence, invoice.issued_on)).or(previewed);
        }
        run.issued.extend(invoices.iter().map(row_of));
        for debtor in left_out {
            let advertiser_id = written(database, debtor.advertiser_id).await?;
            let reason = rules.why_left_out(debtor, &open.buyers, &advertiser_id);
            run.left_out.push(LeftOut { advertiser_id, reason });
        }
    }
}

pub(super) async fn open_accounts(
    issuing: &mut Issuing<'_>,
    debtors: Vec<Debtor>,
    period: Period,
) -> Result<OpenAccounts, BillingError> {
    let lines = issuing.open_lines(&debtors, period.last()).await?;
    let days: BTreeSet<Day> = lines.iter().map(|line| line.day).collect();
    Ok(OpenAccounts {
        buyers: issuing.buyers(&debtors).await?,
        lines,
        evidence: issuing.evidence(&Vec::from_iter(days)).await?,
        standing: issuing.standing(&debtors, period.last()).await?,
        activity: issuing.activity(&debtors, period.first(), period.last()).await?,
        adjustments: issuing.pending_adjustments(&debtors).await?,
        prepayments: issuing.prepayments(&debtors).await?,
        debtors,
    })
}

/// The tax as an absolute amount, also for a credit note.
pub(super) fn tax_micros(invoice: &NewInvoice) -> Micros {
    let tax = invoice.entries.iter().find(|entry| entry.account == Account::TaxPayable.as_str());
    tax.map_or(0, |entry| entry.amount_micros.abs())
}

fn row_of(invoice: &NewInvoice) -> IssuedRow {
    let payable = Money { amount_micros: invoice.payable_micros, currency: invoice.debtor.currency };
    let tax_micros = tax_micros(invoice);
    IssuedRow {
        number: invoice.number.clone(),
        kind: invoice.kind,
        advertiser_id: invoice.content["account"].as_str().unwrap_or_default().to_owned(),
        net: Money { amount_micros: payable.amount_micros - tax_micros, ..payable },
        tax: Money { amount_micros: tax_micros, ..payable },
        payable: payable.to_string(),
        prepaid: Money { amount_micros: prepaid_micros(invoice), ..payable },
        due_on: invoice.due_on.to_string(),
    }
}

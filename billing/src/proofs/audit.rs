//! One line of an issued invoice, with the clicks behind it: counted again from the archive, and compared with its
//! proof.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use clicktally_archive::ArchiveStore;
use clicktally_database::billing::{FinalLine, IssuedLine, ProofTree, issued_invoice, issued_lines};
use clicktally_database::{Database, DatabaseError, Day};
use clicktally_forms::{Invoice, InvoiceKind, Line};
use clicktally_proof::{ClickRecord, DayProof, ProofBundle, RootBuilder};
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::money::{Currency, Money};
use clicktally_proto::text::time::format_time;
use serde::Serialize;

use super::billed_clicks::{BilledRun, record_of};
use super::stored_tree::inclusion_proofs;
use crate::batch::BatchOptions;
use crate::error::{BillingError, unsigned};
use crate::issue::late_cause;

/// A reference to one line of an invoice, written as `CT-000001/1`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvoiceLine {
    pub number: String,
    /// The line's number on the invoice, from 1.
    pub line: usize,
}

impl FromStr for InvoiceLine {
    type Err = BillingError;

    fn from_str(text: &str) -> Result<InvoiceLine, BillingError> {
        let line = text.rsplit_once('/').and_then(|(number, line)| Some((number.to_owned(), line.parse().ok()?)));
        let (number, line) = line.ok_or_else(|| BillingError::NoInvoiceLine(text.to_owned()))?;
        Ok(InvoiceLine { number, line })
    }
}

impl fmt::Display for InvoiceLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.line)
    }
}

/// What the archive has of an invoice line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AuditedLine {
    pub invoice_line: String,
    pub campaign: String,
    /// The line's clicks as the invoice shows them, without a sign.
    pub billed_clicks: u64,
    pub price: String,
    pub amount: String,
    pub days: Vec<AuditedDay>,
    /// The clicks that the line bills, in order of day and arrival. Empty for a line of a credit note.
    pub clicks: Vec<AuditedClick>,
    #[serde(skip)]
    proofs: Vec<LeafClicks>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AuditedDay {
    pub day: Day,
    pub revision: i32,
    /// The clicks that this revision added to the bill; negative if it credited clicks.
    pub clicks: i64,
    pub is_proven: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AuditedClick {
    pub partition: u16,
    pub offset: u64,
    /// Index of the click within its record.
    pub place: u32,
    /// A decimal string, because JavaScript and jq round 64-bit numbers.
    pub click_id: String,
    pub ad: String,
    pub event_time: String,
}

/// A day's clicks, and its leaf in the tree of proofs.
#[derive(Debug, Clone, PartialEq, Eq)]
struct LeafClicks {
    day: Day,
    leaf: Option<(u64, String)>,
    clicks: Vec<ClickRecord>,
}

/// Counts the clicks of a line again.
///
/// # Errors
/// `NoInvoiceLine`; `AdjustmentLine`; `ClicksMissing`, `FileChanged` and `ProofDiffers` for an archive that is not as it was;
/// `Regrouped`.
#[clicktally_proto::boxed]
pub async fn audit(
    database: &Database,
    store: &ArchiveStore,
    wanted: &InvoiceLine,
    options: &BatchOptions,
    partitioner: Partitioner,
) -> Result<AuditedLine, BillingError> {
    let _held = database.hold_archive_files().await?;
    let none = || BillingError::NoInvoiceLine(wanted.to_string());
    let (_, content) = issued_invoice(database, &wanted.number).await?.ok_or_else(none)?;
    let damaged = |detail: String| DatabaseError::Damaged { table: "billing.issued_invoice", detail };
    let invoice: Invoice = serde_json::from_value(content).map_err(|error| damaged(error.to_string()))?;
    if invoice.adjustment_at(wanted.line).is_some() {
        return Err(BillingError::AdjustmentLine(wanted.to_string()));
    }
    let line = wanted.line.checked_sub(1).and_then(|line| invoice.lines.get(line)).ok_or_else(none)?;
    let mut issued = issued_lines(database, &wanted.number, &line.campaign_id, line.price_micros).await?;
    issued.retain(|issued| (line.from..=line.to).contains(&issued.line.day.date()));
    let issued = parts_of(issued, &invoice, line);
    let campaign = issued.first().ok_or_else(none)?.line.campaign_id;
    let group = partitioner.group(unsigned(campaign, "campaign id")?);

    let net: i128 = issued.iter().map(|issued| i128::from(issued.line.clicks)).sum();
    let clicks = i128::from(line.clicks.billable);
    // A day's credited clicks may be split among the credit notes of several invoices.
    let is_covered = if invoice.kind == InvoiceKind::CreditNote { -net >= clicks } else { net == clicks };
    if !is_covered {
        return Err(damaged(format!("{wanted}, whose clicks are not the sum of its days: {net}")).into());
    }

    let mut runs: BTreeMap<(Day, i32), Vec<IssuedLine>> = BTreeMap::new();
    for issued in issued {
        runs.entry((issued.line.day, issued.line.revision)).or_default().push(issued);
    }
    let mut audited = AuditedLine {
        invoice_line: wanted.to_string(),
        campaign: line.campaign_id.clone(),
        billed_clicks: line.clicks.billable,
        price: money(line.price_micros, invoice.currency),
        amount: money(
            i64::try_from(line.exact_micros()).map_err(|_| BillingError::Overflow("an amount"))?,
            invoice.currency,
        ),
        days: Vec::new(),
        clicks: Vec::new(),
        proofs: Vec::new(),
    };
    for (run, issued) in runs {
        let lines: Vec<FinalLine> = issued.iter().map(|issued| issued.line.clone()).collect();
        let clicks_of = async |run, lines: &[FinalLine]| {
            let clicks_in = async |only| {
                let mut clicks: Vec<Vec<ClickRecord>> = vec![Vec::new(); lines.len()];
                let billed = BilledRun::open(database, store, run, only, options).await?;
                billed.for_each(lines, |line, click| clicks[line].push(click)).await.map(|()| clicks)
            };
            match clicks_in(Some((campaign.cast_unsigned(), group))).await {
                // Search all groups, because a previous cluster may have had another number of groups.
                Err(BillingError::ClicksMissing { .. }) => clicks_in(None).await,
                clicks => clicks,
            }
        };
        let clicks = clicks_of(run, &lines).await?;
        // Imported and assigned clicks may come before those that an earlier revision has billed.
        let mut earlier = None;
        if lines.iter().any(|line| line.billed_before > 0 && line.clicks > 0) {
            let before = Vec::from_iter(lines.iter().map(|line| FinalLine { clicks: 0, ..line.clone() }));
            match clicks_of((run.0, run.1 - 1), &before).await {
                // The earlier revision's files may be gone, because a repeated import replaces them.
                Err(BillingError::ClicksMissing { day, .. }) => tracing::warn!(
                    "the earlier bill of {day} cannot be counted again, so the list takes the day's last clicks for \
                     those that this line added; their number and the amount are exact"
                ),
                clicks => earlier = Some(clicks?),
            }
        }
        for (place, (issued, clicks)) in issued.into_iter().zip(clicks).enumerate() {
            audited.add(issued, clicks, earlier.as_ref().map(|earlier| &earlier[place][..]))?;
        }
    }
    Ok(audited)
}

/// Selects the lines of daily documents that make up an invoice line. All of `issued` must be of its campaign, price
/// and days.
fn parts_of(mut issued: Vec<IssuedLine>, invoice: &Invoice, line: &Line) -> Vec<IssuedLine> {
    let mut nets: BTreeMap<Option<String>, i128> = BTreeMap::new();
    for issued in &issued {
        *nets.entry(issued.corrects.clone()).or_default() += i128::from(issued.line.clicks);
    }
    let is_whole = nets.get(&invoice.corrects) == Some(&-i128::from(line.clicks.billable));
    issued.retain(|issued| match invoice.kind {
        InvoiceKind::Invoice => issued.corrects.as_deref().map(late_cause) == line.cause,
        InvoiceKind::CreditNote if is_whole => issued.corrects == invoice.corrects,
        InvoiceKind::CreditNote => nets[&issued.corrects] < 0,
    });
    issued
}

/// Fails if the line was proven for different clicks.
pub(super) fn require_leaf(
    line: &FinalLine,
    leaf: Option<&(u64, String)>,
    clicks: RootBuilder,
) -> Result<(), BillingError> {
    match leaf {
        Some((_, proven)) if record_of(line, clicks.root())?.to_string() != *proven => {
            Err(BillingError::ProofDiffers(line.day))
        }
        _ => Ok(()),
    }
}

fn money(amount_micros: i64, currency: Currency) -> String {
    Money { amount_micros, currency }.to_string()
}

impl AuditedLine {
    /// Adds one daily line and its clicks. `earlier` holds the clicks that the previous revision billed, if they can
    /// still be read.
    fn add(
        &mut self,
        issued: IssuedLine,
        clicks: Vec<ClickRecord>,
        earlier: Option<&[ClickRecord]>,
    ) -> Result<(), BillingError> {
        let IssuedLine { line, leaf, .. } = issued;
        if leaf.is_some() {
            let mut tree = RootBuilder::default();
            clicks.iter().for_each(|click| tree.add(click.leaf()));
            require_leaf(&line, leaf.as_ref(), tree)?;
        }
        let before = usize::try_from(line.billed_before).unwrap_or(usize::MAX).min(clicks.len());
        let known = BTreeSet::from_iter(earlier.unwrap_or(&clicks[..before]).iter().map(ClickRecord::leaf));
        let new = clicks.iter().filter(|click| !known.contains(&click.leaf()));
        self.clicks.extend(new.take(clicks.len() - before).map(AuditedClick::of));
        let FinalLine { day, revision, clicks: added, .. } = line;
        self.days.push(AuditedDay { day, revision, clicks: added, is_proven: leaf.is_some() });
        self.proofs.push(LeafClicks { day, leaf, clicks });
        Ok(())
    }

    /// What the advertiser needs to check the line.
    ///
    /// # Errors
    /// `NotProven`.
    #[clicktally_proto::boxed]
    pub async fn proof(&self, database: &Database) -> Result<ProofBundle, BillingError> {
        let leaf = |found: &LeafClicks| found.leaf.clone().ok_or(BillingError::NotProven(found.day));
        let leaves: Vec<(u64, String)> = self.proofs.iter().map(leaf).collect::<Result<_, _>>()?;
        let mut stored = ProofTree::read(database).await?;
        let unsigned =
            || DatabaseError::Damaged { table: "billing.proven_run", detail: "leaves without a root".to_owned() };
        let checkpoint = stored.checkpoint().await?.ok_or_else(unsigned)?;
        let numbers: Vec<u64> = leaves.iter().map(|(number, _)| *number).collect();
        let proofs = inclusion_proofs(&mut stored, &numbers).await?;
        let days = self.proofs.iter().zip(leaves).zip(proofs);
        let days = days.map(|((found, (index, record)), proof)| DayProof::new(record, index, &proof, &found.clicks));
        Ok(ProofBundle { checkpoint, days: days.collect() })
    }
}

impl AuditedClick {
    pub(super) fn of(click: &ClickRecord) -> AuditedClick {
        let ClickRecord { partition, offset, place, click_id, event_time_ms, .. } = *click;
        let event_time = format_time(event_time_ms);
        AuditedClick { partition, offset, place, click_id: click_id.to_string(), ad: click.ad.clone(), event_time }
    }
}

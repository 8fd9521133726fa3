//! A model of PostgreSQL's tables as billing sees them, and of the queries in `billing/database/src/billing/`.

use std::collections::BTreeMap;

use clicktally_billing::Day;
use clicktally_billing::batch::DayBill;
use clicktally_billing::bill::{BilledByCampaign, BilledUsage, Terms};
use clicktally_billing::invoice::{Document, DraftDocument, NewestRun, ReconciledRun, SettledLine};
use clicktally_billing::ledger::Entry;
use clicktally_database::billing::{
    Adjustment, BatchAmounts, ClicksAtPrice, Debtor, DeliveringRegion, LineKey, LocalDayAmount, NewInvoice,
};
use clicktally_database::catalog::TermsExport;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::shard_key::GroupId;

/// (Campaign, ad, minute).
pub(super) type CellKey = (i64, i64, Minute);

/// Clicks of the newest run, by window.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct BatchRow {
    pub(super) clicks: i64,
    pub(super) invalid_clicks: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StoredDocument {
    pub(super) document: Document,
    pub(super) is_final: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Transaction {
    pub(super) invoice_id: String,
    pub(super) entries: Vec<Entry>,
}

/// How much of the logs a run has read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Seen {
    pub(super) records: usize,
    pub(super) verdicts: usize,
}

/// What a run left of its day, besides documents.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DayResults {
    pub(super) billed: Vec<BilledUsage>,
    pub(super) local_days: Vec<LocalDayAmount>,
    pub(super) cells: BTreeMap<CellKey, BatchRow>,
    /// One entry for each click.
    pub(super) by_price: BTreeMap<CellKey, Vec<ClicksAtPrice>>,
    /// By campaign.
    pub(super) amounts: BTreeMap<i64, BatchAmounts>,
    pub(super) seen: Seen,
}

#[derive(Debug, Default)]
pub(super) struct Tables {
    /// `catalog.campaign_terms`, by campaign and revision.
    pub(super) terms: BTreeMap<(i64, i64), Terms>,
    pub(super) exports: BTreeMap<GroupId, TermsExport>,
    pub(super) regions: Vec<DeliveringRegion>,
    /// `billing.batch_run`, oldest first.
    pub(super) runs: BTreeMap<Day, Vec<NewestRun>>,
    pub(super) results: BTreeMap<Day, DayResults>,
    pub(super) documents: Vec<StoredDocument>,
    pub(super) ledger: Vec<Transaction>,
    pub(super) reconciled: BTreeMap<Day, ReconciledRun>,
    /// `billing.issued_invoice`, in order of numbers.
    pub(super) issued: Vec<NewInvoice>,
    pub(super) adjustments: Vec<Adjustment>,
    /// The sum of each debtor's deposits, in micros.
    pub(super) deposited: BTreeMap<Debtor, i64>,
}

impl Tables {
    pub(super) fn exports(&self) -> Vec<TermsExport> {
        self.exports.values().copied().collect()
    }

    pub(super) fn newest_run(&self, day: Day) -> Option<&NewestRun> {
        self.runs.get(&day)?.last()
    }

    /// What `DayReplacement::begin` reads: the next revision, and the bill of the newest final run.
    pub(super) fn next_revision(&self, day: Day) -> (i32, Option<String>) {
        let newest_final = self.runs.get(&day).into_iter().flatten().rfind(|run| run.is_final);
        (newest_final.map_or(1, |run| run.revision + 1), newest_final.and_then(|run| run.bill_sha256.clone()))
    }

    pub(super) fn delete_drafts(&mut self, day: Day) {
        self.documents.retain(|stored| stored.document.day != day || stored.is_final);
        if let Some(runs) = self.runs.get_mut(&day) {
            runs.retain(|run| run.is_final);
        }
    }

    pub(super) fn record_run(&mut self, day: Day, revision: i32, computed_at_ms: UnixMillis, bill: &DayBill) {
        let bill_sha256 = Some(bill.sha256.clone());
        let regions_complete_to = self.regions.iter().map(|of| (of.name.clone(), of.complete_to_ms)).collect();
        let run = NewestRun { revision, is_final: false, computed_at_ms, bill_sha256, regions_complete_to };
        self.runs.entry(day).or_default().push(run);
        let drafts = bill.documents.iter().cloned();
        self.documents.extend(drafts.map(|document| StoredDocument { document, is_final: false }));
    }

    /// What final documents of the day bill, by campaign, revision and price.
    pub(super) fn settled_lines(&self, day: Day) -> Vec<SettledLine> {
        let mut settled: BTreeMap<LineKey, SettledLine> = BTreeMap::new();
        let of_day = self.documents.iter().filter(|stored| stored.document.day == day && stored.is_final);
        for line in of_day.flat_map(|stored| &stored.document.lines) {
            let key @ (campaign_id, terms_revision, signed_price) =
                (line.campaign_id, line.terms_revision, line.signed_price);
            let empty = SettledLine { campaign_id, terms_revision, signed_price, clicks: 0, amount_micros: 0 };
            let sum = settled.entry(key).or_insert(empty);
            sum.clicks += line.clicks;
            sum.amount_micros += line.amount_micros;
        }
        settled.into_values().collect()
    }

    /// What documents of other days bill, drafts too.
    pub(super) fn billed_on_other_days(&self, day: Day) -> BilledByCampaign {
        let mut billed = BilledByCampaign::new();
        let mut later: BTreeMap<(Day, i64, i64), i64> = BTreeMap::new();
        for StoredDocument { document, .. } in self.documents.iter().filter(|stored| stored.document.day != day) {
            for line in &document.lines {
                let of_campaign = billed.entry((line.campaign_id, document.currency)).or_default();
                if document.day < day {
                    of_campaign.earlier_micros += line.amount_micros;
                } else {
                    let key = (document.day, line.terms_revision, line.campaign_id);
                    *later.entry(key).or_default() += line.amount_micros;
                }
            }
        }
        for ((_, revision, campaign_id), amount_micros) in later {
            let of_campaign = billed.iter_mut().filter(|((campaign, _), _)| *campaign == campaign_id);
            of_campaign.for_each(|(_, elsewhere)| elsewhere.later.push((revision, amount_micros)));
        }
        for amount in self.local_days_elsewhere(day) {
            let of_campaign = billed.entry((amount.campaign_id, amount.currency)).or_default();
            *of_campaign.local_days.entry(amount.local_day).or_default() += amount.amount_micros;
        }
        billed
    }

    /// What other days bill for local days.
    pub(super) fn local_days_elsewhere(&self, day: Day) -> impl Iterator<Item = &LocalDayAmount> {
        self.results.iter().filter(move |(other, _)| **other != day).flat_map(|(_, results)| &results.local_days)
    }

    pub(super) fn drafts(&self, day: Day) -> Vec<DraftDocument> {
        let drafts = self.documents.iter().filter(|stored| stored.document.day == day && !stored.is_final);
        let draft = |StoredDocument { document, .. }: &StoredDocument| DraftDocument {
            invoice_id: document.invoice_id.clone(),
            advertiser_id: document.advertiser_id,
            currency: document.currency,
            amount_micros: document.amount_micros,
        };
        drafts.map(draft).collect()
    }

    pub(super) fn make_final(&mut self, day: Day) {
        self.documents.iter_mut().filter(|stored| stored.document.day == day).for_each(|stored| stored.is_final = true);
        self.runs.entry(day).or_default().iter_mut().for_each(|run| run.is_final = true);
    }
}

//! What an operator and a nightly timer do: they run a day, reconcile it, and finalise it. The decisions are the
//! product's; the model reads and writes the tables as its shells do.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_billing::batch::{BatchOptions, ExportedTerms, UnbilledDay};
use clicktally_billing::bill::{Terms, TermsInterval, TermsTimeline, Usage};
use clicktally_billing::invoice::{DayFacts, Finalising, ReconciledRun};
use clicktally_billing::ledger::entries_of;
use clicktally_billing::reconcile::{ComparedCampaign, ComparedDay, FinalBefore, OneSided, Repriced};
use clicktally_billing::{BillingError, Day};
use clicktally_database::billing::{ClicksAtPrice, DifferingWindow, LocalDaySpan, PricedClicks};
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Micros;
use clicktally_proto::signed_price::click_price;
use clicktally_proto::verdict::TrafficClass;

use super::judges::{count_by_cell, is_rightly_valid};
use super::recount::is_accepted;
use super::stream::{Click, StreamRow};
use super::tables::{BatchRow, CellKey, DayResults, Seen, StoredDocument, Transaction};
use super::world::World;
use clicktally_chaos::checks::{Invariant, Violation};

const HOUR_MS: u64 = 3_600_000;

impl World {
    fn some_day(&mut self) -> Option<Day> {
        let begun: Vec<Day> = self.plan.days.iter().copied().filter(|day| day.start_ms() <= self.now_ms).collect();
        self.draws.operator.pick(&begun).copied()
    }

    pub(super) fn a_day_is_run(&mut self) -> Result<(), Violation> {
        let Some(day) = self.some_day() else { return Ok(()) };
        self.run_day(day)?;
        if self.draws.operator.permille(300) {
            self.run_day(day)?;
        }
        Ok(())
    }

    pub(super) fn a_day_is_reconciled(&mut self) -> Result<(), Violation> {
        let Some(day) = self.some_day() else { return Ok(()) };
        self.reconcile_day(day)
    }

    pub(super) fn a_day_is_finalised(&mut self) -> Result<(), Violation> {
        let Some(day) = self.some_day() else { return Ok(()) };
        let is_overridden = self.draws.operator.permille(200);
        self.finalise_day(day, is_overridden).map(drop)
    }

    /// What a nightly timer does.
    pub(super) fn a_night_passes(&mut self) -> Result<(), Violation> {
        let Some(day) = self.some_day() else { return Ok(()) };
        if self.draws.operator.permille(700) {
            self.stream.count();
        }
        self.run_day(day)?;
        // The timer of the reconciliation failed.
        if !self.draws.operator.permille(250) {
            self.reconcile_day(day)?;
        }
        self.finalise_day(day, false).map(drop)
    }

    /// `false`: the run was refused.
    pub(super) fn run_day(&mut self, day: Day) -> Result<bool, Violation> {
        // A run is asked for after everything that has happened.
        self.now_ms += 1;
        let asked_at_ms = self.now_ms;
        let is_covered = |exported: &ExportedTerms| exported.cover(asked_at_ms);
        if self.exported_terms().filter(is_covered).is_none() && self.is_writer_working() {
            // The run waits for the writer's next round.
            self.now_ms += 1 + self.draws.operator.below(2_000);
            if self.is_healed {
                // The leaders have looked since. What was due by then is in force, and holds no export back.
                self.stream.enact(self.now_ms);
            }
            self.terms_are_exported()?;
        }
        let Some(exported) = self.exported_terms().filter(is_covered) else {
            self.note(format_args!("{day} waits for terms"));
            return Ok(false);
        };
        let timeline = TermsTimeline::new(self.tables.terms.values().cloned());
        let (usages, results) = self.read_archive(day, &timeline, exported.max_ahead_ms);
        let manifest_sha256 = self.manifest(day);
        let (revision, settled_bill) = self.tables.next_revision(day);
        // In one transaction with what follows: an error keeps the drafts.
        let without_drafts = |stored: &&StoredDocument| stored.document.day != day || stored.is_final;
        let kept: Vec<StoredDocument> = self.tables.documents.iter().filter(without_drafts).cloned().collect();
        let unbilled = UnbilledDay {
            day,
            revision,
            manifest_sha256: &manifest_sha256,
            settled: self.tables.settled_lines(day),
            settled_bill: settled_bill.as_deref(),
        };
        let priced = clicktally_billing::bill::bill(&usages, &timeline, &self.tables.billed_on_other_days(day));
        let bill = match priced.and_then(|priced| unbilled.settle(priced, &timeline)) {
            Ok(bill) => bill,
            Err(BillingError::TermsRewritten { campaign_id, revision })
                if self.watch.lost_terms.contains(&(campaign_id, revision)) =>
            {
                self.note(format_args!("{day} cannot be billed: revision {revision} of {campaign_id} is lost"));
                return Ok(false);
            }
            Err(error) => {
                let detail = format!("{day} cannot be billed: {error}");
                return Err(Violation { invariant: Invariant::BilledAsOfTheClick, detail });
            }
        };
        self.tables.documents = kept;
        self.tables.delete_drafts(day);
        let mut results = DayResults {
            billed: bill.billed.clone(),
            local_days: bill.local_days.clone(),
            seen: self.seen(),
            ..results
        };
        for billed in &bill.billed {
            let terms = timeline.get(billed.usage.campaign_id, billed.usage.terms_revision);
            let price = terms.map_or(0, |terms| click_price(billed.usage.signed_price, terms.cost_per_click_micros));
            let amounts = results.amounts.entry(billed.usage.campaign_id).or_default();
            amounts.cost_micros += billed.usage.clicks.cast_signed() * price;
            amounts.billed_micros += billed.amount_micros;
            amounts.billed_clicks += billed.billed_clicks.cast_signed();
        }
        self.tables.results.insert(day, results);
        if !bill.is_unchanged {
            self.tables.record_run(day, revision, self.now_ms, &bill);
            if is_broken("draft-posted") {
                for document in &bill.documents {
                    let entries = entries_of(document.advertiser_id, document.currency, document.amount_micros);
                    let (invoice_id, entries) = (document.invoice_id.clone(), entries.unwrap_or_default());
                    self.tables.ledger.push(Transaction { invoice_id, entries });
                }
            }
        }
        let amounts: Vec<Micros> = bill.documents.iter().map(|document| document.amount_micros).collect();
        self.note(format_args!("{day} is run: revision {revision}, unchanged {}, {amounts:?}", bill.is_unchanged));
        self.check_run(day, &manifest_sha256, bill.is_unchanged)?;
        Ok(true)
    }

    fn exported_terms(&self) -> Option<ExportedTerms> {
        ExportedTerms::of(self.plan.groups, &self.tables.exports()).expect("one cluster writes")
    }

    fn is_writer_working(&mut self) -> bool {
        self.is_healed || self.draws.operator.permille(700)
    }

    /// The batch's query over the archive (`billing/sql/src/clicks_sql.rs`).
    fn read_archive(&self, day: Day, terms: &TermsTimeline, max_ahead_ms: u64) -> (Vec<Usage>, DayResults) {
        let (intervals, local_days) = (terms.intervals(), terms.local_days(day));
        let mut usages = Vec::new();
        let mut results = DayResults::default();
        let verdicts = self.archived_verdicts();
        let of_day = |event_time_ms: u64| (day.start_ms()..day.end_ms()).contains(&event_time_ms);
        for click in self.stream.log.iter().filter(|click| of_day(click.event_time_ms)) {
            if click.event_time_ms > click.arrival_ms + max_ahead_ms {
                continue;
            }
            let campaign_id = click.campaign_id.cast_signed();
            let holds = |interval: &&TermsInterval| {
                interval.campaign_id == campaign_id && interval.holds(click.event_time_ms, click.arrival_ms)
            };
            let terms_revision = intervals.iter().find(holds).map_or(0, |interval| interval.revision);
            let is_of = |span: &&LocalDaySpan| {
                (span.campaign_id, span.terms_revision) == (campaign_id, terms_revision)
                    && span.minutes.contains(&Minute::of(click.event_time_ms))
            };
            let local_day = local_days.iter().find(is_of).map(|span| span.local_day);
            let signed_price = click.signed_price();
            let (minute, ad_id) = (Minute::of(click.event_time_ms), click.ad_id);
            let mut usage =
                Usage { campaign_id, terms_revision, signed_price, local_day, minute, ad_id, ..Usage::default() };
            let cell: CellKey = (campaign_id, ad_id.cast_signed(), minute);
            let row = results.cells.entry(cell).or_default();
            let verdict = verdicts.of(click.id, click.campaign_id, self.shard_of(click));
            let (is_valid, is_judged) =
                (verdict.map_or(click.is_valid, |class| class == TrafficClass::Valid), verdict.is_some());
            let (clicks, disputed_clicks) = (i64::from(is_valid), i64::from(!is_valid && is_judged));
            results.by_price.entry(cell).or_default().push(ClicksAtPrice { signed_price, clicks, disputed_clicks });
            if is_valid {
                usage.clicks += 1;
                row.clicks += 1;
            } else {
                usage.invalid_clicks += 1;
                row.invalid_clicks += 1;
            }
            usages.push(usage);
        }
        (usages, results)
    }

    /// Names the archive's files that can hold the day.
    fn manifest(&self, day: Day) -> String {
        let read = (day.start_ms().saturating_sub(HOUR_MS))..(day.end_ms() + HOUR_MS);
        let offsets = self.stream.log.iter().filter(|click| read.contains(&click.event_time_ms));
        let offsets: Vec<u64> = offsets.map(|click| click.offset).collect();
        let verdicts = (0..).zip(&self.verdicts).filter(|(_, verdict)| read.contains(&verdict.event_time_ms));
        let verdicts: Vec<u64> = verdicts.map(|(place, _)| place).collect();
        if verdicts.is_empty() { format!("{offsets:?}") } else { format!("{offsets:?} {verdicts:?}") }
    }

    pub(super) fn reconcile_day(&mut self, day: Day) -> Result<(), Violation> {
        let Some(run) = self.tables.newest_run(day).cloned() else { return Ok(()) };
        let max_ahead_ms =
            self.exported_terms().map_or(BatchOptions::default().max_ahead_ms, |exported| exported.max_ahead_ms);
        let terms = Vec::from_iter(self.tables.terms.values().cloned());
        let judgement =
            self.compared_day(day, &terms, max_ahead_ms).judge(max_ahead_ms).expect("small amounts do not overflow");
        let verdict = judgement.verdict;
        self.tables.reconciled.insert(
            day,
            ReconciledRun {
                revision: run.revision,
                bill_sha256: run.bill_sha256.clone(),
                batch_clicks: verdict.totals.batch_clicks,
                unexplained: verdict.unexplained,
                unexplained_amounts: verdict.unexplained_amounts,
                pages: verdict.pages,
                reconciled_at_ms: self.now_ms,
            },
        );
        self.note(format_args!(
            "{day} is reconciled: {} clicks and {} amounts unexplained",
            verdict.unexplained, verdict.unexplained_amounts
        ));
        self.watch.reconciled(day, self.now_ms);
        self.check_reconciliation(day, &judgement)
    }

    /// What the stage `compare` makes of a day (`billing/src/reconcile/windows.rs`).
    fn compared_day<'a>(&self, day: Day, terms: &'a [Terms], max_ahead_ms: u64) -> ComparedDay<'a> {
        let empty = DayResults::default();
        let results = self.tables.results.get(&day).unwrap_or(&empty);
        let rows: BTreeMap<CellKey, StreamRow> = self
            .stream
            .rows(day.start_ms(), day.end_ms())
            .into_iter()
            .map(|((campaign_id, ad_id, minute), row)| ((campaign_id.cast_signed(), ad_id.cast_signed(), minute), row))
            .collect();
        let keys: BTreeSet<CellKey> = rows.keys().chain(results.cells.keys()).copied().collect();
        let counted = self.accepted_clicks(day, results.seen).into_iter();
        let late = count_by_cell(counted.filter(|click| self.stream.late.contains(&click.offset)));
        let colliding = self.colliding_clicks(day, results.seen).into_iter();
        let collisions = count_by_cell(colliding.filter(|click| !self.stream.late.contains(&click.offset)));
        let [made_valid, made_invalid] = self.overruled(day, results.seen);
        let final_windows = self.stream.newest_final_windows(day.start_ms(), self.now_ms);
        let final_before = FinalBefore::new(self.stream.partitioner, &final_windows);
        let mut campaigns: BTreeMap<i64, ComparedCampaign> = BTreeMap::new();
        let mut minutes: BTreeMap<(i64, Minute), PricedClicks> = BTreeMap::new();
        for key @ (campaign_id, ad_id, minute) in keys {
            let BatchRow { clicks: batch_clicks, invalid_clicks } =
                results.cells.get(&key).copied().unwrap_or_default();
            let stream = rows.get(&key).copied().unwrap_or_default();
            let watermark_ms = self.stream.watermark_ms(campaign_id.cast_unsigned(), self.now_ms);
            let window = DifferingWindow {
                minute,
                ad_id,
                campaign_id,
                batch_clicks,
                batch_invalid: invalid_clicks,
                stream_clicks: stream.clicks.cast_signed(),
                stream_invalid: stream.invalid_clicks.cast_signed(),
                is_marked_final: rows.contains_key(&key) && self.plan.rules.is_final(minute, watermark_ms),
            };
            let [late, collisions, made_valid, made_invalid] =
                [&late, &collisions, &made_valid, &made_invalid].map(|counts| counts.get(&key).copied().unwrap_or(0));
            let one_sided = OneSided { late, collisions, made_valid, made_invalid, ..OneSided::default() };
            campaigns.entry(campaign_id).or_default().add_window(&window, one_sided, &final_before);
            let sum = minutes.entry((campaign_id, minute)).or_insert(PricedClicks {
                campaign_id,
                minute,
                ..Default::default()
            });
            sum.batch_clicks += batch_clicks;
            sum.stream_clicks += window.stream_clicks;
            sum.stream_micros += stream.spend_micros;
            sum.newest_revision = sum.newest_revision.max(stream.revision.cast_signed());
            results.by_price.get(&key).into_iter().flatten().for_each(|at_price| sum.add_at_price(*at_price));
        }
        let repriced = Repriced::all(day, terms, &BTreeMap::new());
        for ((campaign_id, _), sum) in minutes {
            campaigns.entry(campaign_id).or_default().add_minute(sum, repriced.get(&campaign_id), max_ahead_ms);
        }
        let unbilled = results.billed.iter().filter_map(|billed| {
            let cause = billed.unbilled_cause?.as_str().to_owned();
            let clicks = (billed.usage.clicks - billed.billed_clicks).cast_signed();
            Some((billed.usage.campaign_id, cause, clicks))
        });
        let (unbilled, batch_amounts) = (unbilled.collect(), results.amounts.clone());
        ComparedDay { day, campaigns, gaps: Vec::new(), unbilled, terms, batch_amounts }
    }

    /// `false`: the day is not ready.
    pub(super) fn finalise_day(&mut self, day: Day, is_overridden: bool) -> Result<bool, Violation> {
        let Some(run) = self.tables.newest_run(day).cloned() else { return Ok(false) };
        if run.is_final {
            return Ok(true);
        }
        let reconciled = self.tables.reconciled.get(&day).cloned();
        let facts = DayFacts {
            day,
            lateness_ms: self.plan.lateness_ms(),
            now_ms: self.now_ms,
            run: &run,
            reconciled: reconciled.as_ref(),
            regions: &self.tables.regions,
        };
        let finalising = match Finalising::decide(&facts, self.tables.drafts(day), is_overridden) {
            Ok(finalising) => finalising,
            Err(refused) => {
                self.note(format_args!("{refused}"));
                return Ok(false);
            }
        };
        for posting in finalising.postings {
            let (invoice_id, mut entries) = (posting.document.invoice_id, posting.entries);
            if is_broken("revenue-unposted") {
                entries.pop();
            }
            self.tables.ledger.push(Transaction { invoice_id, entries });
        }
        self.tables.make_final(day);
        self.note(format_args!("{day} is final, overridden {:?}", finalising.overridden));
        self.check_finalisation(day, run.computed_at_ms, !finalising.overridden.is_empty())?;
        if run.revision == 1 && finalising.overridden.is_empty() {
            self.check_second_region(day)?;
        }
        Ok(true)
    }

    /// Valid clicks of the day, by what was in the logs then.
    pub(super) fn accepted_clicks(&self, day: Day, seen: Seen) -> Vec<&Click> {
        let verdicts = &self.verdicts[..seen.verdicts];
        self.clicks_of(day, seen).filter(|click| is_rightly_valid(click, verdicts)).collect()
    }

    /// Those of them that have the id of an earlier click of their minute.
    pub(super) fn colliding_clicks(&self, day: Day, seen: Seen) -> Vec<&Click> {
        let mut ids = BTreeSet::new();
        let repeated =
            self.clicks_of(day, seen).filter(|click| !ids.insert((Minute::of(click.event_time_ms), click.id)));
        repeated.filter(|click| is_rightly_valid(click, &self.verdicts[..seen.verdicts])).collect()
    }

    pub(super) fn clicks_of(&self, day: Day, seen: Seen) -> impl Iterator<Item = &Click> {
        let (of_day, max_ahead_ms) = (day.start_ms()..day.end_ms(), self.plan.rules.max_ahead_ms);
        let read = self.stream.log.iter().take(seen.records);
        read.filter(move |click| of_day.contains(&click.event_time_ms) && is_accepted(click, max_ahead_ms))
    }
}

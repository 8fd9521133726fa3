//! One review of one day, from the manifest to the archived verdicts.
//!
//! 1. The rules and models see the day. Their findings go to a temporary file.
//! 2. Click ids are divided into parts that fit into memory. In each part, findings meet the archived verdicts, and a
//!    pass over the clicks writes what changes.
//! 3. The review waits until its verdicts are archived, so that the batch reads them.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use clicktally_database::billing::{
    ArchivedStream, ManifestFile, files_of_run, log_generations, newest_final_revision,
};
use clicktally_database::catalog::all_terms;
use clicktally_database::fraud::write_day_rates;
use clicktally_database::{Database, Day};
use clicktally_fraud::evidence::of_evidence;
use clicktally_fraud::finding::Finding;
use clicktally_fraud::judges::Judges;
use clicktally_fraud::lists::Lists;
use clicktally_fraud::reason::Reason;
use clicktally_fraud::scorer::WARM_UP_MS;
use clicktally_fraud::settings::{Mode, Thresholds};
use clicktally_fraud::sighting::Sighting;
use clicktally_kafka::{KafkaConnection, log_error, topic_id};
use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::click_log::{OutRecord, VERDICTS};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use foldhash::fast::FixedState;
use prost::Message;

use super::day_files::{ArchivedClick, ArchivedVerdict, DayFiles, NamedClick, Visitor};
use super::findings_file::FindingsFile;
use super::models;
use super::outcome::{Outcome, ReviewedDay};
use super::ruling::{Captured, Case, Found, NIGHTLY_JUDGE, RESCORE_JUDGE, Ruling};
use super::search::{denial, evidence_today, find, is_of_lists};
use crate::archive::{ArchiveStore, verdict_end_offsets, wait_until_archived};
use crate::batch::BatchOptions;
use crate::bill::TermsTimeline;
use crate::error::BillingError;
use crate::off_thread::off_thread;

/// What a click, a finding and a verdict take in a table that is about to grow.
const CLICK_BYTES: u64 = 4 * size_of::<u64>() as u64;
const FOUND_BYTES: u64 = 4 * size_of::<(u64, Found)>() as u64;
const VERDICT_BYTES: u64 = 4 * size_of::<(NamedClick, Case)>() as u64;
const VERDICTS_PER_WRITE: usize = 10_000;

/// What a review judges by, and where its verdicts go.
#[derive(Clone)]
pub struct Reviewer {
    pub mode: Mode,
    pub thresholds: Thresholds,
    /// `Err`: why the files of the lists cannot be used. Every review fails then.
    pub lists: Result<Arc<Lists>, String>,
    pub log: KafkaConnection,
    /// How long to wait until the verdicts are archived.
    pub deadline: Duration,
}

/// For each generation and shard, the offset below which a final run has billed the clicks.
type BilledOffsets = BTreeMap<(u32, u32), u64>;

enum Purpose {
    BeforeBilling(BilledOffsets),
    Rescore { is_dry_run: bool },
}

impl Reviewer {
    /// Judges the clicks of the day that no final run has billed. `None`: there are none, the mode is `off`, or the
    /// review has failed in the mode `observe`.
    ///
    /// # Errors
    /// `NotReviewed`, only in the mode `enforce`. The day must not be billed then.
    pub async fn before_billing(
        &self,
        database: &Database,
        store: &ArchiveStore,
        day: Day,
        options: &BatchOptions,
        clock: &dyn Clock,
    ) -> Result<Option<ReviewedDay>, BillingError> {
        if self.mode == Mode::Off {
            return Ok(None);
        }
        let reviewed = match billed_offsets(database, day).await {
            Ok(billed) => self.review(database, store, day, Purpose::BeforeBilling(billed), options, clock).await,
            Err(error) => Err(error),
        };
        match reviewed {
            Err(error) if self.mode == Mode::Observe => {
                tracing::error!(%day, %error, "the review for fraud failed; it only observes, so the day is billed");
                Ok(None)
            }
            reviewed => reviewed.map_err(|error| BillingError::NotReviewed { day, source: Box::new(error) }),
        }
    }

    /// Judges every click of the day again, also if it is final. The next run of the day writes the memos.
    ///
    /// # Errors
    /// `NotRescored`; any error of the archive, the log or the models. Repeating the call completes it.
    pub async fn rescore(
        &self,
        database: &Database,
        store: &ArchiveStore,
        day: Day,
        is_dry_run: bool,
        options: &BatchOptions,
        clock: &dyn Clock,
    ) -> Result<ReviewedDay, BillingError> {
        if self.mode == Mode::Off {
            return Err(BillingError::NotRescored { day, reason: "[fraud] mode is off; set it to observe or enforce" });
        }
        let reviewed = self.review(database, store, day, Purpose::Rescore { is_dry_run }, options, clock).await?;
        let reviewed = reviewed.filter(|reviewed| reviewed.clicks > 0);
        reviewed.ok_or(BillingError::NotRescored { day, reason: "the archive has no clicks of that day (UTC)" })
    }

    /// Without models.
    pub(super) fn judges(&self) -> Result<Judges, BillingError> {
        let lists = self.lists.clone().map_err(BillingError::BadLists)?;
        Ok(Judges { mode: self.mode, thresholds: self.thresholds, lists, model: None, candidate: None })
    }

    async fn review(
        &self,
        database: &Database,
        store: &ArchiveStore,
        day: Day,
        purpose: Purpose,
        options: &BatchOptions,
        clock: &dyn Clock,
    ) -> Result<Option<ReviewedDay>, BillingError> {
        let (billed, is_rescore, is_dry_run) = match purpose {
            Purpose::BeforeBilling(billed) => (billed, false, false),
            Purpose::Rescore { is_dry_run } => (BilledOffsets::new(), true, is_dry_run),
        };
        // A wave that crosses midnight must look as it did to the scorers.
        let span = day.start_ms().saturating_sub(WARM_UP_MS)..day.end_ms() + WARM_UP_MS;
        let _held = database.hold_archive_files().await?;
        let files = DayFiles::of(database, store, span, options).await?;
        if files.clicks.iter().all(|file| billed.get(&place_of(file)).is_some_and(|end| file.offset_to <= *end)) {
            return Ok(None);
        }
        let models = models::load(store, &models::chosen(database).await?).await?;
        let judges = Judges { model: models.in_force, candidate: models.observing, ..self.judges()? };
        let lists = Arc::clone(&judges.lists);
        let todays_lists = is_rescore.then(|| Arc::clone(&lists));
        let (mut findings, unjudged_clicks) = find(&files, judges, todays_lists, options.memory_bytes_max).await?;
        if unjudged_clicks > 0 {
            tracing::warn!(%day, unjudged_clicks, "some clicks were not reviewed for fraud, so none is called valid \
                again; raise [billing] memory_mib");
        }

        let rows = |files: &[ManifestFile]| files.iter().map(|file| file.rows).sum::<u64>();
        let shard_rows = files.clicks.chunk_by(|one, next| one.shard == next.shard).map(rows).max().unwrap_or(0);
        let bytes = shard_rows.saturating_mul(CLICK_BYTES).saturating_add(findings.findings as u64 * FOUND_BYTES);
        let bytes = bytes.saturating_add(rows(&files.verdicts).saturating_mul(VERDICT_BYTES));
        let parts = bytes.div_ceil(options.memory_bytes_max.max(1) as u64).max(1);
        let mut cases = Cases {
            day,
            mode: self.mode,
            may_clear: is_rescore && unjudged_clicks == 0,
            is_rescore,
            lists,
            billed,
            log_generation: log_generations(database, ArchivedStream::Clicks).await?.newest(),
            now_ms: clock.now_ms(),
            part: (0, parts),
            found: HashMap::default(),
            shard: None,
            ruled: HashSet::default(),
            verdicts: HashMap::default(),
            verdicts_seen: 0,
            unwritten: Vec::new(),
            outcome: Outcome::new(TermsTimeline::new(all_terms(database).await?)),
        };
        let producer = if is_dry_run { None } else { Some(self.log.durable_producer().map_err(log_error)?) };
        let mut verdicts = 0;
        for part in 0..parts {
            (cases, findings) = off_thread(move || {
                cases.open_part(part, &mut findings)?;
                Ok((cases, findings))
            })
            .await?;
            cases = files.show(&files.verdicts, cases).await?;
            for file in files.clicks.chunks(1) {
                cases = files.show(file, cases).await?;
                let records = std::mem::take(&mut cases.unwritten);
                verdicts += records.len() as u64;
                let Some(producer) = &producer else { continue };
                for records in records.chunks(VERDICTS_PER_WRITE) {
                    producer.write(records).await?;
                }
            }
        }

        if !is_dry_run && verdicts > 0 {
            let (log_id, ends) = (topic_id(&self.log, VERDICTS).await?, verdict_end_offsets(&self.log).await?);
            wait_until_archived(database, ArchivedStream::Verdicts, log_id, &ends, self.deadline).await?;
        }
        // The rates of a day hide those of its minutes, which scorers still write while it runs.
        if !is_dry_run && day.end_ms() <= cases.now_ms {
            write_day_rates(database, day, &cases.outcome.tallies(day)).await?;
        }
        let clicks = cases.outcome.clicks;
        tracing::info!(%day, mode = self.mode.as_str(), clicks, verdicts, is_dry_run, "reviewed for fraud");
        let campaigns = cases.outcome.into_changes(database).await?;
        Ok(Some(ReviewedDay { day, mode: self.mode, is_dry_run, clicks, unjudged_clicks, verdicts, campaigns }))
    }
}

fn place_of(file: &ManifestFile) -> (u32, u32) {
    (file.log_generation, file.shard.0.into())
}

async fn billed_offsets(database: &Database, day: Day) -> Result<BilledOffsets, BillingError> {
    let Some(revision) = newest_final_revision(database, day).await? else { return Ok(BilledOffsets::new()) };
    let files = files_of_run(database, day, revision).await?;
    let mut billed = BilledOffsets::new();
    // They are in order of offset, so the last one of a shard stays.
    for file in files.iter().filter(|file| file.stream == ArchivedStream::Clicks) {
        billed.insert(place_of(file), file.offset_to);
    }
    Ok(billed)
}

/// Rules on the clicks of one part at a time.
struct Cases {
    day: Day,
    mode: Mode,
    may_clear: bool,
    is_rescore: bool,
    lists: Arc<Lists>,
    billed: BilledOffsets,
    /// Only offsets of this generation are positions in the raw log.
    log_generation: u32,
    now_ms: UnixMillis,
    /// Which of how many.
    part: (u64, u64),
    /// By click id. The first click with the id takes it.
    found: HashMap<u64, Found, FixedState>,
    /// The shard that is read, and its click ids so far. All copies of a click are in one shard.
    shard: Option<u32>,
    ruled: HashSet<u64, FixedState>,
    /// Only the click itself shows which of them are about it.
    verdicts: HashMap<NamedClick, Case, FixedState>,
    verdicts_seen: u64,
    unwritten: Vec<OutRecord>,
    outcome: Outcome,
}

impl Cases {
    fn open_part(&mut self, part: u64, findings: &mut FindingsFile) -> Result<(), BillingError> {
        self.part.0 = part;
        self.shard = None;
        self.found.clear();
        self.verdicts.clear();
        findings.read(|click_id, found| {
            if self.is_in_part(click_id) {
                self.found.insert(click_id, found);
            }
        })
    }

    fn is_in_part(&self, click_id: u64) -> bool {
        // Another seed than the table's, or the ids of a part would crowd some of its buckets.
        foldhash::quality::FixedState::with_seed(1).hash_one(click_id) % self.part.1 == self.part.0
    }

    fn captured(&self, click: &Sighting<'_>) -> Captured {
        let is_invalid_with = |evidence| is_invalid(evidence, click.user_agent.as_bytes());
        if !is_invalid_with(click.evidence) {
            return Captured::Valid;
        }
        let reason = of_evidence(click.evidence).unwrap_or(Reason::Robot);
        let is_still_invalid = is_invalid_with(evidence_today(click, self.is_rescore.then_some(&*self.lists)));
        if is_still_invalid { Captured::Invalid(reason) } else { Captured::Delisted(reason) }
    }

    fn verdict(&self, click: &ArchivedClick<'_>, found: Option<Found>, decided_at_ms: UnixMillis) -> Verdict {
        let Sighting { click_id, campaign_id, event_time_ms, shard, offset, .. } = click.sighting;
        let judge = if self.is_rescore { RESCORE_JUDGE } else { NIGHTLY_JUDGE };
        let verdict = match found {
            Some(Found { reason, is_candidate }) => {
                Finding { click_id, campaign_id, event_time_ms, shard, offset, decided_at_ms, reason, is_candidate }
                    .verdict(self.mode, VerdictTier::Nightly, judge)
            }
            None => Verdict {
                click_id,
                campaign_id,
                event_time_ms,
                decided_at_ms,
                traffic: TrafficClass::Valid.into(),
                tier: VerdictTier::Nightly.into(),
                judge: judge.to_owned(),
                ..Verdict::default()
            },
        };
        let offset = (click.log_generation == self.log_generation).then_some(offset);
        Verdict { shard: Some(shard), offset, ..verdict }
    }
}

impl Visitor for Cases {
    fn see_verdict(&mut self, verdict: &ArchivedVerdict<'_>) {
        self.verdicts_seen += 1;
        if self.is_in_part(verdict.click.click_id) {
            self.verdicts.entry(verdict.click).or_default().note(verdict, self.verdicts_seen);
        }
    }

    fn see_click(&mut self, click: &ArchivedClick<'_>) {
        let sighting = &click.sighting;
        if self.shard.replace(sighting.shard) != Some(sighting.shard) {
            self.ruled.clear();
        }
        if !self.is_in_part(sighting.click_id) || !self.ruled.insert(sighting.click_id) {
            return;
        }
        let mut case = Case::default();
        case.found = self.found.remove(&sighting.click_id);
        if !(self.day.start_ms()..self.day.end_ms()).contains(&sighting.event_time_ms) {
            return;
        }
        click.names().iter().filter_map(|name| self.verdicts.get(name)).for_each(|named| case.add_verdicts(named));
        // The rules leave lists and tokens to capture, which may have had other lists, or have only observed.
        let unproven = click.sighting.suspected.filter(|reason| !is_of_lists(*reason));
        if let Some(reason) = unproven.or_else(|| denial(sighting, &self.lists)) {
            case.found = Some(Found { reason, is_candidate: false });
        }
        case.is_marked |= click.sighting.suspected.is_some();
        let captured = self.captured(sighting);
        let billed_to = self.billed.get(&(click.log_generation, sighting.shard));
        let is_billed = billed_to.is_some_and(|end| sighting.offset < *end);
        // An erasure may have removed what the click was found by.
        let is_anonymous = sighting.user_id.is_empty() && sighting.ip_address.is_empty();
        let may_clear = self.may_clear && !is_anonymous;
        let ruling = if is_billed { Ruling::Keep } else { case.rule(captured, self.mode, may_clear) };
        self.outcome.count(sighting, case.mark(captured, ruling));
        let found = match ruling {
            Ruling::Keep => return,
            Ruling::Mark(found) | Ruling::Invalid(found) => Some(found),
            Ruling::Valid => None,
        };
        self.outcome.change(click, ruling);
        let value = self.verdict(click, found, case.next_decision_ms(self.now_ms)).encode_to_vec();
        // All verdicts on a click are in one partition, in their order.
        let key = sighting.click_id.to_be_bytes().to_vec();
        self.unwritten.push(OutRecord { topic: VERDICTS, partition: None, key, value });
    }
}

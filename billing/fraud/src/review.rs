//! One review of one day, from the manifest to the archived verdicts.
//!
//! 1. One pass over the files writes each click for its network, its subject and its case.
//! 2. The rules and models judge the networks, then the subjects.
//! 3. Findings meet the cases and the archived verdicts, and the coordinator writes what changes to Kafka.
//! 4. The review waits until its verdicts are archived, so that the batch reads them.

use std::sync::Arc;
use std::time::Duration;

use clicktally_archive::day::chunk_tasks;
use clicktally_archive::work::{Dataset, Fold, Part, Work, pieces_of};
use clicktally_archive::{verdict_end_offsets, wait_until_archived};
use clicktally_archive_file::records::each_in_piece;
use clicktally_database::billing::expired_files::{lacks_files, require_unexpired};
use clicktally_database::billing::{
    ArchivedStream, ManifestFile, TermsTimeline, files_between, files_for_day, files_of_newest_run, files_of_run,
    log_generations, newest_final_revision,
};
use clicktally_database::catalog::terms_since;
use clicktally_database::fraud::write_day_rates;
use clicktally_database::{Database, Day};
use clicktally_fraud::judges::Judges;
use clicktally_fraud::lists::Lists;
use clicktally_fraud::scorer::WARM_UP_MS;
use clicktally_fraud::settings::{Mode, Thresholds};
use clicktally_kafka::{KafkaConnection, log_error, topic_id};
use clicktally_proto::click_log::{OutRecord, VERDICTS};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::UnixMillis;
use futures::TryStreamExt;
use futures::future::try_join_all;
use prost::Message;

use crate::cases::{self, BilledOffsets, Precedent, RATES, RULINGS, Rule, Ruled};
use crate::erased::Erased;
use crate::error::FraudError;
use crate::models;
use crate::outcome::{CampaignChange, Changes, DayRates, ReviewedDay};
use crate::search::{Findings, Sightings};
use crate::sight::Sight;
use crate::verdicts::packed_verdicts;

const VERDICTS_PER_WRITE: usize = 10_000;
const WRITES_AT_ONCE: usize = 4;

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
    #[clicktally_proto::boxed]
    pub async fn before_billing(
        &self,
        work: &Work,
        day: Day,
        clock: &dyn Clock,
    ) -> Result<Option<ReviewedDay>, FraudError> {
        if self.mode == Mode::Off {
            return Ok(None);
        }
        let reviewed = match billed_offsets(&work.database, day).await {
            Ok(billed) => self.review(work, day, Purpose::BeforeBilling(billed), clock).await,
            Err(error) => Err(error),
        };
        match reviewed {
            Err(error) if self.mode == Mode::Observe => {
                tracing::error!(%day, %error, "the review for fraud failed; it only observes, so the day is billed");
                Ok(None)
            }
            reviewed => reviewed.map_err(|error| FraudError::NotReviewed { day, source: Box::new(error) }),
        }
    }

    /// Judges every click of the day again, also if it is final. The next run of the day writes the memos.
    ///
    /// # Errors
    /// `NotRescored`; `DayExpired`; any error of the archive, the log or the models. Repeating the call completes it.
    #[clicktally_proto::boxed]
    pub async fn rescore(
        &self,
        work: &Work,
        day: Day,
        is_dry_run: bool,
        clock: &dyn Clock,
    ) -> Result<ReviewedDay, FraudError> {
        require_unexpired(&work.database, day).await?;
        if self.mode == Mode::Off {
            return Err(FraudError::NotRescored { day, reason: "[fraud] mode is off; set it to observe or enforce" });
        }
        let reviewed = self.review(work, day, Purpose::Rescore { is_dry_run }, clock).await?;
        let reviewed = reviewed.filter(|reviewed| reviewed.clicks > 0);
        reviewed.ok_or(FraudError::NotRescored { day, reason: "the archive has no clicks of that day (UTC)" })
    }

    /// Without models.
    pub(crate) fn judges(&self) -> Result<Judges, FraudError> {
        let lists = self.lists.clone().map_err(FraudError::BadLists)?;
        Ok(Judges { mode: self.mode, thresholds: self.thresholds, lists, model: None, candidate: None })
    }

    async fn review(
        &self,
        work: &Work,
        day: Day,
        purpose: Purpose,
        clock: &dyn Clock,
    ) -> Result<Option<ReviewedDay>, FraudError> {
        let (billed, is_rescore, is_dry_run) = match purpose {
            Purpose::BeforeBilling(billed) => (billed, false, false),
            Purpose::Rescore { is_dry_run } => (BilledOffsets::new(), true, is_dry_run),
        };
        let database = &work.database;
        let is_unbilled = |file: &ManifestFile| billed.get(&place_of(file)).is_none_or(|end| file.offset_to > *end);
        let is_of_clicks = |file: &ManifestFile| file.stream == ArchivedStream::Clicks;
        let near = files_between(database, day.start_ms()..day.end_ms(), WARM_UP_MS).await?;
        if !near.iter().any(|file| is_of_clicks(file) && is_unbilled(file)) {
            return Ok(None);
        }
        let (mut models, lists) = (models::chosen(database).await?, self.judges()?.lists);
        if models::load(&work.store, &models).await?.observing.is_none() {
            models.observing = None;
        }
        // The bill reads the same files, so it finds their tasks finished.
        let files = files_for_day(database, day, work.options.margin_ms.max(WARM_UP_MS)).await?;
        let (clicks, verdicts): (Vec<_>, Vec<_>) = files.into_iter().partition(is_of_clicks);
        let packed = work.packed(day, &work.with_repeats(day, clicks.clone()).await?, !is_dry_run).await?;
        let (verdicts, lists) = (packed_verdicts(work, &verdicts).await?, work.worker.use_lists(lists).await);
        let sight = |files| Sight { files, rules: packed.rules.clone(), lists: lists.clone(), is_rescore };
        let tasks = chunk_tasks(&clicks, work.options.memory_bytes_max, sight);
        let has_unbilled = Vec::from_iter(tasks.iter().map(|planned| planned.task.files.iter().any(is_unbilled)));
        let mut sightings = Sightings { day, unbilled: Vec::new(), billed: Vec::new() };
        for (task, has_unbilled) in work.run(tasks).await?.into_iter().zip(has_unbilled) {
            if has_unbilled { &mut sightings.unbilled } else { &mut sightings.billed }.push(task);
        }
        let Findings { records: findings, unjudged_clicks } = sightings.find(work, self.thresholds, models).await?;
        if unjudged_clicks > 0 {
            tracing::warn!(%day, unjudged_clicks, "some clicks were not reviewed for fraud, so none is called valid \
                again; raise [billing] memory_mib");
        }

        let precedent = precedent(work, &sightings, &verdicts, (!is_rescore).then_some(&billed)).await?;
        let precedent = work.share(day, &precedent).await?;
        let rule = Rule { mode: self.mode, may_clear: is_rescore && unjudged_clicks == 0, is_rescore, billed };
        let inputs = vec![sightings.cases(), packed.copies.clone(), verdicts, findings];
        let task = |mut part: Part| {
            part.inputs.push(precedent.clone());
            part.with(day, rule.clone())
        };
        let ruled =
            work.run(work.parts(day, inputs, cases::MEMORY_FACTOR).await?.into_iter().map(task).collect()).await?;

        let now_ms = clock.now_ms();
        let (verdicts, campaigns) =
            self.write_verdicts(work, &rule, day, &pieces_of(&ruled, RULINGS), is_dry_run, now_ms).await?;
        // The rates of a day hide those of its minutes, which scorers still write while it runs.
        if !is_dry_run && day.end_ms() <= now_ms {
            write_rates(work, day, pieces_of(&ruled, RATES)).await?;
        }
        let (clicks, withheld_clicks) =
            ruled.iter().fold((0, 0), |sum, task| (sum.0 + task.output.0, sum.1 + task.output.1));
        tracing::info!(%day, mode = self.mode.as_str(), clicks, verdicts, is_dry_run, "reviewed for fraud");
        let mode = self.mode;
        Ok(Some(ReviewedDay { day, mode, is_dry_run, clicks, unjudged_clicks, withheld_clicks, verdicts, campaigns }))
    }

    /// Returns how many there are, and what they change. A dry run writes none.
    async fn write_verdicts(
        &self,
        work: &Work,
        rule: &Rule,
        day: Day,
        rulings: &Dataset,
        is_dry_run: bool,
        now_ms: UnixMillis,
    ) -> Result<(u64, Vec<CampaignChange>), FraudError> {
        if rulings.is_empty() {
            return Ok((0, Vec::new()));
        }
        let (database, step) = (&work.database, work.options.progress.step("write verdicts", 1));
        let log_generation = log_generations(database, ArchivedStream::Clicks).await?.newest();
        let producer = if is_dry_run { None } else { Some(self.log.durable_producer().map_err(log_error)?) };
        let (mut changes, mut read) =
            (Changes::new(TermsTimeline::new(terms_since(database, day).await?)), work.read(rulings));
        let (verdicts, mut unwritten) = (rulings.iter().map(|piece| piece.extent.records).sum(), Vec::new());
        let mut is_last = false;
        while !is_last {
            let pieces = read.try_next().await?;
            is_last = pieces.is_none();
            for ruled in each_in_piece(&pieces.unwrap_or_default()).map(|(key, fields)| Ruled::take(key, fields)) {
                changes.add(&ruled.facts, ruled.found.as_ref(), self.mode);
                // All verdicts on a click are in one partition, in their order.
                let key = ruled.click_id.to_be_bytes().to_vec();
                let value = rule.verdict(&ruled, log_generation, now_ms).encode_to_vec();
                unwritten.push(OutRecord { topic: VERDICTS, partition: None, key, value });
            }
            // A review has one verdict for a click, so the order of the writes does not matter.
            if is_last || unwritten.len() >= VERDICTS_PER_WRITE * WRITES_AT_ONCE {
                let writes = producer.iter().cycle().zip(unwritten.chunks(VERDICTS_PER_WRITE));
                try_join_all(Vec::from_iter(writes.map(|(producer, records)| producer.write(records)))).await?;
                unwritten.clear();
            }
        }
        if !is_dry_run {
            let (log_id, ends) = (topic_id(&self.log, VERDICTS).await?, verdict_end_offsets(&self.log).await?);
            wait_until_archived(database, ArchivedStream::Verdicts, log_id, &ends, self.deadline).await?;
        }
        step.finish_task();
        Ok((verdicts, changes.into_named(database).await?))
    }
}

async fn write_rates(work: &Work, day: Day, counts: Dataset) -> Result<(), FraudError> {
    let sums = work.fold(day, "rates", counts, Fold::Sum).await?;
    let (mut rates, mut read, step) =
        (DayRates::default(), work.read(&sums), work.options.progress.step("write rates", 1));
    while let Some(pieces) = read.try_next().await? {
        each_in_piece(&pieces).for_each(|(_, fields)| rates.add(fields));
    }
    write_day_rates(&work.database, day, &rates.into_tallies(day)).await?;
    step.finish_task();
    Ok(())
}

/// `billed`: the clicks that the review leaves alone; `None` for a rescore.
async fn precedent(
    work: &Work,
    sightings: &Sightings,
    verdicts: &Dataset,
    billed: Option<&BilledOffsets>,
) -> Result<Precedent, FraudError> {
    let (database, day) = (&work.database, sightings.day);
    let reviewed = offsets_of(&files_of_newest_run(database, day).await?.unwrap_or_default());
    if billed == Some(&reviewed) {
        return Ok(Precedent::default());
    }
    if lacks_files(database, ArchivedStream::Clicks, day).await? {
        return Ok(Precedent { erased: Erased::anywhere(), marked: Erased::anywhere(), reviewed, first_billed: None });
    }
    let [erased, marked] = sightings.find_erased(work, verdicts).await?;
    let mut precedent = Precedent { erased, marked, reviewed, first_billed: None };
    // Only a rescore clears clicks.
    if billed.is_none() && !precedent.erased.is_empty() && newest_final_revision(database, day).await?.is_some() {
        precedent.first_billed = Some(offsets_of(&files_of_run(database, day, 1).await?));
    }
    Ok(precedent)
}

fn place_of(file: &ManifestFile) -> (u32, u32) {
    (file.log_generation, file.shard.0.into())
}

async fn billed_offsets(database: &Database, day: Day) -> Result<BilledOffsets, FraudError> {
    let Some(revision) = newest_final_revision(database, day).await? else { return Ok(BilledOffsets::new()) };
    Ok(offsets_of(&files_of_run(database, day, revision).await?))
}

fn offsets_of(files: &[ManifestFile]) -> BilledOffsets {
    let mut billed = BilledOffsets::new();
    // They are in order of offset, so the last one of a shard stays.
    for file in files.iter().filter(|file| file.stream == ArchivedStream::Clicks) {
        billed.insert(place_of(file), file.offset_to);
    }
    billed
}

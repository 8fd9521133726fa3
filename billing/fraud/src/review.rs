//! One review of one day, from the manifest to the archived verdicts.
//!
//! 1. The rules and models see the day. Their findings go to a temporary file.
//! 2. Click ids are divided into parts that fit into memory. In each part, findings meet the archived verdicts, and a
//!    pass over the clicks writes what changes. Workers share its shards.
//! 3. The review waits until its verdicts are archived, so that the batch reads them.

use std::sync::Arc;
use std::time::Duration;

use clicktally_archive::ReadOptions;
use clicktally_archive::off_thread;
use clicktally_archive::{ArchiveStore, Reader, verdict_end_offsets, wait_until_archived};
use clicktally_archive_file::RankedVerdict;
use clicktally_database::billing::TermsTimeline;
use clicktally_database::billing::expired_files::{lacks_files, require_unexpired};
use clicktally_database::billing::{
    ArchivedStream, ManifestFile, files_of_newest_run, files_of_run, log_generations, newest_final_revision,
};
use clicktally_database::catalog::all_terms;
use clicktally_database::fraud::write_day_rates;
use clicktally_database::{Database, Day};
use clicktally_fraud::judges::Judges;
use clicktally_fraud::lists::Lists;
use clicktally_fraud::scorer::WARM_UP_MS;
use clicktally_fraud::settings::{Mode, Thresholds};
use clicktally_kafka::connection::DurableProducer;
use clicktally_kafka::{KafkaConnection, log_error, topic_id};
use clicktally_proto::click_log::VERDICTS;
use clicktally_proto::clock::Clock;
use futures::future::try_join_all;

use crate::cases::{BilledOffsets, Cases, Known, Policy, Precedent};
use crate::day_files::DayFiles;
use crate::erased::Erased;
use crate::erased_search::find_erased;
use crate::error::FraudError;
use crate::findings_file::FoundClick;
use crate::models;
use crate::outcome::{Outcome, ReviewedDay};
use crate::ruling::{Found, Grounds};
use crate::search::find;

/// What a click, a finding and a verdict take in a table that is about to grow.
const CLICK_BYTES: u64 = 4 * size_of::<u64>() as u64;
const FOUND_BYTES: u64 = 4 * size_of::<(FoundClick, Found)>() as u64;
const VERDICT_BYTES: u64 = 4 * size_of::<(RankedVerdict, Grounds)>() as u64;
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
        database: &Database,
        store: &ArchiveStore,
        day: Day,
        options: &ReadOptions,
        clock: &dyn Clock,
    ) -> Result<Option<ReviewedDay>, FraudError> {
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
        database: &Database,
        store: &ArchiveStore,
        day: Day,
        is_dry_run: bool,
        options: &ReadOptions,
        clock: &dyn Clock,
    ) -> Result<ReviewedDay, FraudError> {
        require_unexpired(database, day).await?;
        if self.mode == Mode::Off {
            return Err(FraudError::NotRescored { day, reason: "[fraud] mode is off; set it to observe or enforce" });
        }
        let reviewed = self.review(database, store, day, Purpose::Rescore { is_dry_run }, options, clock).await?;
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
        database: &Database,
        store: &ArchiveStore,
        day: Day,
        purpose: Purpose,
        options: &ReadOptions,
        clock: &dyn Clock,
    ) -> Result<Option<ReviewedDay>, FraudError> {
        let (billed, is_rescore, is_dry_run) = match purpose {
            Purpose::BeforeBilling(billed) => (billed, false, false),
            Purpose::Rescore { is_dry_run } => (BilledOffsets::new(), true, is_dry_run),
        };
        // A wave that crosses midnight must look as it did to the scorers.
        let span = day.start_ms().saturating_sub(WARM_UP_MS)..day.end_ms() + WARM_UP_MS;
        let reader = Reader::open(database, store).await?;
        let files = DayFiles::of(&reader, span, options).await?;
        if files.clicks.iter().all(|file| billed.get(&place_of(file)).is_some_and(|end| file.offset_to <= *end)) {
            return Ok(None);
        }
        let models = models::load(store, &models::chosen(database).await?).await?;
        let judges = Judges { model: models.in_force, candidate: models.observing, ..self.judges()? };
        let lists = Arc::clone(&judges.lists);
        let todays_lists = is_rescore.then(|| Arc::clone(&lists));
        let mut findings = find(&files, judges, todays_lists, options).await?;
        let unjudged_clicks = findings.unjudged_clicks;
        if unjudged_clicks > 0 {
            tracing::warn!(%day, unjudged_clicks, "some clicks were not reviewed for fraud, so none is called valid \
                again; raise [billing] memory_mib");
        }

        let files = files.with_repeats(options).await?;
        let rows = |files: &[ManifestFile]| files.iter().map(|file| file.rows).sum::<u64>();
        let shard_rows = files.clicks.chunk_by(|one, next| one.shard == next.shard).map(rows).max().unwrap_or(0);
        let bytes = shard_rows.saturating_mul(CLICK_BYTES).saturating_add(findings.findings as u64 * FOUND_BYTES);
        let bytes = bytes.saturating_add(rows(&files.verdicts).saturating_mul(VERDICT_BYTES));
        let parts = bytes.div_ceil(options.memory_bytes_max.max(1) as u64).max(1);
        let precedent = precedent(database, &files, day, (!is_rescore).then_some(&billed), parts, options).await?;
        let policy = Arc::new(Policy {
            day,
            mode: self.mode,
            may_clear: is_rescore && unjudged_clicks == 0,
            is_rescore,
            lists,
            billed,
            precedent,
            log_generation: log_generations(database, ArchivedStream::Clicks).await?.newest(),
            now_ms: clock.now_ms(),
        });
        let empty = Outcome::new(TermsTimeline::new(all_terms(database).await?));
        let producer = if is_dry_run { None } else { Some(self.log.durable_producer().map_err(log_error)?) };
        let (mut outcome, mut verdicts) = (empty.clone(), 0);
        for part in 0..parts {
            let known;
            (known, findings) =
                off_thread(move || Ok((Known::of_findings((part, parts), &findings)?, findings))).await?;
            let known = Arc::new(files.show_verdicts(known).await?);
            let cases = || Cases::new(Arc::clone(&policy), Arc::clone(&known), empty.clone());
            let work = |own| rule(&files, own, cases(), producer.as_ref());
            for (ruled, written) in try_join_all(files.dealt(options.shards_at_once).into_iter().map(work)).await? {
                outcome.merge(ruled);
                verdicts += written;
            }
        }

        if !is_dry_run && verdicts > 0 {
            let (log_id, ends) = (topic_id(&self.log, VERDICTS).await?, verdict_end_offsets(&self.log).await?);
            wait_until_archived(database, ArchivedStream::Verdicts, log_id, &ends, self.deadline).await?;
        }
        // The rates of a day hide those of its minutes, which scorers still write while it runs.
        if !is_dry_run && day.end_ms() <= policy.now_ms {
            write_day_rates(database, day, &outcome.tallies(day)).await?;
        }
        let Outcome { clicks, withheld_clicks, .. } = outcome;
        tracing::info!(%day, mode = self.mode.as_str(), clicks, verdicts, is_dry_run, "reviewed for fraud");
        let campaigns = outcome.into_changes(database).await?;
        Ok(Some(ReviewedDay {
            day,
            mode: self.mode,
            is_dry_run,
            clicks,
            unjudged_clicks,
            withheld_clicks,
            verdicts,
            campaigns,
        }))
    }
}

/// Rules on the clicks of a worker's own files. Also returns the number of verdicts; a dry run has no producer.
async fn rule(
    files: &DayFiles<'_>,
    own: Vec<ManifestFile>,
    mut cases: Cases,
    producer: Option<&DurableProducer>,
) -> Result<(Outcome, u64), FraudError> {
    let mut verdicts = 0;
    for file in own.chunks(1) {
        cases = files.show_clicks(file, cases).await?;
        let records = std::mem::take(&mut cases.unwritten);
        verdicts += records.len() as u64;
        let Some(producer) = producer else { continue };
        for records in records.chunks(VERDICTS_PER_WRITE) {
            producer.write(records).await?;
        }
    }
    Ok((cases.outcome, verdicts))
}

/// `billed`: the clicks that the review leaves alone; `None` for a rescore. The first review of a click reads nothing.
async fn precedent(
    database: &Database,
    files: &DayFiles<'_>,
    day: Day,
    billed: Option<&BilledOffsets>,
    parts: u64,
    options: &ReadOptions,
) -> Result<Precedent, FraudError> {
    let reviewed = offsets_of(&files_of_newest_run(database, day).await?.unwrap_or_default());
    if billed == Some(&reviewed) {
        return Ok(Precedent::default());
    }
    if lacks_files(database, ArchivedStream::Clicks, day).await? {
        return Ok(Precedent { erased: Erased::anywhere(), marked: Erased::anywhere(), reviewed, first_billed: None });
    }
    let mut precedent =
        Precedent { erased: find_erased(files, None, options).await?, reviewed, ..Precedent::default() };
    // Only a rescore clears clicks.
    if billed.is_some() || precedent.erased.is_empty() {
        return Ok(precedent);
    }
    for part in 0..parts {
        let known = files.show_verdicts(Known::of_part((part, parts))).await?;
        precedent.marked.merge(find_erased(files, Some(Arc::new(known)), options).await?);
    }
    if newest_final_revision(database, day).await?.is_some() {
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

//! One review of one day, from the manifest to the archived verdicts.
//!
//! 1. One pass over the files writes each click for its network, its subject and the bill.
//! 2. The rules and models judge the networks, then the subjects.
//! 3. The findings are joined with the packed clicks and the archived verdicts, and each click gets a ruling.
//! 4. Tasks write the rulings that change something into the archive as verdicts, where the batch reads them.

use std::sync::Arc;

use clicktally_archive::day::{Pack, chunk_tasks};
use clicktally_archive::work::{Dataset, Fold, Part, Work, pieces_of};
use clicktally_archive_file::CopyRules;
use clicktally_archive_file::records::each_in_piece;
use clicktally_database::billing::expired_files::{lacks_files, require_unexpired};
use clicktally_database::billing::{
    ArchivedStream, ManifestFile, files_between, files_for_day, files_of_newest_run, files_of_run,
    newest_final_revision,
};
use clicktally_database::fraud::write_day_rates;
use clicktally_database::{Database, Day};
use clicktally_fraud::erased::Erased;
use clicktally_fraud::judges::Judges;
use clicktally_fraud::lists::Lists;
use clicktally_fraud::scorer::WARM_UP_MS;
use clicktally_fraud::settings::{Mode, Thresholds};
use clicktally_proto::clock::Clock;
use futures::TryStreamExt;

use crate::cases::{self, BilledOffsets, Precedent, RATES, RULINGS, Rule};
use crate::error::FraudError;
use crate::filing::{Filing, records_in};
use crate::models;
use crate::outcome::{DayRates, ReviewedDay};
use crate::search::{Findings, Sightings};
use crate::sight::SightInput;
use crate::verdicts::packed_verdicts;

/// What a review judges by.
#[derive(Clone)]
pub struct Reviewer {
    pub mode: Mode,
    pub thresholds: Thresholds,
    /// The lists, or the reason why their files cannot be used. In that case every review fails.
    pub lists: Result<Arc<Lists>, String>,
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

    /// Judges every click of the day again, even if the day is final. The next run of the day writes the memos.
    ///
    /// # Errors
    /// `NotRescored`; `DayExpired`; any error of the archive or the models. Repeating the call completes it.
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

    /// The rules and lists that judge clicks, without any model.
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
        // Select the same files as the bill, so that it can reuse these tasks' results.
        let files = files_for_day(database, day, work.options.margin_ms.max(WARM_UP_MS)).await?;
        let (clicks, verdicts): (Vec<_>, Vec<_>) = files.into_iter().partition(is_of_clicks);
        let lists = work.worker.use_lists(lists).await;
        let chunks = |rules: &CopyRules| {
            let input =
                |files| SightInput { pack: Pack { files, rules: rules.clone() }, lists: lists.clone(), is_rescore };
            chunk_tasks(&clicks, work.options.memory_bytes_max, input)
        };
        let mut sightings = Sightings::of(work, day, chunks(&work.options.copy_rules()), &is_unbilled).await?;
        let packed = work.packed(day, &work.with_repeats(day, clicks.clone()).await?, !is_dry_run).await?;
        if !packed.rules.texts_without_id.is_empty() {
            sightings = Sightings::of(work, day, chunks(&packed.rules), &is_unbilled).await?;
        }
        let verdicts = packed_verdicts(work, &verdicts).await?;
        let Findings { records: findings, unjudged_clicks } = sightings.find(work, self.thresholds, models).await?;
        if unjudged_clicks > 0 {
            tracing::warn!(%day, unjudged_clicks, "some clicks were not reviewed for fraud, so none is called valid \
                again; raise [billing] memory_mib");
        }

        let precedent = precedent(work, &sightings, &verdicts, (!is_rescore).then_some(&billed)).await?;
        let precedent = work.share(day, &precedent).await?;
        let rule = Rule { day, mode: self.mode, may_clear: is_rescore && unjudged_clicks == 0, is_rescore, billed };
        let inputs = vec![packed.clicks.clone(), packed.copies.clone(), verdicts, findings, sightings.denials()];
        let task = |mut part: Part| {
            part.inputs.push(precedent.clone());
            part.with(day, rule.clone())
        };
        let ruled =
            work.run(work.parts(day, inputs, cases::MEMORY_FACTOR).await?.into_iter().map(task).collect()).await?;

        let now_ms = clock.now_ms();
        let rulings = pieces_of(&ruled, RULINGS);
        let verdicts = records_in(&rulings);
        let filing = Filing { mode: self.mode, is_rescore, is_dry_run, now_ms };
        let (campaigns, packed_verdicts) = filing.write(work, day, rulings).await?;
        // Write the day's rates only after it has ended. They hide its per-minute rates, which scorers write until
        // then.
        if !is_dry_run && day.end_ms() <= now_ms {
            write_rates(work, day, pieces_of(&ruled, RATES)).await?;
        }
        let (clicks, withheld_clicks) =
            ruled.iter().fold((0, 0), |sum, task| (sum.0 + task.output.0, sum.1 + task.output.1));
        tracing::info!(%day, mode = self.mode.as_str(), clicks, verdicts, is_dry_run, "reviewed for fraud");
        Ok(Some(ReviewedDay {
            day,
            mode: self.mode,
            is_dry_run,
            clicks,
            unjudged_clicks,
            withheld_clicks,
            verdicts,
            campaigns,
            packed_verdicts,
        }))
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

/// Collects the [`Precedent`] of a review. `billed` holds the clicks that the review leaves unchanged; it is `None` for
/// a rescore.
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
    // The files are sorted by offset, so each shard ends up with its last file's end.
    for file in files.iter().filter(|file| file.stream == ArchivedStream::Clicks) {
        billed.insert(place_of(file), file.offset_to);
    }
    billed
}

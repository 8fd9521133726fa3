//! The stage that writes a review's rulings into the archive as verdicts.
//!
//! *Reads* the rulings. *Writes* one file in each task; the coordinator only lists the files.
//! *Promises* and *on restart*: see [`NightlyVerdicts`].

use clicktally_archive::work::{Context, Dataset, Task, Work, pieces_of};
use clicktally_archive::{ArchiveError, NightlyVerdicts, describe_nightly_verdicts};
use clicktally_archive_file::records::Label;
use clicktally_archive_file::rows::Place;
use clicktally_archive_file::scan::put_verdict;
use clicktally_archive_file::{RankedVerdict, encode_nightly_verdicts};
use clicktally_database::Day;
use clicktally_database::billing::{ArchivedStream, NIGHTLY_VERDICTS, NewFile, log_generations};
use clicktally_fraud::settings::Mode;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use serde::{Deserialize, Serialize};

use crate::error::FraudError;
use crate::outcome::{CampaignChange, Effect, EffectCounts, campaign_changes};
use crate::ruled::Ruled;
use crate::ruling::{NIGHTLY_JUDGE, RESCORE_JUDGE};

/// A task's memory as a multiple of its input size. It covers the records, their index, the file and its open row
/// group.
const MEMORY_FACTOR: u64 = 8;
const RULINGS: usize = 0;
const COUNTS: Label = (0, 0);
const PACKED: Label = (1, 0);

/// What all verdicts of a review have in common.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Filing {
    pub(crate) mode: Mode,
    pub(crate) is_rescore: bool,
    /// No file is written.
    pub(crate) is_dry_run: bool,
    pub(crate) now_ms: UnixMillis,
}

pub(crate) fn records_in(dataset: &Dataset) -> u64 {
    dataset.iter().map(|piece| piece.extent.records).sum()
}

impl Filing {
    /// Writes the rulings to the archive as verdicts, unless this is a dry run. Returns the resulting change for each
    /// campaign, and the verdicts of a rescore as [`crate::packed_verdicts`] has them.
    #[clicktally_proto::boxed]
    pub(crate) async fn write(
        &self,
        work: &Work,
        day: Day,
        rulings: Dataset,
    ) -> Result<(Vec<CampaignChange>, Dataset), FraudError> {
        let database = &work.database;
        if rulings.is_empty() {
            if !self.is_dry_run {
                NightlyVerdicts::repair_end(database, &work.store).await?;
            }
            return Ok(Default::default());
        }
        let log_generation = log_generations(database, ArchivedStream::Clicks).await?.newest();
        let parts = work.parts(day, vec![rulings], MEMORY_FACTOR).await?;

        let archive = if self.is_dry_run { None } else { Some(NightlyVerdicts::begin(database, &work.store).await?) };
        let mut first_offset = archive.as_ref().map_or(0, |archive| archive.first_offset);
        let mut tasks = Vec::new();
        for part in parts {
            let task = FileVerdicts { filing: *self, log_generation, first_offset };
            first_offset += records_in(&part.inputs[RULINGS]);
            tasks.push(part.with(day, task));
        }
        let filed = work.run(tasks).await?;
        let changes = campaign_changes(work, day, pieces_of(&filed, COUNTS)).await?;
        let packed = pieces_of(&filed, PACKED);
        if let Some(archive) = archive {
            let step = work.options.progress.step("write verdicts", 1);
            let files = Vec::from_iter(filed.into_iter().filter_map(|task| task.output));
            fault::point("stage.write verdicts");
            archive.commit(&work.store, &files).await?;
            step.finish_task();
        }
        Ok((changes, packed))
    }
}

/// The task that writes one file of verdicts. It also writes their [`EffectCounts`].
#[derive(Serialize, Deserialize)]
pub(crate) struct FileVerdicts {
    filing: Filing,
    /// The raw topic's current generation. Only offsets of this generation are positions in that topic.
    log_generation: u32,
    first_offset: u64,
}

impl FileVerdicts {
    fn effect(&self, ruled: &Ruled) -> Effect {
        match ruled.found {
            None => Effect::Valid,
            Some(found) if found.counts(self.filing.mode) => Effect::Invalid,
            Some(_) => Effect::Suspected,
        }
    }

    fn verdict(&self, ruled: &Ruled) -> Verdict {
        let class = ruled.found.map_or(TrafficClass::Valid, |found| found.reason.class());
        Verdict {
            click_id: ruled.click_id,
            event_time_ms: ruled.event_time_ms,
            traffic: if self.effect(ruled) == Effect::Suspected { class.observed() } else { class }.into(),
            tier: VerdictTier::Nightly.into(),
            decided_at_ms: self.filing.now_ms.max(ruled.earliest_ms),
            reason: ruled.found.map_or("", |found| found.reason.as_str()).to_owned(),
            judge: if self.filing.is_rescore { RESCORE_JUDGE } else { NIGHTLY_JUDGE }.to_owned(),
            campaign_id: ruled.campaign_id,
            shard: Some(ruled.place.partition.0.into()),
            offset: (ruled.place.generation == self.log_generation).then_some(ruled.place.offset),
            ..Verdict::default()
        }
    }
}

impl Task for FileVerdicts {
    const STAGE: &'static str = "file";
    const IS_KEPT: bool = false;
    type Output = Option<NewFile>;

    fn run(self, context: &mut Context<'_>) -> Result<Option<NewFile>, ArchiveError> {
        let mut records = context.load(&[RULINGS])?;
        let rulings = records.sorted().map(Ruled::take);
        let mut counts = EffectCounts::default();
        for (offset, ruled) in (self.first_offset..).zip(rulings.clone()) {
            counts.count(ruled.campaign_id, self.effect(&ruled));
            if self.filing.is_rescore {
                let place = Place { generation: NIGHTLY_VERDICTS, offset, ..Place::default() };
                put_verdict(&RankedVerdict::of(&self.verdict(&ruled), 0), place, 0, context.outputs.of(PACKED));
            }
        }
        counts.write(context.outputs.of(COUNTS));
        if self.filing.is_dry_run {
            return Ok(None);
        }
        let mut verdicts = rulings.map(|ruled| self.verdict(&ruled));
        let encoded = encode_nightly_verdicts(self.first_offset, self.filing.now_ms, &mut verdicts)?;
        let new = describe_nightly_verdicts(&encoded, self.first_offset, self.filing.now_ms);
        context.put_file(&new.file, encoded.content)?;
        Ok(Some(new))
    }
}

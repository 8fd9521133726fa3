//! The clicks of a run with their verdicts, for the stages that go by click id: the count, the evidence of
//! reconciliation, the leaves of proofs, and touches. So duplicates, verdicts and assignments count alike in all of them.

use std::sync::Arc;

use clicktally_archive::ArchiveError;
use clicktally_archive::day::PackedDay;
use clicktally_archive::work::{Context, Dataset, Part, Work};
use clicktally_archive_file::Verdicts;
use clicktally_archive_file::records::Outputs;
use clicktally_archive_file::scan::{CountedCopy, each_click_id, each_verdict};
use clicktally_billing_fraud::packed_verdicts;
use clicktally_database::Day;
use clicktally_proto::assignment::Assignments;

use super::verdicts::RunFiles;

/// Peak memory of a task, as a multiple of its input: the records with their index, the table of verdicts, and an
/// output for each record.
const MEMORY_FACTOR: u64 = 5;
const CLICKS: usize = 0;
const OTHER_COPIES: usize = 1;
const VERDICTS: usize = 2;
const ASSIGNMENTS: usize = 3;
/// Index of the first input that a stage adds to the shared inputs.
pub(crate) const OWN_INPUT: usize = 4;

pub(crate) struct DayClicks {
    day: Day,
    pub(crate) packed: Arc<PackedDay>,
    verdicts: Dataset,
    /// The day's assignments of unknown campaigns. Empty if the day has none.
    assignments: Dataset,
}

impl DayClicks {
    /// Packs the day's clicks and verdicts. With `keeps_texts`, new string ids are added to the catalogue.
    pub(crate) async fn of(
        work: &Work,
        day: Day,
        files: &RunFiles,
        keeps_texts: bool,
    ) -> Result<DayClicks, ArchiveError> {
        let packed = work.packed(day, &files.clicks, keeps_texts).await?;
        let assignments =
            if files.assignments.0.is_empty() { Dataset::new() } else { work.share(day, &files.assignments).await? };
        Ok(DayClicks { day, packed, verdicts: packed_verdicts(work, &files.verdicts).await?, assignments })
    }

    /// Adds packed verdicts that the files lack.
    pub(crate) fn add_verdicts(&mut self, verdicts: Dataset) {
        self.verdicts.extend(verdicts);
    }

    /// Partitions the inputs into tasks by click id. `own` is an extra input that is also keyed by click id.
    pub(crate) async fn parts(&self, work: &Work, own: Option<Dataset>) -> Result<Vec<Part>, ArchiveError> {
        let inputs = [&self.packed.clicks, &self.packed.copies, &self.verdicts].map(Dataset::clone);
        let mut parts = work.parts(self.day, inputs.into_iter().chain(own).collect(), MEMORY_FACTOR).await?;
        parts.iter_mut().for_each(|part| part.inputs.insert(ASSIGNMENTS, self.assignments.clone()));
        Ok(parts)
    }
}

/// Calls `see` with each group of records that share a shard and a click id, in a task of [`DayClicks::parts`]. Some
/// records may be of other days. Returns how many clicks of the day the verdicts claim to be about.
pub(crate) fn each_id(
    context: &mut Context<'_>,
    day: Day,
    see: &mut dyn FnMut(&[CountedCopy<'_>], &mut Outputs),
) -> Result<u64, ArchiveError> {
    let assignments: Arc<Assignments> = match context.input(ASSIGNMENTS) {
        [] => Arc::default(),
        _ => context.shared(ASSIGNMENTS, std::convert::identity)?,
    };
    let mut verdicts = Verdicts::default();
    each_verdict(context.load(&[VERDICTS])?, &mut |verdict, _| verdicts.note(verdict));
    each_click_id(&mut context.load(&[CLICKS, OTHER_COPIES])?, &verdicts, &mut |copies| {
        copies.iter_mut().for_each(|copy| copy.assign(&assignments));
        see(copies, &mut context.outputs)
    });
    Ok(verdicts.within(&(day.start_ms()..day.end_ms())))
}

/// As [`each_id`], for each copy that is dated on the day.
pub(crate) fn each_copy(
    context: &mut Context<'_>,
    day: Day,
    see: &mut dyn FnMut(&CountedCopy<'_>, &mut Outputs),
) -> Result<u64, ArchiveError> {
    let span = day.start_ms()..day.end_ms();
    each_id(context, day, &mut |copies, outputs| {
        copies.iter().filter(|copy| span.contains(&copy.click.event_time_ms)).for_each(|copy| see(copy, outputs));
    })
}

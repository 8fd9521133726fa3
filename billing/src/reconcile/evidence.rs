//! The stage that finds the clicks which only the stream or only the batch counts, as far as it is known why.
//!
//! `clicktally billing differences` lists the same clicks by SQL, as an independent check.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Dataset, Part, Planned, Task, TaskHash, Work, pieces_of};
use clicktally_archive_file::records::{Put, Take, window_key};
use clicktally_archive_file::scan::CountedCopy;
use clicktally_database::Day;
use clicktally_database::billing::IMPORTS;
use clicktally_database::reports::tiering::LateRecord;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::shard_key::ShardId;
use foldhash::HashSet;
use serde::{Deserialize, Serialize};

use super::compare::OneSided;
use crate::batch::{Count, DayClicks, OWN_INPUT, each_id};
use crate::report_rows::take_late_click;

/// The inputs that are needed to reconstruct the stream's decisions about a day.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct FindEvidence {
    pub(super) day: Day,
    /// The generation, the shard and the offsets of each range that an operator told the stream to skip.
    pub(super) gaps: Vec<(u32, ShardId, std::ops::Range<u64>)>,
    /// Allowed lateness: the stream remembers a click id for this long after the end of its minute.
    pub(super) allowed_lateness_ms: u64,
}

/// The task of the evidence stage. Its extra input holds the late clicks. It also completes the `count` task as a
/// by-product.
#[derive(Serialize, Deserialize)]
pub(super) struct EvidenceTask {
    find: FindEvidence,
    count: TaskHash,
}

/// Decodes an output record of this stage into its campaign, ad and evidence.
pub(super) fn evidence_of(mut fields: Take<'_>) -> (i64, i64, OneSided) {
    let (campaign_id, ad_id, mut evidence) = (fields.number(), fields.number(), OneSided::default());
    evidence.counts().into_iter().for_each(|count| *count = fields.narrow());
    (campaign_id.cast_signed(), ad_id.cast_signed(), evidence)
}

/// What the stream has done with a record.
#[derive(Clone, Copy)]
struct Streamed {
    is_late: bool,
    is_skipped: bool,
    /// The stream read the record while it remembered the click id, and dropped it as a duplicate.
    is_known: bool,
    /// The stream counted this record, and not another copy.
    is_taken: bool,
}

impl FindEvidence {
    /// Runs the stage. `late` holds the late clicks, keyed by click id.
    pub(super) async fn run(self, work: &Work, clicks: &DayClicks, late: Dataset) -> Result<Dataset, ArchiveError> {
        let task = |part: Part| {
            let counted = Part { keys: part.keys.clone(), inputs: part.inputs[..OWN_INPUT].to_vec() };
            let count = counted.with(self.day, Count(self.day)).hash()?;
            Ok(part.with(self.day, EvidenceTask { find: self.clone(), count }))
        };
        let tasks: Result<Vec<Planned<_>>, ArchiveError> =
            clicks.parts(work, Some(late)).await?.into_iter().map(task).collect();
        Ok(pieces_of(&work.run(tasks?).await?, (0, 0)))
    }

    /// Reconstructs what the stream did with each copy. The stream remembers an id, across all minutes, until the
    /// minute of its first record is final. The archive has no watermarks, so `is_known` is set only where that is
    /// certain:
    ///
    /// * Minutes become final in order. So a record that is not late finds an id that was seen in its own minute or a
    ///   later one.
    /// * A watermark never passes Kafka's clock. So no minute is final before its allowed lateness has passed on that
    ///   clock.
    fn stream(&self, copies: &[CountedCopy<'_>], late: &HashSet<LateRecord>, streamed: &mut Vec<Streamed>) {
        let (mut first, mut later_minutes) = (None::<Minute>, BTreeSet::new());
        streamed.clear();
        for CountedCopy { click, .. } in copies {
            let (place, minute) = (click.place, Minute::of(click.event_time_ms));
            let is_skipped = self.gaps.iter().any(|(generation, shard, offsets)| {
                (*generation, *shard) == (place.generation, place.partition) && offsets.contains(&place.offset)
            });
            let is_read = place.generation != IMPORTS && !is_skipped;
            let is_known = is_read
                && first.is_some_and(|first| {
                    minute <= first
                        || !later_minutes.insert(minute)
                        || click.arrival_ms < first.end_ms() + self.allowed_lateness_ms
                });
            first = first.or(is_read.then_some(minute));
            let record =
                LateRecord { click_id: click.click_id, shard: place.partition.0.into(), log_offset: place.offset };
            let is_late = late.contains(&record);
            streamed.push(Streamed { is_late, is_skipped, is_known, is_taken: is_read && !is_known && !is_late });
        }
    }
}

/// Selects one of the counts.
type Counter = fn(&mut OneSided) -> &mut i64;

/// Returns the first cause that applies to a copy. Each click gets only one cause, because a second one could hide
/// another click that was lost.
fn cause_of(index: usize, copies: &[CountedCopy<'_>], streamed: &[Streamed]) -> Option<Counter> {
    let (copy, own) = (&copies[index], streamed[index]);
    let is_overruled = copy.is_valid() != copy.click.is_valid_by_rules();
    let counts_it = |(other, streamed): (&CountedCopy<'_>, &Streamed)| {
        streamed.is_taken && other.first == index && other.window() == copy.window()
    };
    Some(match (copy.is_first(), copy.is_valid()) {
        (true, true) if own.is_late => |found| &mut found.late,
        (true, true) if own.is_skipped && !copies.iter().zip(streamed).any(counts_it) => |found| &mut found.skipped,
        (true, true) if copy.click.place.generation == IMPORTS => |found| &mut found.imported,
        (true, true) if own.is_known => |found| &mut found.collisions,
        (true, true) if is_overruled => |found| &mut found.made_valid,
        (true, false) if is_overruled => |found| &mut found.made_invalid,
        // The stream counts by the validity rules alone, and ignores verdicts.
        (false, _)
            if own.is_taken && copy.click.is_valid_by_rules() && copy.window() != copies[copy.first].window() =>
        {
            |found| &mut found.strayed_copies
        }
        _ => return None,
    })
}

impl Task for EvidenceTask {
    const STAGE: &'static str = "evidence";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let day = self.find.day;
        let span = day.start_ms()..day.end_ms();
        let mut counted = context.by_product(&self.count.name_beside::<Count>(context))?;
        let mut late = HashSet::default();
        let mut streamed = Vec::new();
        context.each_record(OWN_INPUT, &mut |key, fields| late.extend([take_late_click(key, fields)]))?;
        let mut windows: BTreeMap<(u64, u64, Minute), OneSided> = BTreeMap::new();
        let claimed_clicks = each_id(context, day, &mut |copies, _| {
            self.find.stream(copies, &late, &mut streamed);
            for (index, copy) in copies.iter().enumerate().filter(|(_, copy)| span.contains(&copy.click.event_time_ms))
            {
                counted.iter_mut().for_each(|counted| Count::add(copy, &mut counted.outputs));
                let (named, ad_id, minute) = copy.window();
                let mut cause = cause_of(index, copies, &streamed);
                if named != copy.click.campaign_id && copy.is_first() && copy.is_valid() {
                    windows.entry((copy.click.campaign_id, ad_id, minute)).or_default().assigned += 1;
                    // If the click has another cause, the stream did not count it for the named campaign either.
                    cause = cause.is_none().then_some(|found| &mut found.assigned);
                }
                if let Some(count) = cause {
                    *count(windows.entry((named, ad_id, minute)).or_default()) += 1;
                }
            }
        })?;
        for ((campaign_id, ad_id, minute), mut evidence) in windows {
            context.outputs.of((0, 0)).push(window_key(campaign_id, minute), |fields| {
                fields.number(campaign_id);
                fields.number(ad_id);
                evidence.counts().into_iter().for_each(|count| fields.number(count.cast_unsigned()));
            });
        }
        counted.map_or(Ok(()), |counted| context.finish(counted, &claimed_clicks))
    }
}

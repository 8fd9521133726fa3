//! The stages that find the conversions of a day: `conversions` reads the files, and `events` brings the records of each
//! event id together.

use std::collections::BTreeSet;

use clicktally_archive::ArchiveError;
use clicktally_archive::day::chunk_tasks;
use clicktally_archive::work::{Context, Dataset, Task, Work, pieces_of};
use clicktally_archive_file::records::click_key;
use clicktally_archive_file::touches::UserCipher;
use clicktally_archive_file::{COPIES_WITHIN_MS, ConversionsInForce, each_conversion};
use clicktally_database::Day;
use clicktally_database::billing::attribution::last_retraction_day;
use clicktally_database::billing::{ManifestFile, conversion_files};
use serde::{Deserialize, Serialize};

use super::paths::{EARLY_MS_MAX, converted};
use super::records::{NAMING, PATHS, PENDING, SUMS, VISITORS};
use super::sums::{Item, Sums};

/// A task's memory as a multiple of its input size. It covers the table of events and the outputs.
const MEMORY_FACTOR: u64 = 16;
/// How many event ids a warning names.
const EVENT_IDS_MAX: usize = 10;

/// A day's conversions, without copies and retracted conversions. They still include users whose erasure is not
/// finished. Each dataset holds the records of the label with the same name.
pub(super) struct DayConversions {
    pub(super) naming: Dataset,
    pub(super) pending: Dataset,
    pub(super) visitors: Dataset,
    pub(super) paths: Dataset,
    pub(super) sums: Dataset,
    pub(super) facts: DayFacts,
}

/// Retractions that had no effect.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct FailedRetractions {
    pub(super) count: u64,
    /// A sample of their event ids, at most [`EVENT_IDS_MAX`].
    pub(super) event_ids: Vec<String>,
}

impl FailedRetractions {
    fn of<'a>(mut all: impl Iterator<Item = &'a str>) -> FailedRetractions {
        let event_ids = Vec::from_iter(all.by_ref().take(EVENT_IDS_MAX).map(str::to_owned));
        FailedRetractions { count: (event_ids.len() + all.count()) as u64, event_ids }
    }

    fn sum<'a>(parts: impl Iterator<Item = &'a FailedRetractions> + Clone) -> FailedRetractions {
        FailedRetractions {
            count: parts.clone().map(|part| part.count).sum(),
            event_ids: parts.flat_map(|part| &part.event_ids).take(EVENT_IDS_MAX).cloned().collect(),
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct DayFacts {
    /// Retractions of this day that name no conversion.
    pub(super) unmatched_retractions: FailedRetractions,
    /// Retractions of a later day that match only a repeat on this day.
    pub(super) late_retractions: FailedRetractions,
    /// The earlier days whose conversions the retractions of this day take back.
    pub(super) retracted_days: BTreeSet<Day>,
    /// True if the next day must be read too. A conversion close to midnight may name a click dated after it, or be
    /// completed by a report of the next day.
    pub(super) needs_next_day: bool,
}

impl DayConversions {
    pub(super) async fn of(work: &Work, day: Day, cipher: UserCipher) -> Result<DayConversions, ArchiveError> {
        let since = Day::of(day.start_ms().saturating_sub(COPIES_WITHIN_MS)).unwrap_or(day);
        let last = last_retraction_day(&work.database, day).await?.or(Day::of(day.end_ms())).unwrap_or(day);
        let files = conversion_files(&work.database, since..=last).await?;
        let mut reads = chunk_tasks(&files, work.options.memory_bytes_max, |files| Read { files, day, first_place: 0 });
        let mut rows = 0;
        for read in &mut reads {
            read.day = day;
            read.task.first_place = rows;
            rows += read.task.files.iter().map(|file| file.rows).sum::<u64>();
        }
        let records = pieces_of(&work.run(reads).await?, (0, 0));
        let parts = work.parts(day, vec![records], MEMORY_FACTOR).await?;
        let tasks = work.run(parts.into_iter().map(|part| part.with(day, Events { day, cipher })).collect()).await?;
        Ok(DayConversions {
            naming: pieces_of(&tasks, NAMING),
            pending: pieces_of(&tasks, PENDING),
            visitors: pieces_of(&tasks, VISITORS),
            paths: pieces_of(&tasks, PATHS),
            sums: pieces_of(&tasks, SUMS),
            facts: DayFacts {
                unmatched_retractions: FailedRetractions::sum(
                    tasks.iter().map(|task| &task.output.unmatched_retractions),
                ),
                late_retractions: FailedRetractions::sum(tasks.iter().map(|task| &task.output.late_retractions)),
                retracted_days: tasks.iter().flat_map(|task| &task.output.retracted_days).copied().collect(),
                needs_next_day: tasks.iter().any(|task| task.output.needs_next_day),
            },
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Read {
    files: Vec<ManifestFile>,
    day: Day,
    /// How many rows the earlier files have.
    first_place: u64,
}

impl Task for Read {
    const STAGE: &'static str = "conversions";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let day = self.day.start_ms()..self.day.end_ms();
        let mut place = self.first_place;
        context.each_file(&self.files, &mut |context, _, content| {
            each_conversion(&content, |conversion| {
                ConversionsInForce::put(&conversion, place, &day, context.outputs.of((0, 0)));
                place += 1;
                context.write_if_full()
            })
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Events {
    day: Day,
    cipher: UserCipher,
}

impl Task for Events {
    const STAGE: &'static str = "events";
    const IS_KEPT: bool = false;
    type Output = DayFacts;

    fn run(self, context: &mut Context<'_>) -> Result<DayFacts, ArchiveError> {
        let mut in_force = ConversionsInForce::default();
        context.each_record(0, &mut |_, fields| in_force.add(fields))?;
        let mut facts = DayFacts {
            unmatched_retractions: FailedRetractions::of(in_force.unmatched_retractions()),
            late_retractions: FailedRetractions::of(in_force.late_retractions()),
            retracted_days: in_force.retracted_days_ms().into_iter().filter_map(Day::of).collect(),
            needs_next_day: in_force.needs_next_day(),
        };
        let mut sums = Sums::default();
        for conversion in in_force.conversions() {
            sums.add(conversion.advertiser_id, Item::Goal(conversion.goal.to_owned()), &[1]);
            if let Some(value) = conversion.value {
                sums.add(
                    conversion.advertiser_id,
                    Item::Value(value.currency),
                    &[value.amount_micros.unsigned_abs().into()],
                );
            }
            if let Some(click_id) = conversion.click_id {
                facts.needs_next_day |= conversion.event_time_ms >= self.day.end_ms() - EARLY_MS_MAX;
                context.outputs.of(NAMING).push(click_key(click_id), |fields| conversion.put(fields));
            } else {
                converted(&conversion, None).start(self.cipher, &mut context.outputs);
            }
            sums.write_if_full(context)?;
        }
        sums.finish(&mut context.outputs);
        Ok(facts)
    }
}

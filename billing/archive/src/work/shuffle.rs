//! Gives each task of a stage the records of one range of keys.
//!
//! A task reads its pieces directly if that takes few requests. Otherwise the stage `divide` regroups them first. It
//! also cuts each piece that reaches over the border of a range, so that each record is read once. The requests thus
//! follow the bytes of a day, and not the product of the tasks of two stages.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use clicktally_archive_file::records::{Borders, Put, Take, range_starts};
use clicktally_database::Day;
use serde::{Deserialize, Serialize};

use super::context::Context;
use super::job::{Dataset, Piece};
use super::objects::{bytes_of, day_of};
use super::session::Work;
use super::task::{Planned, Task, pieces_of};
use crate::batches;
use crate::error::ArchiveError;

/// The least number of tasks in a stage, so that several cores share it. The requests of a small day grow with its square.
const PARTS_MIN: u64 = 6;
/// A smaller task costs more in requests than in work on its records.
const PART_BYTES_USEFUL: u64 = 16 << 20;
const PART_BYTES_MIN: u64 = 8 << 10;
/// A task may make this many requests for an input, and one more for each MiB. Beyond that, it is cheaper to write the
/// records again.
const SMALL_REQUESTS_MAX: u64 = 64;
/// Small pieces show where keys are dense, so that few records are divided twice.
const DIVIDED_RECORDS_MIN: usize = 4;
/// Its input, the index of that, and its output.
const DIVIDE_MEMORY_FACTOR: u64 = 4;

/// The records of all inputs within a range of keys.
#[derive(Debug)]
pub struct Part {
    pub keys: RangeInclusive<u64>,
    pub inputs: Vec<Dataset>,
}

impl Part {
    pub fn with<T>(self, day: Day, task: T) -> Planned<T> {
        Planned { task, inputs: self.inputs, day, place: format!("{:x}", self.keys.start()) }
    }
}

impl Work {
    pub(super) fn part_bytes_max(&self, memory_factor: u64) -> u64 {
        (self.options.memory_bytes_max as u64 / memory_factor).max(PART_BYTES_MIN)
    }

    /// The parts that have records, in the order of their keys. A task needs `memory_factor` times the bytes of its
    /// inputs. Only a part with one key may exceed the memory.
    ///
    /// # Errors
    /// As [`Work::run`].
    #[clicktally_proto::boxed]
    pub async fn parts(
        &self,
        day: Day,
        mut inputs: Vec<Dataset>,
        memory_factor: u64,
    ) -> Result<Vec<Part>, ArchiveError> {
        let share = inputs.iter().flatten().map(|piece| piece.extent.planned_bytes()).sum::<u64>() / PARTS_MIN;
        let mut bytes_max = share.max(PART_BYTES_USEFUL).min(self.part_bytes_max(memory_factor));
        let mut found = BTreeSet::new();
        let mut may_regroup = true;
        // Divided pieces tell more exactly where their records are. A range may turn out too large then.
        let starts = loop {
            range_starts(inputs.iter().flatten().map(|piece| &piece.extent).collect(), bytes_max, &mut found);
            let (starts, mut is_aligned) = (Vec::from_iter(found.iter().copied()), true);
            for input in &mut inputs {
                let requests_max = (bytes_of(input) >> 20) + SMALL_REQUESTS_MAX * starts.len() as u64;
                let is_scattered = may_regroup && requests_of(input, &starts, 0) > requests_max;
                let crosses = |piece: &mut Piece| {
                    is_scattered
                        || range_of(&starts, piece.extent.first_key) != range_of(&starts, piece.extent.last_key)
                };
                let crossing: Dataset = input.extract_if(.., crosses).collect();
                is_aligned &= crossing.is_empty();
                input.extend(self.divide(day, crossing, &starts).await?);
            }
            if is_aligned {
                break starts;
            }
            // Only a lack of memory is worth writing records a third time.
            bytes_max = self.part_bytes_max(memory_factor);
            may_regroup = false;
        };
        let lasts = starts.iter().skip(1).map(|next| next - 1).chain([u64::MAX]);
        let part = |(first, last): (&u64, u64)| Part { keys: *first..=last, inputs: vec![Vec::new(); inputs.len()] };
        let mut parts = Vec::from_iter(starts.iter().zip(lasts).map(part));
        for (index, input) in inputs.into_iter().enumerate() {
            for piece in input {
                parts[range_of(&starts, piece.extent.first_key)].inputs[index].push(piece);
            }
        }
        parts.retain(|part| part.inputs.iter().any(|input| !input.is_empty()));
        Ok(parts)
    }

    /// A task takes the pieces of one *band* of neighbouring ranges from as many objects as fit into its memory. It takes
    /// pieces of one day of arrival, so later files change no earlier task.
    async fn divide(&self, day: Day, mut pieces: Dataset, starts: &[u64]) -> Result<Dataset, ArchiveError> {
        let bytes_max = self.part_bytes_max(DIVIDE_MEMORY_FACTOR);
        let tasks = pieces.iter().map(|piece| piece.extent.planned_bytes()).sum::<u64>().div_ceil(bytes_max);
        // Narrow bands need many requests to read the objects, and wide bands need many to read the tasks' outputs.
        let requests = |band_bits: &u32| requests_of(&pieces, starts, *band_bits) + (tasks << band_bits);
        let band_bits = (0..=starts.len().next_power_of_two().ilog2()).min_by_key(requests).unwrap_or(0);
        // Pieces that are wider than a band stay among themselves, so that they widen no other task's output.
        let bands = |piece: &Piece| {
            let [first, last] = [piece.extent.first_key, piece.extent.last_key].map(|key| range_of(starts, key));
            let bits = (first ^ last).checked_ilog2().map_or(0, |bit| bit + 1).max(band_bits);
            (bits, first >> bits)
        };
        // The sort is stable, so neighbours in an object stay together.
        pieces.sort_by_cached_key(|piece| (day_of(&piece.object).to_owned(), bands(piece)));
        let is_same_day = |one: &Piece, next: &Piece| day_of(&one.object) == day_of(&next.object);
        let batches = batches(pieces, bytes_max, |piece| piece.extent.planned_bytes(), is_same_day);
        let task = |batch: Dataset| {
            let first_key = batch.iter().map(|piece| piece.extent.first_key).min().unwrap_or(0);
            let last_key = batch.iter().map(|piece| piece.extent.last_key).max().unwrap_or(0);
            let starts = starts[range_of(starts, first_key)..=range_of(starts, last_key)].to_vec();
            Planned { task: Divide { starts }, inputs: vec![batch], day, place: "0".to_owned() }
        };
        Ok(pieces_of(&self.run(batches.into_iter().map(task).collect()).await?, (0, 0)))
    }

    /// Makes one record of all that are equal but for the number that they begin with. `name` tells the folds of a day
    /// apart.
    ///
    /// # Errors
    /// As [`Work::run`].
    #[clicktally_proto::boxed]
    pub async fn fold(&self, day: Day, name: &str, records: Dataset, fold: Fold) -> Result<Dataset, ArchiveError> {
        let task = |part: Part| {
            let planned = part.with(day, FoldTask(fold));
            Planned { place: format!("{name}-{}", planned.place), ..planned }
        };
        let tasks = self.parts(day, vec![records], DIVIDE_MEMORY_FACTOR).await?.into_iter().map(task).collect();
        Ok(pieces_of(&self.run(tasks).await?, (0, 0)))
    }
}

fn range_of(starts: &[u64], key: u64) -> usize {
    starts.partition_point(|start| *start <= key) - 1
}

/// About how many requests read these pieces, if each reader takes 2^`band_bits` ranges.
fn requests_of(pieces: &[Piece], starts: &[u64], band_bits: u32) -> u64 {
    let band = |piece: &Piece| range_of(starts, piece.extent.first_key) >> band_bits;
    pieces.chunk_by(|one, next| one.object == next.object && band(one) == band(next)).count() as u64
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Divide {
    starts: Vec<u64>,
}

impl Task for Divide {
    const STAGE: &'static str = "divide";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        *context.outputs.of((0, 0)) = context.load(&[0])?;
        context.borders = Borders { starts: self.starts, records_min: DIVIDED_RECORDS_MIN };
        Ok(())
    }
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Fold {
    Minimum,
    Sum,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct FoldTask(Fold);

impl Task for FoldTask {
    const STAGE: &'static str = "fold";
    const IS_KEPT: bool = true;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let mut records = context.load(&[0])?;
        let (mut sorted, mut of_key, folded) = (records.sorted(), Vec::new(), context.outputs.of((0, 0)));
        while let Some(key) = sorted.key() {
            of_key.clear();
            of_key.extend(sorted.take_key(key).map(|mut fields: Take<'_>| (fields.number(), fields.0)));
            of_key.sort_unstable_by_key(|(_, rest)| *rest);
            for equal in of_key.chunk_by(|one, next| one.1 == next.1) {
                let numbers = equal.iter().map(|(number, _)| *number);
                folded.push(key, |fields| {
                    fields.number(match self.0 {
                        Fold::Minimum => numbers.min().unwrap_or(0),
                        Fold::Sum => numbers.fold(0, u64::saturating_add),
                    });
                    fields.extend_from_slice(equal[0].1);
                });
            }
        }
        Ok(())
    }
}

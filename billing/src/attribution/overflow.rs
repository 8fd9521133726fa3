//! The stages for values whose sum overflows. A day without such values runs neither of them.
//!
//! One advertiser's values must not block the day for all other advertisers. So conversions are processed by time and
//! then by event id, and a conversion loses its value if it would overflow the sum. Each decision depends on all
//! earlier decisions, so the `overflow` tasks run in sequence and pass the sums on. The `order` stage splits the
//! conversions of one millisecond by event id.

use std::collections::BTreeMap;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Dataset, Part, Piece, Task, Work, pieces_of};
use clicktally_database::Day;
use clicktally_proto::money::Currency;
use itertools::Itertools;
use serde::{Deserialize, Serialize};

use super::records::{OVERFLOWING, PATHS, Path, crowded_key};

/// A task's memory as a multiple of its input size. It covers the paths, a sorted copy of them, and the outputs.
const MEMORY_FACTOR: u64 = 16;

/// Converts [`OVERFLOWING`] records into [`PATHS`] records, and removes each value that would overflow its sum.
pub(super) async fn fit_values(work: &Work, day: Day, overflowing: Dataset) -> Result<Dataset, ArchiveError> {
    let parts_of = async |paths, order: Option<Order>| {
        let parts = work.parts(day, vec![paths], MEMORY_FACTOR).await?;
        Ok::<_, ArchiveError>(Vec::from_iter(parts.into_iter().rev().map(|part| (part, order))))
    };
    // The stack has the earliest part on top. Each part comes with the task that would split it further.
    let mut stack = parts_of(overflowing, Some(Order { skipped_bytes: 0 })).await?;
    let mut sums = Overflow::default();
    let mut paths = Vec::new();
    while let Some((part, order)) = stack.pop() {
        let is_crowded = crowded_key(&part.inputs[0], work.options.memory_bytes_max as u64 / MEMORY_FACTOR).is_some();
        if let Some(order) = order.filter(|_| is_crowded) {
            let task =
                |piece: &Piece| Part { keys: part.keys.clone(), inputs: vec![vec![piece.clone()]] }.with(day, order);
            let ordered = work.run(part.inputs[0].iter().map(task).collect()).await?;
            let next = ordered.iter().find_map(|task| task.output);
            stack.extend(parts_of(pieces_of(&ordered, OVERFLOWING), next).await?);
        } else {
            let mut fitted = work.run(vec![part.with(day, sums)]).await?;
            paths.extend(pieces_of(&fitted, PATHS));
            sums = fitted.remove(0).output;
        }
    }
    for (advertiser_id, values_left_out) in sums.left_out {
        tracing::error!(%day, advertiser_id, values_left_out, "the sum of an advertiser's values overflows, so some \
            conversions count without their value; take back those with a wrong value");
    }
    Ok(paths)
}

/// Makes the next eight bytes of the event id the key of each path.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Order {
    skipped_bytes: usize,
}

impl Task for Order {
    const STAGE: &'static str = "order";
    const IS_KEPT: bool = false;
    /// The task for the bytes after these, if an event id has more.
    type Output = Option<Order>;

    fn run(self, context: &mut Context<'_>) -> Result<Option<Order>, ArchiveError> {
        let next = Order { skipped_bytes: self.skipped_bytes + size_of::<u64>() };
        let mut has_more = false;
        context.try_each_record(0, &mut |context, _, fields| {
            let event_id = Path::take(fields).outcome.unwrap_or_default().event_id.as_bytes();
            has_more |= event_id.len() > next.skipped_bytes;
            let key = std::array::from_fn(|place| event_id.get(self.skipped_bytes + place).copied().unwrap_or(0));
            context.outputs.of(OVERFLOWING).push(u64::from_be_bytes(key), |copy| copy.extend_from_slice(fields.0));
            context.write_if_full()
        })?;
        Ok(has_more.then_some(next))
    }
}

/// The task that applies the limit. It carries the sums of all earlier conversions. A sum can overflow only after 9,000
/// conversions, which bounds both tables.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Overflow {
    /// The sum of values so far, by advertiser and currency.
    micros: BTreeMap<(u64, Currency), i64>,
    /// How many values each advertiser has lost.
    left_out: BTreeMap<u64, u64>,
}

impl Task for Overflow {
    const STAGE: &'static str = "overflow";
    const IS_KEPT: bool = false;
    type Output = Overflow;

    fn run(mut self, context: &mut Context<'_>) -> Result<Overflow, ArchiveError> {
        let mut records = context.load(&[0])?;
        let paths = records.sorted().map(Path::take);
        for mut path in
            paths.sorted_by_key(|path| path.outcome.map(|outcome| (outcome.event_time_ms, outcome.event_id)))
        {
            if let Some(outcome) = &mut path.outcome
                && let Some(value) = outcome.value
            {
                let sum = self.micros.entry((path.advertiser_id, value.currency)).or_default();
                if let Some(more) = sum.checked_add(value.amount_micros) {
                    *sum = more;
                } else {
                    outcome.value = None;
                    *self.left_out.entry(path.advertiser_id).or_default() += 1;
                }
            }
            path.write(&mut context.outputs);
        }
        Ok(self)
    }
}

//! Reads the paths of one advertiser, as often as its sums need.

use std::collections::BTreeMap;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::Context;
use clicktally_archive_file::records::{Cursor, Take};
use clicktally_proto::money::Currency;

use super::passes::Passes;
use super::records::Path;

/// The memory of a task for each path that it sorts.
const SORTED_PATH_BYTES: usize = 2 << 10;

/// The sum of the values in each currency.
#[derive(Default)]
struct ValueSums {
    micros: BTreeMap<Currency, i64>,
    left_out: u64,
}

impl ValueSums {
    /// Takes the value off a conversion that would overflow its sum.
    fn admit<'a>(&mut self, mut path: Path<'a>) -> Path<'a> {
        if let Some(outcome) = &mut path.outcome
            && let Some(value) = outcome.value
        {
            let sum = self.micros.entry(value.currency).or_default();
            if let Some(more) = sum.checked_add(value.amount_micros) {
                *sum = more;
            } else {
                outcome.value = None;
                self.left_out += 1;
            }
        }
        path
    }
}

pub(super) struct AdvertiserPaths<'a> {
    /// `None`: they are the whole first input of the task, and are too many to hold.
    loaded: Option<Cursor<'a>>,
    /// Whether the sum of their values overflows.
    overflows: bool,
}

impl<'a> AdvertiserPaths<'a> {
    pub(super) fn new(context: &mut Context<'_>, loaded: Option<Cursor<'a>>) -> Result<Self, ArchiveError> {
        let paths = AdvertiserPaths { loaded, overflows: false };
        let left_out = paths.each_valued(context, &mut |_| ())?;
        Ok(AdvertiserPaths { overflows: left_out > 0, ..paths })
    }

    fn each_record(&self, context: &mut Context<'_>, see: &mut dyn FnMut(Take<'_>)) -> Result<(), ArchiveError> {
        let Some(loaded) = self.loaded.clone() else { return context.each_record(0, &mut |_, fields| see(fields)) };
        loaded.for_each(see);
        Ok(())
    }

    /// All paths, in any order. Their values may overflow.
    pub(super) fn each(&self, context: &mut Context<'_>, see: &mut dyn FnMut(Path<'_>)) -> Result<(), ArchiveError> {
        self.each_record(context, &mut |fields| see(Path::take(fields)))
    }

    /// The paths of conversions, whose values have a sum. Returns how many values were left out for that.
    ///
    /// The values of one advertiser must not stop the day of all others. If they overflow, the earlier conversions keep
    /// their values, so only then are the paths sorted.
    pub(super) fn each_valued(
        &self,
        context: &mut Context<'_>,
        see: &mut dyn FnMut(Path<'_>),
    ) -> Result<u64, ArchiveError> {
        let mut sums = ValueSums::default();
        if !self.overflows {
            self.each(context, &mut |path| {
                if path.outcome.is_some() {
                    see(sums.admit(path));
                }
            })?;
            return Ok(sums.left_out);
        }
        let mut sorted = Passes::<_, Vec<u8>>::new(context.memory_bytes_max() / SORTED_PATH_BYTES);
        while sorted.needs_pass() {
            self.each_record(context, &mut |fields| {
                if let Some(outcome) = Path::take(fields).outcome {
                    let order = (outcome.event_time_ms, outcome.event_id.to_owned());
                    sorted.update(order, |record| *record = fields.0.to_vec());
                }
            })?;
            sorted.end_pass().values().for_each(|record| see(sums.admit(Path::take(Take(record)))));
        }
        Ok(sums.left_out)
    }
}

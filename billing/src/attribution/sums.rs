//! Sums over an advertiser's paths. Each task writes partial sums, and the stage `gather` completes them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Dataset, Task, Work, pieces_of};
use clicktally_archive_file::records::{Outputs, Put, Take, checksum};
use clicktally_attribution::MARKOV_CHANNELS_MAX;
use clicktally_attribution::goal::GOALS_MAX;
use clicktally_database::Day;
use clicktally_proto::codec;
use clicktally_proto::money::Currency;
use itertools::Itertools;
use serde::{Deserialize, Serialize};

use super::records::{Channel, SUMS, advertiser_key};

/// How many paths of an advertiser's day are stored for each goal.
pub(super) const PATHS_MAX: usize = 100;
/// Number of popular channels kept: those that may have their own state in the Markov chain, plus the first channel
/// that is always pooled.
pub(super) const POPULAR_CHANNELS_MAX: usize = MARKOV_CHANNELS_MAX + 1;

/// A task's memory as a multiple of its input size. It covers the table of sums and the outputs.
const MEMORY_FACTOR: u64 = 16;
/// The task memory that is budgeted for each partial sum. A sum actually uses up to a third of it.
const SUM_BYTES: usize = 1 << 10;

/// One amount that the models divide among the channels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Unit {
    /// The index of the goal in the advertiser's outline.
    pub(super) goal: usize,
    /// The currency of a value. `None` means the number of conversions, which sorts before the values.
    pub(super) currency: Option<Currency>,
}

/// What is summed. The first three items make an advertiser's outline, and the others make its rows.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Item {
    /// The conversions that were sent with this goal.
    Goal(String),
    /// The micros of all values in this currency.
    Value(Currency),
    /// As [`Item::Visits`], but only the most visited channels are kept.
    Popularity(Channel),
    /// All micros of a unit, and the micros without a click. The text is the name of the unit's goal.
    Total(Unit, String),
    /// How often paths enter the channel.
    Visits(Channel),
    /// The paths that go from one channel to the next, or end.
    Step(Channel, Option<Channel>),
    /// The shares of `Earned`.
    Earned(Unit, Channel),
    /// The conversions of a goal, given by its index, that followed this sequence of campaigns.
    Path(usize, Vec<u64>),
}

/// Items of which only those with the largest sums are needed.
#[derive(Clone, Copy, PartialEq)]
enum Ranking {
    Goals,
    Channels,
    Paths { goal: usize },
}

impl Ranking {
    fn of(item: &Item) -> Option<Ranking> {
        match item {
            Item::Goal(_) => Some(Ranking::Goals),
            Item::Popularity(_) => Some(Ranking::Channels),
            Item::Path(goal, _) => Some(Ranking::Paths { goal: *goal }),
            Item::Value(_) | Item::Total(..) | Item::Visits(_) | Item::Step(..) | Item::Earned(..) => None,
        }
    }

    fn items_max(self) -> usize {
        match self {
            // `KeptGoals` skips two names: the empty goal, and `other`.
            Ranking::Goals => GOALS_MAX + 2,
            Ranking::Channels => POPULAR_CHANNELS_MAX,
            Ranking::Paths { .. } => PATHS_MAX,
        }
    }
}

/// Most items use only the first amount.
type Amounts = [u128; 4];

pub(super) struct Sum {
    pub(super) advertiser_id: u64,
    pub(super) item: Item,
    pub(super) amounts: Amounts,
}

impl Sum {
    /// Writes the sum as a record. `key` maps the item's hash to the record's key.
    fn put(&self, outputs: &mut Outputs, key: impl FnOnce(u64) -> u64) {
        let item = codec::encode(&self.item).expect("an item is a few numbers and a goal");
        let used = self.amounts.iter().rposition(|amount| *amount > 0).map_or(0, |last| last + 1);
        outputs.of(SUMS).push(key(checksum(&item)), |fields| {
            fields.number(self.advertiser_id);
            fields.bytes(&item);
            for &amount in &self.amounts[..used] {
                fields.number(amount as u64);
                fields.number((amount >> 64) as u64);
            }
        });
    }

    pub(super) fn take(mut fields: Take<'_>) -> Sum {
        let advertiser_id = fields.number();
        let item = codec::decode(fields.bytes()).expect("the bytes were an item");
        let mut half = || if fields.0.is_empty() { 0 } else { u128::from(fields.number()) };
        Sum { advertiser_id, item, amounts: std::array::from_fn(|_| half() | half() << 64) }
    }
}

/// The sums of one task, by advertiser and item.
#[derive(Default)]
pub(super) struct Sums(BTreeMap<(u64, Item), Amounts>);

impl Sums {
    pub(super) fn add(&mut self, advertiser_id: u64, item: Item, amounts: &[u128]) {
        let sums = self.0.entry((advertiser_id, item)).or_default();
        sums.iter_mut().zip(amounts).for_each(|(sum, amount)| *sum += amount);
    }

    /// As [`Context::write_if_full`], for these sums too.
    pub(super) fn write_if_full(&mut self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        if self.0.len() > context.memory_bytes_max() / SUM_BYTES {
            std::mem::take(self).finish(&mut context.outputs);
        }
        context.write_if_full()
    }

    /// Writes these sums as partial sums. All partial sums of an item share a key, and an advertiser has many keys.
    pub(super) fn finish(self, outputs: &mut Outputs) {
        self.into_sorted().for_each(|sum| sum.put(outputs, |hash| advertiser_key(sum.advertiser_id, hash)));
    }

    fn into_sorted(self) -> impl Iterator<Item = Sum> {
        self.0.into_iter().map(|((advertiser_id, item), amounts)| Sum { advertiser_id, item, amounts })
    }
}

/// Merges partial sums into one complete sum for each item. Each task keeps only its own top items of a ranking, so a
/// reader must rank them again. The items of an outline are under the advertiser's first key, and the others under its
/// id.
pub(super) async fn gather(work: &Work, day: Day, partial_sums: Dataset) -> Result<Dataset, ArchiveError> {
    let parts = work.parts(day, vec![partial_sums], MEMORY_FACTOR).await?;
    Ok(pieces_of(&work.run(parts.into_iter().map(|part| part.with(day, Gather)).collect()).await?, SUMS))
}

#[derive(Serialize, Deserialize)]
pub(super) struct Gather;

impl Task for Gather {
    const STAGE: &'static str = "gather";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let mut sums = Sums::default();
        context.each_record(0, &mut |_, fields| {
            let Sum { advertiser_id, item, amounts } = Sum::take(fields);
            sums.add(advertiser_id, item, &amounts);
        })?;
        let groups = sums.into_sorted().chunk_by(|sum| (sum.advertiser_id, Ranking::of(&sum.item)));
        for ((advertiser_id, ranking), group) in &groups {
            let mut put = |sum: Sum| {
                let is_of_outline = matches!(sum.item, Item::Goal(_) | Item::Value(_) | Item::Popularity(_));
                let key = if is_of_outline { advertiser_key(advertiser_id, 0) } else { advertiser_id };
                sum.put(&mut context.outputs, |_| key);
            };
            match ranking {
                // The sort is stable, so the order of the items breaks ties.
                Some(ranking) => {
                    group.sorted_by_key(|sum| Reverse(sum.amounts[0])).take(ranking.items_max()).for_each(&mut put);
                }
                None => group.for_each(&mut put),
            }
        }
        Ok(())
    }
}

//! What a task must know about an advertiser's whole day before it sums some of the advertiser's paths. Pure.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use clicktally_attribution::CONVERSION_MICROS;
use clicktally_attribution::goal::{KeptGoals, OTHER_GOAL};
use clicktally_database::attribution::ALL_GOALS;
use clicktally_proto::money::Currency;
use itertools::Itertools;

use super::records::{Channel, Outcome};
use super::sums::{Item, POPULAR_CHANNELS_MAX, Sum, Unit};

pub(super) struct Outline {
    /// The goals that have rows. The first is [`ALL_GOALS`], and the last is [`OTHER_GOAL`].
    pub(super) goals: Vec<String>,
    /// The currencies in which the sum of all values overflows.
    overflowing: BTreeSet<Currency>,
    popular: BTreeSet<Channel>,
    least_popular: Option<Channel>,
}

impl Outline {
    /// Builds an advertiser's outline. `sums` must be complete, and may include the sums of other advertisers.
    pub(super) fn of(advertiser_id: u64, sums: impl Iterator<Item = Sum>) -> Outline {
        let mut kept = KeptGoals::default();
        let mut overflowing = BTreeSet::new();
        let mut channels = Vec::new();
        for Sum { item, amounts: [amount, ..], .. } in sums.filter(|sum| sum.advertiser_id == advertiser_id) {
            match item {
                Item::Goal(goal) => kept.add(goal, u64::try_from(amount).unwrap_or(u64::MAX)),
                Item::Value(currency) => overflowing.extend(i64::try_from(amount).is_err().then_some(currency)),
                Item::Popularity(channel) => channels.push((Reverse(amount), channel)),
                _ => unreachable!("{item:?} is no item of an outline"),
            }
        }
        channels.sort_unstable();
        channels.truncate(POPULAR_CHANNELS_MAX);
        Outline {
            goals: [ALL_GOALS.to_owned()].into_iter().chain(kept.into_goals()).chain([OTHER_GOAL.to_owned()]).collect(),
            overflowing,
            least_popular: channels.last().map(|(_, channel)| *channel),
            popular: channels.into_iter().map(|(_, channel)| channel).collect(),
        }
    }

    pub(super) fn may_overflow(&self, outcome: Outcome<'_>) -> bool {
        outcome.value.is_some_and(|value| self.overflowing.contains(&value.currency))
    }

    /// The channel that represents `channel` in the Markov chain. The chain pools the least popular kept channel with
    /// all rarer channels, so that channel represents them. This bounds the number of channel pairs.
    pub(super) fn in_chain(&self, channel: Channel) -> Channel {
        self.least_popular.filter(|_| !self.popular.contains(&channel)).unwrap_or(channel)
    }

    /// The indexes of the goals that a conversion counts for.
    pub(super) fn goals_of(&self, outcome: Outcome<'_>) -> impl Iterator<Item = usize> + use<> {
        let place = self.goals.iter().position(|kept| kept == outcome.goal).unwrap_or(self.goals.len() - 1);
        [0, place].into_iter().dedup()
    }

    /// What a conversion adds to each unit. No amount is 0.
    pub(super) fn amounts(&self, outcome: Outcome<'_>) -> impl Iterator<Item = (Unit, i64)> + use<> {
        let value = outcome.value.filter(|value| value.amount_micros > 0);
        self.goals_of(outcome).flat_map(move |goal| {
            let value = value.map(|value| (Unit { goal, currency: Some(value.currency) }, value.amount_micros));
            [(Unit { goal, currency: None }, CONVERSION_MICROS)].into_iter().chain(value)
        })
    }
}

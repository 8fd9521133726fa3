//! At which price the stream has charged a click.
//!
//! A click is charged at the price in force when it is counted. The offsets that the shards have counted when a price
//! changes divide the clicks before the change from those after it, exactly and without a clock.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::{SALTS, ShardId};
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use super::Charge;
use crate::check::{BrokenInvariant, require};
use crate::limits::PRICE_CHANGES_MAX;

/// The next offset to count of each shard of the group, in the order of their salts.
pub(crate) type CountedTo = [u64; SALTS as usize];

/// A campaign's price before a Raft entry changed it, with the shards' offsets at that entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PriceChange {
    pub(crate) campaign_id: CampaignId,
    /// The price until then; 0 if the campaign did not exist.
    pub(crate) price_micros: Micros,
    /// Whether the campaign's daily spend is tracked from this entry on.
    pub(crate) begins_days: bool,
    pub(crate) counted_to: CountedTo,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChargedPrices {
    /// Prices of clicks before these offsets are not known any more, or never were.
    known_from: CountedTo,
    /// Price changes, by the index of the Raft entry that made them.
    changes: BTreeMap<u64, Arc<PriceChange>>,
}

/// The changes of the campaigns that one command names.
pub(crate) type ChangesOf<'a> = BTreeMap<CampaignId, Vec<&'a PriceChange>>;

impl ChargedPrices {
    pub(crate) fn begin(known_from: CountedTo) -> ChargedPrices {
        ChargedPrices { known_from, changes: BTreeMap::new() }
    }

    /// Records a price change. At the limit, it evicts the oldest change, and the prices of all earlier clicks become
    /// unknown.
    pub(crate) fn note(&mut self, index: u64, change: PriceChange) {
        debug_assert!(self.changes.range(index..).next().is_none(), "an entry changes one price at most");
        self.changes.insert(index, Arc::new(change));
        if self.changes.len() > PRICE_CHANGES_MAX
            && let Some((_, oldest)) = self.changes.pop_first()
        {
            self.known_from = oldest.counted_to;
        }
    }

    /// The price changes of each given campaign, oldest first. Campaigns without a change have an empty list.
    pub(crate) fn changes_of(&self, campaigns: impl Iterator<Item = CampaignId>) -> ChangesOf<'_> {
        let mut changes: ChangesOf<'_> = campaigns.map(|campaign| (campaign, Vec::new())).collect();
        for change in self.changes.values() {
            if let Some(changes) = changes.get_mut(&change.campaign_id) {
                changes.push(change);
            }
        }
        changes
    }

    /// Whether the price of the click at this offset is still known.
    pub(crate) fn knows(&self, shard: ShardId, offset: u64) -> bool {
        offset >= self.known_from[usize::from(shard.salt())]
    }

    pub(crate) fn check(&self) -> Result<(), BrokenInvariant> {
        let kept = self.changes.len();
        require(kept <= PRICE_CHANGES_MAX, "a group notes at most PRICE_CHANGES_MAX prices", || kept.to_string())
    }
}

/// Returns what was charged for a counted click. `now` is the charge for a click that is counted at this moment.
/// `changes` are the campaign's price changes, oldest first.
pub(crate) fn charge_of(changes: &[&PriceChange], shard: ShardId, offset: u64, now: Charge) -> Charge {
    let salt = usize::from(shard.salt());
    let mut later = changes.iter().filter(|change| offset < change.counted_to[salt]).peekable();
    let micros = later.peek().map_or(now.micros, |change| change.price_micros);
    Charge { micros, is_of_day: now.is_of_day && !later.any(|change| change.begins_days) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::assert_breaks;

    fn change(price_micros: Micros, begins_days: bool, counted_to: u64) -> PriceChange {
        PriceChange { campaign_id: 7, price_micros, begins_days, counted_to: [counted_to; SALTS as usize] }
    }

    #[test]
    fn a_click_has_the_price_of_the_moment_in_which_it_was_counted() {
        let mut prices = ChargedPrices::default();
        // The campaign begins at offset 10. Its price changes at 20 and at 40, and its days begin at 30.
        let changes = [change(0, false, 10), change(5, false, 20), change(3, true, 30), change(3, false, 40)];
        (1..).zip(changes).for_each(|(index, change)| prices.note(index, change));
        let of = prices.changes_of([7, 8].into_iter());
        let charge = |campaign, offset| {
            let Charge { micros, is_of_day } =
                charge_of(&of[&campaign], ShardId(3), offset, Charge { micros: 8, is_of_day: true });
            (micros, is_of_day)
        };
        let found = [9, 10, 19, 20, 29, 30, 39, 40].map(|offset| charge(7, offset));
        let (none, before) = ((0, false), [(5, false), (5, false), (3, false), (3, false)]);
        assert_eq!(found[0], none);
        assert_eq!(found[1..5], before);
        assert_eq!(found[5..], [(3, true), (3, true), (8, true)]);
        assert_eq!(charge(8, 0), (8, true), "a campaign that never changed");
    }

    #[test]
    fn with_the_oldest_change_the_prices_before_it_are_forgotten() {
        let mut prices = ChargedPrices::begin([3; SALTS as usize]);
        assert!(!prices.knows(ShardId(1), 2) && prices.knows(ShardId(1), 3));
        let many = PRICE_CHANGES_MAX as u64 + 2;
        (1..=many).for_each(|index| prices.note(index, change(1, false, 10 * index)));
        prices.check().unwrap();
        assert!(!prices.knows(ShardId(1), 19) && prices.knows(ShardId(1), 20));
        prices.changes.insert(0, Arc::new(change(1, false, 0)));
        assert_breaks(prices.check(), "a group notes at most PRICE_CHANGES_MAX prices");
    }
}

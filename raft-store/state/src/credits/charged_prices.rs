//! At which price the stream has charged a click, by the frozen rule of [`crate::level_9`].
//!
//! A click is charged at the price in force when it is counted. The offsets that the shards have counted when a price
//! changes divide the clicks before the change from those after it, exactly and without a clock.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::account::Offsets;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use super::Charge;
use crate::check::{BrokenInvariant, require};
use crate::limits::PRICE_CHANGES_MAX;

/// A campaign's price before a Raft entry changed it, with the shards' offsets at that entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PriceChange {
    pub(crate) campaign_id: CampaignId,
    /// The price until then; 0 if the campaign did not exist.
    pub(crate) price_micros: Micros,
    /// Whether the campaign's daily spend is tracked from this entry on.
    pub(crate) begins_days: bool,
    pub(crate) counted_to: Offsets,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChargedPrices {
    /// Prices of clicks before these offsets are not known any more, or never were.
    pub(crate) known_from: Offsets,
    /// Price changes, by the index of the Raft entry that made them.
    changes: BTreeMap<u64, Arc<PriceChange>>,
}

/// The changes of the campaigns that one command names.
pub(crate) type ChangesOf<'a> = BTreeMap<CampaignId, Vec<&'a PriceChange>>;

impl ChargedPrices {
    pub(crate) fn begin(known_from: Offsets) -> ChargedPrices {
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

//! Which windows the stream will not report any more. Pure.
//!
//! Windows of one group become final in order, so a missing window before a final window of its group will never be
//! reported. Groups advance independently: a final window of one group proves nothing about another group, which may be
//! behind.

use std::collections::BTreeMap;

use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FinalBefore {
    partitioner: Partitioner,
    newest: BTreeMap<GroupId, Minute>,
    /// Every minute before this one is known to be final in all groups.
    pub(super) of_all: Minute,
}

impl FinalBefore {
    /// Derives each group's final minute from the newest final window of each campaign.
    pub fn new(partitioner: Partitioner, windows: &[(CampaignId, Minute)]) -> FinalBefore {
        let mut final_before = FinalBefore { partitioner, newest: BTreeMap::new(), of_all: Minute(0) };
        for &(campaign, minute) in windows {
            let newest = final_before.newest.entry(final_before.group(campaign)).or_insert(minute);
            *newest = (*newest).max(minute);
        }
        final_before
    }

    pub(super) fn covers(&self, campaign: CampaignId, minute: Minute) -> bool {
        minute < self.of_all || self.newest.get(&self.group(campaign)).is_some_and(|newest| minute < *newest)
    }

    fn group(&self, campaign: CampaignId) -> GroupId {
        if is_broken("finality-of-all-groups") { GroupId(0) } else { self.partitioner.group(campaign) }
    }
}

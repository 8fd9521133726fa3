//! A raw topic that was deleted and made again, and what the groups may have counted of it.

use clicktally_proto::checkpoint::OutcomeCounts;
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::ids::{CampaignId, ClickId};
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_raft_store::group::Group;

use super::watch::breach;
use super::world::World;
use clicktally_chaos::checks::{Invariant, Violation};

const FIRST_CAMPAIGN: CampaignId = 7_000;

pub(super) struct NewLog {
    /// What all groups had read when the former topic was deleted.
    before: OutcomeCounts,
    /// The clicks of the new topic. All are valid, in time, and distinct.
    clicks: u64,
}

impl NewLog {
    /// The groups must have counted all of the former topic. Each new partition is longer than the former one, so a
    /// shard that went on at its offset would find clicks there.
    pub(super) fn make(world: &World, groups: &[Group]) -> NewLog {
        let (now_ms, partitioner) = (world.now_ms(), world.shape.partitioner());
        let mut log = world.log.lock();
        let former: Vec<(ShardId, usize)> = log.shards().map(|shard| (shard, log.held(shard).len())).collect();
        log.make_again();
        let mut clicks = 0;
        for (shard, former_end) in former {
            let campaign_id = world.shape.campaign_of(shard.group(), FIRST_CAMPAIGN);
            let ids = (0_u64..).map(|event| ClickId::foreign("new log", campaign_id, &event.to_string()));
            for id in ids.filter(|id| partitioner.shard(campaign_id, *id) == shard).take(former_end + 1) {
                let click = Click { click_id: id.0, campaign_id, ad_id: 1, event_time_ms: now_ms, ..Click::default() };
                log.append(shard, now_ms, encode_record(&[click]).into());
                clicks += 1;
            }
        }
        NewLog { before: outcomes(groups), clicks }
    }

    /// Nothing of it is read before it is adopted. Afterwards, once all is quiet, each click is read and counted once.
    pub(super) fn judge(&self, world: &World, groups: &[Group]) -> Result<(), Violation> {
        let due = if world.log.lock().awaits_adoption() { 0 } else { self.clicks };
        let (mut expected, found) = (self.before, outcomes(groups));
        expected.add(&OutcomeCounts { read: due, counted: due, ..OutcomeCounts::default() });
        if found == expected {
            return Ok(());
        }
        Err(breach(Invariant::OffsetChain, format!("{due} clicks of a new topic count: {found:?}, not {expected:?}")))
    }
}

fn outcomes(groups: &[Group]) -> OutcomeCounts {
    groups.iter().map(|group| group.read(|state| state.outcomes())).sum()
}

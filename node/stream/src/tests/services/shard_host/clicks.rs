//! Clicks for the shards of one group, and what the group has counted of them.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

use clicktally_proto::checkpoint::OutcomeCounts;
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::click_log::{OutRecord, RAW_CLICKS};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::ids::SnowflakeMinter;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_state::group_state::GroupState;

pub(super) fn total(state: &GroupState, of: impl Fn(&OutcomeCounts) -> u64) -> u64 {
    state.shards().values().map(|shard| of(&shard.outcomes)).sum()
}

pub(super) type Sums = BTreeMap<(u32, u64), u64>;

/// Generated clicks, and the naive tally of the distinct ones.
pub(super) struct Clicks {
    minter: SnowflakeMinter,
    sent: Vec<Click>,
    pub(super) distinct: HashSet<u64>,
    pub(super) sums: Sums,
    pub(super) read: u64,
}

impl Clicks {
    pub(super) fn new() -> Clicks {
        Clicks {
            minter: SnowflakeMinter::new(1),
            sent: Vec::new(),
            distinct: HashSet::new(),
            sums: Sums::new(),
            read: 0,
        }
    }

    /// `count` new clicks and a repetition of every tenth ever sent, each packed into records of its own partition.
    pub(super) fn more(&mut self, count: u64) -> Vec<OutRecord> {
        let now_ms = SystemClock.now_ms();
        let repeated: Vec<Click> = self.sent.iter().step_by(10).cloned().collect();
        let minted = (0..count).map(|n| Click {
            click_id: self.minter.mint(now_ms).0,
            campaign_id: n % 5 + 1,
            ad_id: n % 7 + 1,
            event_time_ms: now_ms - n % 3 * 1_000,
            ..Click::default()
        });
        let clicks: Vec<Click> = minted.chain(repeated).collect();
        let mut by_shard: BTreeMap<ShardId, Vec<Click>> = BTreeMap::new();
        for click in &clicks {
            if self.distinct.insert(click.click_id) {
                *self.sums.entry(((click.event_time_ms / 60_000) as u32, click.ad_id)).or_default() += 1;
            }
            by_shard.entry(Partitioner::new(1).shard(click.campaign_id, click.id())).or_default().push(click.clone());
        }
        self.read += clicks.len() as u64;
        self.sent.extend(clicks);
        let pack = |(shard, clicks): (ShardId, Vec<Click>)| {
            clicks.chunks(20).map(|chunk| raw(shard, encode_record(chunk))).collect::<Vec<_>>()
        };
        by_shard.into_iter().flat_map(pack).collect()
    }
}

pub(super) fn raw(shard: ShardId, value: Vec<u8>) -> OutRecord {
    OutRecord { topic: RAW_CLICKS, partition: Some(shard.partition()), key: Vec::new(), value }
}

pub(super) fn counted(state: &GroupState) -> Sums {
    let mut sums = Sums::new();
    for (minute, window) in state.windows() {
        for (id, cell) in window.cells() {
            *sums.entry((minute.0, id.ad_id)).or_default() += cell.clicks();
        }
    }
    sums
}

/// One click for each of these ads, all at one moment and in their own partitions, so that each makes one cell.
pub(super) fn one_click_each(minter: &mut SnowflakeMinter, ads: Range<u64>, event_time_ms: u64) -> Vec<OutRecord> {
    let click = |ad_id| {
        let click_id = minter.mint(SystemClock.now_ms()).0;
        let click = Click { click_id, campaign_id: 1, ad_id, event_time_ms, ..Click::default() };
        raw(Partitioner::new(1).shard(click.campaign_id, click.id()), encode_record(std::slice::from_ref(&click)))
    };
    ads.map(click).collect()
}

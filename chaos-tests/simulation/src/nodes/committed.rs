//! How far each group has committed: an entry applied by any replica is committed for ever.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use clicktally_proto::identity::shard_key::GroupId;

/// Rises remembered for each group: some ten seconds of them.
pub const RISES_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub struct Committed {
    groups: BTreeMap<GroupId, VecDeque<(Duration, u64)>>,
}

impl Committed {
    /// Some replica had applied that much at that time.
    pub fn note(&mut self, group: GroupId, elapsed: Duration, index: u64) {
        if self.index(group) >= index {
            return;
        }
        let rises = self.groups.entry(group).or_default();
        if rises.len() == RISES_MAX {
            rises.pop_front();
        }
        rises.push_back((elapsed, index));
    }

    /// The highest log index that any replica has ever applied.
    pub fn index(&self, group: GroupId) -> u64 {
        self.groups.get(&group).and_then(VecDeque::back).map_or(0, |(_, index)| *index)
    }

    /// The same at an earlier time; 0 if that is too long ago to know.
    pub fn index_at(&self, group: GroupId, elapsed: Duration) -> u64 {
        let rises = self.groups.get(&group);
        rises.and_then(|rises| rises.iter().rev().find(|(at, _)| *at <= elapsed)).map_or(0, |(_, index)| *index)
    }
}

//! Finds the shard that has waited longest for a file. Pure.
//!
//! The cluster's total count of files hides a stalled shard, because the archivers of other groups continue.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_proto::identity::shard_key::ShardId;

/// For each shard that is behind: where its manifest ends, and the monotonic time at which that was first seen.
#[derive(Debug, Default)]
pub struct Stalls(BTreeMap<ShardId, (u64, Duration)>);

impl Stalls {
    /// Takes in one look at the manifest and the log. Returns the longest time that a shard has been behind without a
    /// new file.
    pub fn observe(
        &mut self,
        archived: &BTreeMap<ShardId, u64>,
        ends: &BTreeMap<ShardId, u64>,
        now: Duration,
    ) -> Duration {
        let before = std::mem::take(&mut self.0);
        for (shard, end) in ends {
            let offset = archived.get(shard).copied().unwrap_or(0);
            if offset < *end {
                let unchanged = before.get(shard).copied().filter(|(seen, _)| *seen == offset);
                self.0.insert(*shard, unchanged.unwrap_or((offset, now)));
            }
        }
        self.0.values().map(|(_, since)| now.saturating_sub(*since)).max().unwrap_or_default()
    }
}

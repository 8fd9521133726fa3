//! The offsets that operators told shards to skip, with who decided it, why and when.

use std::collections::BTreeMap;

use clicktally_proto::command::Decision;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use serde::{Deserialize, Serialize};

use crate::check::{BrokenInvariant, require};
use crate::limits::SKIPS_KEPT_MAX;

/// A range `[from, to)` of a shard's partition that was never counted. It is empty if the shard only restarted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skip {
    /// The raw topic whose offsets these are, if the group had named it.
    pub log: Option<LogId>,
    pub from: u64,
    pub to: u64,
    pub decision: Decision,
}

/// The skips of one shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardSkips {
    /// How many offsets were skipped since the shard's beginning.
    pub offsets: u64,
    /// Oldest first, at most [`SKIPS_KEPT_MAX`].
    pub newest: Vec<Skip>,
}

/// The skips of each shard that has any.
pub(super) type Skips = BTreeMap<ShardId, ShardSkips>;

impl ShardSkips {
    /// Whether one of the newest skips has left this offset of the topic uncounted. A skip from before the group
    /// recorded its topic id matches any topic.
    pub fn has_passed(&self, log: Option<LogId>, offset: u64) -> bool {
        self.newest
            .iter()
            .any(|skip| skip.log.is_none_or(|of| Some(of) == log) && (skip.from..skip.to).contains(&offset))
    }

    pub(super) fn note(&mut self, skip: Skip) {
        self.offsets = self.offsets.saturating_add(skip.to - skip.from);
        if self.newest.len() == SKIPS_KEPT_MAX {
            self.newest.remove(0);
        }
        self.newest.push(skip);
    }

    pub(super) fn check(&self, shard: ShardId) -> Result<(), BrokenInvariant> {
        let told = || format!("shard {}: {self:?}", shard.0);
        require(self.newest.len() <= SKIPS_KEPT_MAX, "a shard keeps its newest skips only", told)?;
        let is_forward = self.newest.iter().all(|skip| skip.from <= skip.to && skip.to - skip.from <= self.offsets);
        require(is_forward, "a skip goes forward, and is counted", told)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::assert_breaks;

    fn skip(from: u64, to: u64) -> Skip {
        Skip { log: None, from, to, decision: Decision { by: "eve".into(), reason: "disk".into(), at_ms: 1 } }
    }

    #[test]
    fn the_newest_skips_are_kept_and_the_offsets_of_all_are_counted() {
        let mut skips = ShardSkips::default();
        for n in 0..SKIPS_KEPT_MAX as u64 + 3 {
            skips.note(skip(10 * n, 10 * n + 2));
        }
        skips.check(ShardId(1)).unwrap();
        assert_eq!((skips.newest.len(), skips.newest[0].from), (SKIPS_KEPT_MAX, 30));
        assert_eq!(skips.offsets, 2 * (SKIPS_KEPT_MAX as u64 + 3));
    }

    #[test]
    fn each_rule_is_broken_once() {
        let too_many = ShardSkips { offsets: 0, newest: vec![skip(1, 1); SKIPS_KEPT_MAX + 1] };
        assert_breaks(too_many.check(ShardId(1)), "a shard keeps its newest skips only");
        for newest in [vec![skip(5, 4)], vec![skip(5, 9)]] {
            let wrong = ShardSkips { offsets: 3, newest };
            assert_breaks(wrong.check(ShardId(1)), "a skip goes forward, and is counted");
        }
    }
}

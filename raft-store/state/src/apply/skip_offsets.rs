//! Makes a shard continue at a later offset, on an operator's decision.
//!
//! The skipped records are never counted: they produce no outcome, no cell and no seen id. So the shard's conservation
//! equation still holds, and the skipped offsets are recorded separately.

use clicktally_proto::command::{Outcome, Rejection, SkipOffsets};
use clicktally_proto::fault::is_broken;

use crate::group_state::GroupState;
use crate::shards::skips::Skip;

impl GroupState {
    pub(super) fn skip_offsets(&mut self, skip: SkipOffsets) -> Result<Outcome, Rejection> {
        let SkipOffsets { shard, to, expected_epoch, expected_offset, decision } = skip;
        if !decision.is_complete() {
            return Err(Rejection::Unsigned);
        }
        let log = self.log_id;
        let entry = self.shards.get_mut(shard).ok_or(Rejection::ForeignShard(shard))?;
        let from = entry.committed_offset;
        if !is_broken("skip-unfenced") {
            if entry.epoch != expected_epoch {
                return Err(Rejection::EpochMoved(entry.epoch));
            }
            if from != expected_offset {
                return Err(Rejection::OffsetMoved(from));
            }
        }
        if to < from {
            return Err(Rejection::OffsetsBackwards);
        }
        entry.begin_anew(to);
        self.shards.note_skip(shard, Skip { log, from, to, decision });
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::checkpoint::Epoch;
    use clicktally_proto::command::{AssignShard, Decision, NodeRecord};
    use clicktally_proto::identity::log_id::LogId;
    use clicktally_proto::identity::shard_key::{GroupId, ShardId};

    use super::*;

    const SHARD: ShardId = ShardId(3);

    /// Node 1 owns the shard under epoch 1, and has committed 100 offsets.
    fn state() -> GroupState {
        let mut state = GroupState::new(GroupId(0));
        let record =
            NodeRecord { node: 1, http_address: "a:1".into(), peer_address: "a:2".into(), can_aggregate: true };
        state.register_node(record).unwrap();
        state.assign_shard(AssignShard { shard: SHARD, owner: Some(1), expected_epoch: Epoch(0) }).unwrap();
        state.identify_log(LogId([1; 16])).unwrap();
        let entry = state.shards.get_mut(SHARD).unwrap();
        (entry.committed_offset, entry.last_range) = (100, Some((40, 100)));
        state
    }

    fn skip(to: u64) -> SkipOffsets {
        let decision = Decision { by: "eve".into(), reason: "a damaged disk".into(), at_ms: 7 };
        SkipOffsets { shard: SHARD, to, expected_epoch: Epoch(1), expected_offset: 100, decision }
    }

    #[test]
    fn of_two_skips_the_first_counts_whichever_it_is() {
        for (first, second) in [(110, 300), (300, 110)] {
            let mut state = state();
            assert_eq!(state.skip_offsets(skip(first)), Ok(Outcome::Done));
            let before = state.clone();
            assert_eq!(state.skip_offsets(skip(second)), Err(Rejection::EpochMoved(Epoch(2))));
            assert_eq!(state.skip_offsets(skip(first)), Err(Rejection::EpochMoved(Epoch(2))), "a repetition");
            assert_eq!(state, before);
            let entry = state.shard(SHARD).unwrap();
            assert_eq!((entry.owner, entry.epoch, entry.committed_offset), (Some(1), Epoch(2), first));
            let skips = state.skips(SHARD).unwrap();
            assert_eq!((skips.offsets, skips.newest.len()), (first - 100, 1));
            let kept = Skip { log: Some(LogId([1; 16])), from: 100, to: first, decision: skip(first).decision };
            assert_eq!(skips.newest[0], kept);
        }
    }

    #[test]
    fn a_skip_never_passes_what_its_operator_did_not_see_and_never_goes_back() {
        let mut state = state();
        let before = state.clone();
        // The shard went on by itself before the request came.
        assert_eq!(
            state.skip_offsets(SkipOffsets { expected_offset: 90, ..skip(300) }),
            Err(Rejection::OffsetMoved(100))
        );
        assert_eq!(state.skip_offsets(skip(99)), Err(Rejection::OffsetsBackwards));
        let foreign = SkipOffsets { shard: ShardId(16), ..skip(300) };
        assert_eq!(state.skip_offsets(foreign), Err(Rejection::ForeignShard(ShardId(16))));
        for (by, reason) in [("", "why"), ("who", " "), ("who", &*"x".repeat(2_000))] {
            let decision = Decision { by: by.into(), reason: reason.into(), at_ms: 7 };
            assert_eq!(state.skip_offsets(SkipOffsets { decision, ..skip(300) }), Err(Rejection::Unsigned));
        }
        assert_eq!(state, before);
    }

    /// So an operator can make a halted owner try again, once the log is repaired.
    #[test]
    fn a_skip_of_nothing_gives_the_shard_a_new_life() {
        let mut state = state();
        assert_eq!(state.skip_offsets(skip(100)), Ok(Outcome::Done));
        let entry = state.shard(SHARD).unwrap();
        assert_eq!((entry.epoch, entry.committed_offset), (Epoch(2), 100));
        assert_eq!(state.skips(SHARD).map(|skips| skips.offsets), Some(0));
    }
}

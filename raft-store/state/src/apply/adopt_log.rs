//! Switches the group to another raw topic, on an operator's decision.
//!
//! All counts stay, and so do the seen ids and the watermarks. So a click of the previous topic that is repeated in the
//! new topic is a duplicate until its minute is final, and late after that.

use clicktally_proto::command::{AdoptLog, Outcome, Rejection};
use clicktally_proto::fault::is_broken;

use crate::adoption::Adoption;
use crate::group_state::GroupState;
use crate::limits::ADOPTIONS_KEPT_MAX;

impl GroupState {
    pub(super) fn adopt_log(&mut self, adoption: AdoptLog) -> Result<Outcome, Rejection> {
        let AdoptLog { log, expected, decision } = adoption;
        if !decision.is_complete() {
            return Err(Rejection::Unsigned);
        }
        let from = self.log_id.ok_or(Rejection::UnnamedLog)?;
        if from == log && !is_broken("adopt-repeats") {
            return Ok(Outcome::AlreadyApplied);
        }
        if from != expected && from != log {
            return Err(Rejection::OtherLog(from));
        }
        self.log_id = Some(log);
        self.shards.begin_log();
        self.regions.begin_log();
        self.forget_prices();
        self.accounts.begin_log();
        if self.adoptions.len() == ADOPTIONS_KEPT_MAX {
            self.adoptions.remove(0);
        }
        self.adoptions.push(Adoption { from, to: log, decision });
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::checkpoint::Epoch;
    use clicktally_proto::command::Decision;
    use clicktally_proto::identity::log_id::LogId;
    use clicktally_proto::identity::shard_key::{GroupId, ShardId};

    use super::*;

    const SHARD: ShardId = ShardId(3);

    fn adopt(expected: u8, log: u8) -> AdoptLog {
        let decision = Decision { by: "eve".into(), reason: "the disks are lost".into(), at_ms: 7 };
        AdoptLog { log: LogId([log; 16]), expected: LogId([expected; 16]), decision }
    }

    /// The group has counted 100 offsets of a shard in topic 1.
    fn state() -> GroupState {
        let mut state = GroupState::new(GroupId(0));
        state.identify_log(LogId([1; 16])).unwrap();
        let entry = state.shards.get_mut(SHARD).unwrap();
        (entry.committed_offset, entry.last_range, entry.watermark_ms) = (100, Some((40, 100)), 5_000);
        state
    }

    #[test]
    fn every_shard_begins_in_the_new_topic_and_what_is_counted_stays() {
        let mut state = state();
        assert_eq!(state.adopt_log(adopt(1, 2)), Ok(Outcome::Done));
        assert_eq!(state.log_id(), Some(LogId([2; 16])));
        for entry in state.shards().values() {
            assert_eq!((entry.committed_offset, entry.last_range, entry.epoch), (0, None, Epoch(1)));
        }
        assert_eq!(state.shard(SHARD).map(|entry| entry.watermark_ms), Some(5_000));
        let kept = Adoption { from: LogId([1; 16]), to: LogId([2; 16]), decision: adopt(1, 2).decision };
        assert_eq!(state.adoptions(), [kept]);
        state.check().unwrap();
    }

    #[test]
    fn a_repetition_changes_nothing_and_of_two_topics_the_first_stays() {
        for (first, second) in [(2, 3), (3, 2)] {
            let mut state = state();
            assert_eq!(state.adopt_log(adopt(1, first)), Ok(Outcome::Done));
            state.shards.get_mut(SHARD).unwrap().committed_offset = 9;
            let before = state.clone();
            assert_eq!(state.adopt_log(adopt(1, first)), Ok(Outcome::AlreadyApplied));
            assert_eq!(state.adopt_log(adopt(1, second)), Err(Rejection::OtherLog(LogId([first; 16]))));
            assert_eq!(state, before);
        }
    }

    #[test]
    fn a_group_without_a_log_and_a_decision_without_a_reason_are_refused() {
        let mut state = GroupState::new(GroupId(0));
        assert_eq!(state.adopt_log(adopt(1, 2)), Err(Rejection::UnnamedLog));
        let decision = Decision { reason: String::new(), ..adopt(1, 2).decision };
        assert_eq!(state.adopt_log(AdoptLog { decision, ..adopt(1, 2) }), Err(Rejection::Unsigned));
    }

    #[test]
    fn the_newest_adoptions_are_kept() {
        let mut state = state();
        let last = u8::try_from(ADOPTIONS_KEPT_MAX).unwrap() + 3;
        for log in 1..last {
            assert_eq!(state.adopt_log(adopt(log, log + 1)), Ok(Outcome::Done));
        }
        assert_eq!(state.adoptions().len(), ADOPTIONS_KEPT_MAX);
        assert_eq!(state.adoptions().last().map(|adoption| adoption.to), Some(LogId([last; 16])));
    }
}

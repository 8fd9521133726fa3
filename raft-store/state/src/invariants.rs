//! What holds in every state that apply can reach, whatever the commands were.
//!
//! [`GroupState::check`] compares a whole state with the rules of its parts, and with those that relate parts to each
//! other. Tests and the simulation call it after every apply. So a mistake in apply is found at the entry that made
//! it, not when its effect is seen. It takes as long as there are windows, runs and blocks of seen ids.
//!
//! Production checks the same rules in steps that take microseconds each: see [`Audit`].

use clicktally_proto::identity::ids::CampaignId;

use crate::check::require;
use crate::group_state::GroupState;

pub use crate::check::BrokenInvariant;

impl GroupState {
    /// # Errors
    /// The first rule that the state breaks.
    pub fn check(&self) -> Result<(), BrokenInvariant> {
        self.check_small_parts()?;
        self.check_windows()?;
        self.seen.check()?;
        self.id_texts.check()?;
        self.ads.check()?;
        self.escrow.check()?;
        self.credits.check()?;
        self.billed_late.check(|campaign| self.catalogue.get(campaign).is_some())?;
        self.level_9.check(|campaign| self.catalogue.get(campaign).is_some())?;
        self.accounts.check(self.campaigns().keys().copied())?;
        self.marks.check()?;
        self.catalogue.check()
    }

    fn check_small_parts(&self) -> Result<(), BrokenInvariant> {
        self.roster.check()?;
        self.regions.check(|node| self.roster.contains(node))?;
        self.shards.check(self.group)?;
        for (shard, entry) in self.shards() {
            let told = || format!("shard {}: {entry:?}", shard.0);
            let is_known = |node: &u64| self.roster.contains(*node);
            require(entry.owner.iter().all(is_known), "the owner of a shard is registered", told)?;
            require(entry.heir.iter().all(is_known), "the heir of a shard is registered", told)?;
        }
        let is_own = self.seen.shards().all(|shard| self.shard(shard).is_some());
        require(is_own, "seen ids are of the group's own shards", || format!("group {}", self.group.0))?;
        self.catalogue.check_replaced()?;
        self.publication.check()
    }

    fn check_windows(&self) -> Result<(), BrokenInvariant> {
        self.windows.check(self.event_time(), self.watermark_ms(), self.newest_revision())
    }
}

/// Number of campaigns that one audit step checks.
const CAMPAIGNS_PER_STEP: usize = 256;

/// A check of the whole state in small steps, one at every [`Audit::ENTRIES_PER_STEP`]th entry.
///
/// Every step checks the small parts and the windows, whose number the rules bound. It checks the seen ids of one
/// shard and some campaigns, and the next step continues after them.
#[derive(Debug, Default)]
pub struct Audit {
    last_campaign: CampaignId,
}

impl Audit {
    pub const ENTRIES_PER_STEP: u64 = 16;

    /// Whether the entry at `index` is followed by a step.
    pub fn is_due(index: u64) -> bool {
        index.is_multiple_of(Audit::ENTRIES_PER_STEP)
    }

    /// Runs one audit step. `index` is the last applied entry's index, and selects the shard whose ids are checked.
    ///
    /// # Errors
    /// A rule that the state breaks. The audit can go on: the next step checks the next part.
    pub fn step(&mut self, index: u64, state: &GroupState) -> Result<(), BrokenInvariant> {
        state.check_small_parts()?;
        state.check_windows()?;
        let shards = state.shards();
        let position = usize::try_from(index / Audit::ENTRIES_PER_STEP).unwrap_or(0) % shards.len().max(1);
        if let Some(shard) = shards.keys().nth(position) {
            state.seen.check_shard(*shard)?;
        }
        // Reset the cursor first, so that a broken invariant does not pin the audit to one campaign.
        let after = std::mem::take(&mut self.last_campaign);
        self.last_campaign = state.catalogue.check_some(after, CAMPAIGNS_PER_STEP)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use clicktally_proto::checkpoint::Epoch;
    use clicktally_proto::codec;
    use clicktally_proto::command::{AssignShard, COMMAND_LEVEL, Command, NodeRecord, Outcome};
    use clicktally_proto::event_time::Minute;
    use clicktally_proto::identity::ids::ClickId;
    use clicktally_proto::identity::seen_ids::SeenBlock;
    use clicktally_proto::identity::shard_key::{GroupId, Place, ShardId};

    use super::*;
    use crate::check::assert_breaks;

    const SHARD: ShardId = ShardId(3);

    fn state() -> GroupState {
        let mut state = GroupState::new(GroupId(0));
        let record =
            NodeRecord { node: 1, http_address: "a:1".into(), peer_address: "a:2".into(), can_aggregate: true };
        let assignment = AssignShard { shard: SHARD, owner: Some(1), expected_epoch: Epoch(0) };
        for (index, command) in (1..).zip([Command::RegisterNode(record), Command::AssignShard(assignment)]) {
            let outcome = state.apply(index, &codec::encode(&command).unwrap(), COMMAND_LEVEL).unwrap();
            assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
        }
        state.check().unwrap();
        state
    }

    fn block(minute: u32) -> Arc<SeenBlock> {
        Arc::new(SeenBlock::pack(Minute(minute), &mut [Place::of(ClickId(7))]))
    }

    fn assert_broken(rule: &str, break_it: impl FnOnce(&mut GroupState)) {
        let mut state = state();
        break_it(&mut state);
        assert_breaks(state.check(), rule);
        assert_breaks(Audit::default().step(0, &state), rule);
    }

    #[test]
    fn each_rule_between_parts_is_broken_once_and_an_audit_finds_it_in_one_step() {
        assert_broken("the owner of a shard is registered", |state| assert!(state.roster.remove(1)));
        assert_broken("the heir of a shard is registered", |state| state.shards.get_mut(SHARD).unwrap().heir = Some(9));
        assert_broken("seen ids are of the group's own shards", |state| state.seen.add(ShardId(9_999), block(5)));
    }

    #[test]
    fn an_audit_is_due_after_so_many_entries_and_reaches_the_seen_ids_of_every_shard() {
        let mut state = state();
        let shards = state.shards().len() as u64;
        let steps: Vec<u64> = (1..=shards * Audit::ENTRIES_PER_STEP).filter(|index| Audit::is_due(*index)).collect();
        assert_eq!(steps.len() as u64, shards);
        let mut audit = Audit::default();
        steps.iter().for_each(|index| audit.step(*index, &state).unwrap());
        state.seen.misplace(SHARD, block(5));
        let found = steps.iter().filter(|index| audit.step(**index, &state).is_err()).count();
        assert_eq!(found, 1, "one step looks at this shard");
    }
}

//! Stage two: the one writer of [`GroupState`], one file per command.
//!
//! Promises: deterministic, without clock, randomness, floats, hash order or I/O. Bad input is a committed rejection
//! that changes nothing, never a panic, because a poisonous entry would stop every replica at each restart. Only a
//! command of a newer build stops a replica: other replicas apply it, and rejecting it here would make states differ.

mod accounts;
mod adopt_log;
mod announce_level;
mod assign_shard;
mod checkpoint;
mod configure;
mod finalise_window;
mod found_cluster;
mod hand_over;
mod identify_log;
mod judge_clicks;
mod keep_texts;
mod lease_worker;
mod leases;
mod level_9;
mod plan_move;
mod priced_runs;
mod publish_blocks;
mod regions;
mod register_node;
mod remove_node;
mod rewind_time;
mod set_ads;
mod set_campaign;
mod set_campaign_state;
mod set_draining;
mod sink_progress;
mod skip_offsets;
mod stops;
mod terms_exported;

use clicktally_proto::codec::{self, CodecError};
use clicktally_proto::command::{Command, Outcome, Rejection};
use clicktally_proto::fault::is_broken;
use thiserror::Error;

use crate::group_state::GroupState;

/// A command of a newer build. The replica has applied everything before it, and must stop here.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("entry {index} is of a newer build ({what}; this one applies commands up to level {level}): upgrade this node")]
pub struct NewerCommand {
    pub index: u64,
    pub level: u16,
    pub what: String,
}

/// Why a build does not carry out a command.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Unreadable {
    #[error("it is of a newer build: {0}")]
    Newer(String),
    #[error("{0}")]
    Damaged(String),
}

/// Decodes a command as a build of this command level does.
pub fn read_command(command: &[u8], level: u16) -> Result<Command, Unreadable> {
    match codec::decode::<Command>(command) {
        Ok(command) if command.level() <= level => Ok(command),
        Ok(command) => Err(Unreadable::Newer(format!("a command of level {}", command.level()))),
        // The checksum is valid, so this is not corruption: a newer build can decode it.
        Err(error @ (CodecError::Version(_) | CodecError::Payload(_))) => Err(Unreadable::Newer(error.to_string())),
        Err(error) => Err(Unreadable::Damaged(error.to_string())),
    }
}

impl GroupState {
    /// Applies the entry at log index `index` with a build of this command `level`. `command` is opaque to Raft: it is
    /// encoded once, by its proposer.
    pub fn apply(&mut self, index: u64, command: &[u8], level: u16) -> Result<Outcome, NewerCommand> {
        match read_command(command, level) {
            Ok(command) => Ok(self.apply_command(index, command)),
            Err(Unreadable::Newer(_)) if is_broken("newer-rejected") => {
                Ok(Outcome::Rejected(Rejection::Undecodable("a command of a newer build".to_owned())))
            }
            Err(Unreadable::Newer(what)) => Err(NewerCommand { index, level, what }),
            Err(Unreadable::Damaged(error)) => Ok(Outcome::Rejected(Rejection::Undecodable(error))),
        }
    }

    fn apply_command(&mut self, index: u64, command: Command) -> Outcome {
        let outcome = match command {
            Command::Configure(settings) => self.configure(settings),
            Command::RegisterNode(record) => self.register_node(record),
            Command::RemoveNode(node) => self.remove_node(node),
            Command::AssignShard(assignment) => self.assign_shard(assignment),
            Command::LoneCheckpoint(one) => self.apply_lone_checkpoint(index, *one),
            Command::Checkpoints(checkpoints) => Ok(self.apply_checkpoints(index, checkpoints)),
            Command::ExpectRegions { node, secondaries } => self.expect_regions(node, secondaries),
            Command::SetCampaign(terms) => self.set_campaign(index, terms),
            Command::SetDelivery(agreed) => self.edit(index, agreed.terms, Some(agreed.delivery)),
            Command::SinkProgress { published_revision } => self.sink_progress(published_revision),
            Command::LeaseWorker { node, incarnation } => self.lease_worker(node, incarnation),
            Command::PlanMove(plan) => self.plan_move(plan),
            Command::SetDraining { node, is_draining } => self.set_draining(node, is_draining),
            Command::AnnounceLevel { node, level } => self.announce_level(node, level),
            Command::TermsExported { through_revision } => self.terms_exported(index, through_revision),
            Command::IdentifyLog { log } => self.identify_log(log),
            Command::SkipOffsets(skip) => self.skip_offsets(skip),
            Command::AdoptLog(adoption) => self.adopt_log(adoption),
            Command::FoundCluster { cluster } => self.found_cluster(cluster),
            Command::KeepTexts(texts) => self.keep_texts(&texts),
            Command::SetAds { ads, handovers, moves } => self.set_ads(index, &ads, &handovers, &moves),
            Command::FollowFlights => Ok(self.follow_flights()),
            Command::SetImported { expected_revision, spends } => self.set_imported(index, expected_revision, spends),
            Command::RewindTime { now_ms } => Ok(self.rewind_time(now_ms)),
            Command::PlanTerms(terms) => self.plan_agreed(terms, None, None),
            Command::PlanDelivery(agreed) => self.plan_agreed(agreed.terms, Some(agreed.delivery), None),
            Command::CancelTerms(plan) => Ok(self.cancel_terms(plan)),
            Command::EnactTerms(plan) => self.enact_terms(index, plan),
            Command::DrawLease(draw) => self.draw_lease(index, draw),
            Command::DrawLeaseOnce(draw) => self.draw_lease_once(index, draw),
            Command::SettleLease(settlement) => self.settle_lease(index, settlement),
            Command::JudgeClicks { judged, prices, judged_max } => {
                self.judge_clicks(index, judged, (&prices, &[]), judged_max)
            }
            Command::JudgeCells { judged, cells, judged_max } => {
                self.judge_clicks(index, judged, (&[], &cells), Some(judged_max))
            }
            Command::HandOver(hand_over) => self.hand_over(index, *hand_over),
            Command::SetCampaignState { campaign_id, state, author: None } => {
                self.set_campaign_state(index, campaign_id, state, self.complete_to_ms())
            }
            Command::SetCampaignState { campaign_id, state, author: Some(author) } => {
                self.set_campaign_state_by(index, campaign_id, state, author)
            }
            Command::SetBilled { expected_revision, amounts, credits } => {
                self.set_billed_late(index, expected_revision, &amounts, &credits)
            }
            Command::PublishBlocks { is_on } => Ok(self.publish_blocks(is_on)),
            Command::KeepAccounts { at_ms, free_after_stop_ms } => {
                Ok(self.keep_accounts(index, at_ms, free_after_stop_ms))
            }
            Command::EnactStop(due) => self.enact_stop(index, due),
            Command::SetFinalBills { expected_revision, open_day, bills, at_ms } => {
                self.set_final_bills(index, expected_revision, open_day, &bills, at_ms)
            }
            Command::PlanFields { terms, delivery, fields } => {
                self.plan_agreed(*terms, delivery.map(|delivery| *delivery), Some(fields))
            }
            Command::RestoreTerms { terms, delivery, is_stopped } => {
                self.restore_terms(index, *terms, delivery.map(|delivery| *delivery), is_stopped)
            }
            Command::RestoreState { campaign_id, state, author } => self.restore_state(campaign_id, state, author),
        };
        // Check the invariants only in this crate's tests, because the check takes far longer than the apply.
        #[cfg(test)]
        self.check().unwrap_or_else(|broken| panic!("entry {index} broke the state: {broken}"));
        outcome.unwrap_or_else(Outcome::Rejected)
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::command::{COMMAND_LEVEL, COMMAND_LEVEL_MIN, PlanMove};
    use clicktally_proto::identity::shard_key::{GroupId, ShardId};

    use super::*;

    #[test]
    fn garbage_is_a_committed_rejection_and_changes_nothing() {
        let mut state = GroupState::new(GroupId(0));
        let before = state.clone();
        for garbage in [&b""[..], b"\x01", b"\xff\xff\xff\xff\xff\xff", &[1, 0, 0, 0, 0, 7, 7]] {
            let outcome = state.apply(1, garbage, COMMAND_LEVEL);
            assert!(matches!(outcome, Ok(Outcome::Rejected(Rejection::Undecodable(_)))), "{outcome:?}");
        }
        assert_eq!(state, before);
    }

    #[test]
    fn a_command_of_a_newer_build_is_not_answered_at_all() {
        let mut state = GroupState::new(GroupId(0));
        let before = state.clone();
        let plan = PlanMove { shard: ShardId(0), heir: None, expected_epoch: state.shards()[&ShardId(0)].epoch };
        let known = codec::encode(&Command::PlanMove(plan)).unwrap();
        assert!(state.apply(1, &known, COMMAND_LEVEL_MIN - 1).is_err());
        // As a variant behind the last one would stand there.
        assert!(state.apply(1, &codec::encode(&(99_u32, 7_u64)).unwrap(), COMMAND_LEVEL).is_err());
        assert_eq!(state, before);
        assert!(state.apply(1, &known, COMMAND_LEVEL).is_ok());
    }
}

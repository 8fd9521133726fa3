//! The steps of one checkpoint, from the question for the end of the log to the group's answer.

use std::sync::Arc;

use clicktally_proto::click_log::{LogError, OutRecord};
use clicktally_proto::command::{Command, Outcome, Rejection, ShardCheckpoint};
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::log_time::LogMillis;
use clicktally_raft_store::group::ProposeError;
use clicktally_stream::shard::commit_answer::{BACKOFF_MAX, BACKOFF_MIN, CommitAttempts, CommitEnd, NextStep};

use super::event::{Life, Proposer, ShardEvent};
use super::owner::{AttemptId, CheckpointStep, Cutting};
use super::shard_work::Step;
use super::world::World;
use crate::edition::Edition;
use crate::sim_log::Fate;

impl World {
    pub(super) fn begin_checkpoint(&mut self, life: Life, shard: ShardId, attempt: AttemptId) {
        let Some(counting) = self.counting(life, shard, attempt) else { return };
        if counting.is_committing() {
            counting.is_due = true;
            return;
        }
        counting.checkpoint = CheckpointStep::AskingEnd;
        counting.is_due = false;
        if counting.state.is_full() {
            return self.cut(life, shard, attempt);
        }
        let counted_id = counting.log_id;
        let (now_ms, log_ms) = (self.now_ms(), self.log_ms());
        let node = self.nodes.get_mut(&life.node).expect("a living node");
        node.ask_log_time(now_ms, log_ms);
        let (asked_at_ms, is_reachable) = (node.log_reached(now_ms), node.is_log_reachable);
        // The log's answer is of some moment between the question and the answer.
        let unavailable = || LogError::Unavailable("no answer".into());
        let end =
            if is_broken("high-watermark-proves") { self.log.end_offset(shard) } else { self.log.written_end(shard) };
        let end = if is_reachable && counted_id == self.log.id() { end } else { Err(unavailable()) };
        let delay_ms = self.latency_ms();
        let is_stamped_late = is_broken("proof-after-answer");
        let proven_at_ms = asked_at_ms.map(|asked_at| asked_at.0 + if is_stamped_late { delay_ms } else { 0 });
        self.soon(life, shard, attempt, delay_ms, ShardEvent::End { proven_at_ms, end });
    }

    pub(super) fn end_told(
        &mut self,
        life: Life,
        shard: ShardId,
        attempt: AttemptId,
        proven_at_ms: Option<u64>,
        end: Result<u64, LogError>,
    ) {
        let Some(counting) = self.counting(life, shard, attempt) else { return };
        if !matches!(counting.checkpoint, CheckpointStep::AskingEnd) {
            return;
        }
        if let (Ok(end), Some(proven_at_ms)) = (end, proven_at_ms) {
            counting.state.note_end(LogMillis(proven_at_ms), end);
        }
        self.cut(life, shard, attempt);
    }

    fn cut(&mut self, life: Life, shard: ShardId, attempt: AttemptId) {
        let may_be_compact = self.report.edition >= Edition::COMPACT_CELLS;
        let Some(counting) = self.counting(life, shard, attempt) else { return };
        let Some(mut cut) = counting.state.cut() else {
            counting.checkpoint = CheckpointStep::None;
            if counting.is_finishing {
                self.hand_over(life, shard, attempt);
            }
            return;
        };
        // No checkpoint of a story is so large that its shard would choose the compact form.
        if may_be_compact && cut.checkpoint.to % 2 == 1 {
            let windows = cut.checkpoint.cells.unpack_windows().expect("a shard packs each cell once");
            cut.checkpoint.cells = CellBlock::pack_compactly(&windows);
        }
        let texts = Arc::clone(counting.state.texts());
        let (late, late_charges) = self.consensus.state.late_clicks(shard, cut.late);
        let Some(counting) = self.counting(life, shard, attempt) else { return };
        counting.checkpoint = CheckpointStep::Publishing(Box::new(Cutting {
            command: Command::LoneCheckpoint(Box::new(ShardCheckpoint {
                checkpoint: cut.checkpoint,
                charges: cut.charges,
                signed: cut.signed,
                heartbeats: cut.heartbeats,
                late,
                late_charges,
            })),
            out_records: cut.out_records,
            attempts: CommitAttempts::default(),
            tries: 0,
        }));
        let (noted, unsent) = texts.unsent();
        for unsent in unsent {
            let kept = self.consensus.leader.map(|_| self.commit_unannounced(Command::KeepTexts(unsent)));
            if let Some(Outcome::Rejected(Rejection::TextTaken(holder))) = &kept {
                texts.note_holder(holder);
            }
            let is_kept = matches!(kept, Some(Outcome::Done | Outcome::AlreadyApplied));
            if !is_kept {
                return self.rest(life, shard, attempt, "the group does not have its texts yet");
            }
        }
        texts.note_kept(noted);
        if texts.are_disputed(cut.texts) {
            return self.rest(life, shard, attempt, "a text that was counted has the id of another one");
        }
        if self.dies_at(life, Step::Cut) {
            return;
        }
        let delay_ms = self.latency_ms();
        self.soon(life, shard, attempt, delay_ms, ShardEvent::Publish);
    }

    fn fate(&mut self) -> Fate {
        if !self.is_lost() {
            return Fate::Written;
        }
        self.report.fault("write to the log without an answer");
        let fates = [Fate::WrittenUnknown, Fate::HalfWrittenUnknown, Fate::WrittenTwice, Fate::Lost];
        self.network.pick(&fates).copied().unwrap_or(Fate::Written)
    }

    /// Writes to the log as a node does.
    pub(super) fn write_log(&mut self, life: Life, records: &[OutRecord]) -> Result<(), LogError> {
        if !self.nodes[&life.node].is_log_reachable {
            return Err(LogError::Unavailable("the log is out of reach".into()));
        }
        let (now_ms, fate) = (self.log_ms(), self.fate());
        self.log.publish(records, now_ms, fate)
    }

    pub(super) fn publish_out_records(&mut self, life: Life, shard: ShardId, attempt: AttemptId) {
        let Some(counting) = self.counting(life, shard, attempt) else { return };
        let CheckpointStep::Publishing(cutting) = &mut counting.checkpoint else { return };
        let out_records = std::mem::take(&mut cutting.out_records);
        let comes_later = is_broken("late-after-commit");
        if !out_records.is_empty() && !comes_later && self.write_log(life, &out_records).is_err() {
            let delay_ms = u64::try_from(BACKOFF_MAX.as_millis()).unwrap_or(1_000) / 2;
            if let Some(counting) = self.counting(life, shard, attempt)
                && let CheckpointStep::Publishing(cutting) = &mut counting.checkpoint
            {
                cutting.out_records = out_records;
            }
            return self.soon(life, shard, attempt, delay_ms, ShardEvent::Publish);
        }
        if self.dies_at(life, Step::Publish) {
            return;
        }
        let Some(counting) = self.counting(life, shard, attempt) else { return };
        if let CheckpointStep::Publishing(mut cutting) =
            std::mem::replace(&mut counting.checkpoint, CheckpointStep::None)
        {
            if comes_later {
                cutting.out_records = out_records;
            }
            counting.checkpoint = CheckpointStep::Proposing(cutting);
        }
        self.propose_checkpoint(life, shard, attempt);
    }

    pub(super) fn propose_checkpoint(&mut self, life: Life, shard: ShardId, attempt: AttemptId) {
        let Some(counting) = self.counting(life, shard, attempt) else { return };
        let CheckpointStep::Proposing(cutting) = &counting.checkpoint else { return };
        let command = cutting.command.clone();
        if is_broken("cut-uncommitted") {
            counting.checkpoint = CheckpointStep::None;
        }
        self.propose(life, Proposer::Checkpoint(shard, attempt), command);
        self.dies_at(life, Step::Propose);
    }

    pub(super) fn checkpoint_answered(
        &mut self,
        life: Life,
        shard: ShardId,
        attempt: AttemptId,
        answer: Result<Outcome, ProposeError>,
    ) {
        let is_answer_lost = answer.is_ok() && self.is_lost();
        let Some(counting) = self.counting(life, shard, attempt) else { return };
        let CheckpointStep::Proposing(cutting) = &mut counting.checkpoint else {
            if is_broken("cut-uncommitted") && matches!(answer, Ok(Outcome::OffsetGap { .. })) {
                self.rest(life, shard, attempt, "a gap");
            }
            return;
        };
        let next = cutting.attempts.judge(answer, is_answer_lost);
        cutting.tries += 1;
        let backoff = BACKOFF_MIN * 2_u32.saturating_pow(cutting.tries.min(8));
        let backoff_ms = u64::try_from(backoff.min(BACKOFF_MAX).as_millis()).unwrap_or(1_000);
        match next {
            NextStep::End(CommitEnd::Committed) => self.checkpoint_committed(life, shard, attempt),
            NextStep::End(CommitEnd::Fenced) => self.fence(life, shard, attempt),
            NextStep::End(CommitEnd::Restart(reason)) => self.rest(life, shard, attempt, &reason),
            NextStep::End(CommitEnd::TextTaken(_) | CommitEnd::TooLarge) => unreachable!("no answer means this"),
            NextStep::End(CommitEnd::Halted(reason)) => self.halt(life, shard, attempt, &reason),
            NextStep::Again => self.soon(life, shard, attempt, 1, ShardEvent::Propose),
            NextStep::AgainLater(_) | NextStep::AwaitRoom(_) => {
                self.soon(life, shard, attempt, backoff_ms, ShardEvent::Propose);
            }
        }
    }

    fn checkpoint_committed(&mut self, life: Life, shard: ShardId, attempt: AttemptId) {
        if self.dies_at(life, Step::Ack) {
            return;
        }
        let Some(counting) = self.counting(life, shard, attempt) else { return };
        let done = std::mem::replace(&mut counting.checkpoint, CheckpointStep::None);
        counting.awaits_first = false;
        let (is_due, is_finishing) = (counting.is_due, counting.is_finishing);
        if let CheckpointStep::Proposing(cutting) = done
            && !cutting.out_records.is_empty()
        {
            // Only a mutant that breaks the order has records left here.
            let _ = self.write_log(life, &cutting.out_records);
        }
        if is_due {
            self.begin_checkpoint(life, shard, attempt);
        } else if is_finishing {
            self.hand_over(life, shard, attempt);
        } else {
            self.drain(life, shard, attempt);
        }
    }
}

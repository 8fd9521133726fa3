//! Commits one cut: publishes its out-records first, then proposes the checkpoint until there is an answer.

use std::sync::Arc;

use clicktally_proto::click_log::ClickLog;
use clicktally_proto::command::{Command, Outcome, ShardCheckpoint};
use clicktally_proto::fault;
use clicktally_proto::next_move::NextMove;
use clicktally_raft_store::group::Group;
use clicktally_runtime::retry::Backoff;

use super::commit_answer::{BACKOFF_MAX, BACKOFF_MIN, CommitAttempts, CommitEnd, NextStep, TextsStep};
use super::group_memory::GroupMemory;
use super::metrics::{Committed, METRICS};
use super::shard_state::Cut;

/// Commits a cut, and retries for as long as the outcome is unknown. Dropping the future abandons the attempt. The
/// offsets of the next proposal then show whether this one was applied.
///
/// `is_moving` marks the first or the last checkpoint of an owner. It is proposed alone, because no other shard cuts at
/// that moment.
pub(super) async fn commit(
    group: Arc<Group>,
    log: Arc<dyn ClickLog>,
    memory: Arc<GroupMemory>,
    cut: Cut,
    is_moving: bool,
) -> (CommitEnd, Committed) {
    let Cut { checkpoint, records, partials, oldest_arrival_ms, out_records, texts, charges, signed, heartbeats, late } =
        cut;
    let shard_id = checkpoint.shard;
    let shard = shard_id.0;
    let committed = Committed {
        outcomes: checkpoint.outcomes,
        partials,
        cell_bytes: checkpoint.cells.packed_bytes(),
        seen_bytes: checkpoint.seen_bytes(),
        oldest_arrival_ms,
    };
    let mut backoff = Backoff::growing(BACKOFF_MIN, BACKOFF_MAX);
    // 1. Publish the records that the checkpoint reports as sent elsewhere, so that they are durable before it is. A
    //    crash in between repeats them.
    while !out_records.is_empty() {
        match log.publish(out_records.clone()).await {
            Ok(()) => break,
            Err(error) if error.next_move() == NextMove::Retry => {
                METRICS.checkpoint_failures.inc();
                tracing::warn!(shard, %error, "cannot send late or quarantined clicks yet");
                backoff.wait().await;
            }
            Err(error) => return (CommitEnd::Halted(error.to_string()), committed),
        }
    }
    drop(out_records);
    // 2. Commit the string ids that the checkpoint's counts refer to.
    if !memory.texts.are_kept(texts) {
        let _sending = memory.sending_texts.lock().await;
        if let Some(end) = keep_texts(&group, &memory, shard, &mut backoff).await {
            return (end, committed);
        }
    }
    if memory.texts.are_disputed(texts) {
        return (CommitEnd::Restart("a counted string id has the same 64-bit id as another".to_owned()), committed);
    }
    fault::point("checkpoint.before_propose");
    // 3. Propose offsets and counts in one entry.
    let (late, late_charges) = group.read(|state| state.late_clicks(shard_id, late));
    let own = Arc::new(ShardCheckpoint { checkpoint, charges, signed, heartbeats, late, late_charges });
    let mut attempts = CommitAttempts::default();
    let mut is_waiting_for_room = false;
    loop {
        let answer = group.propose_checkpoint(Arc::clone(&own), !is_moving).await;
        let is_applied = matches!(answer, Ok(Outcome::Done | Outcome::AlreadyApplied));
        match attempts.judge(answer, is_applied && fault::loses("checkpoint.ack")) {
            NextStep::End(end) => return (end, committed),
            NextStep::Again => {}
            NextStep::AgainLater(reason) => {
                METRICS.checkpoint_failures.inc();
                tracing::debug!(shard, reason, "checkpoint undecided");
                backoff.wait().await;
            }
            NextStep::AwaitRoom(_) if records > 1 && group.read(|state| state.waits_for_itself(shard_id)) => {
                return (CommitEnd::TooLarge, committed);
            }
            NextStep::AwaitRoom(rejection) => {
                METRICS.checkpoint_failures.inc();
                if !is_waiting_for_room {
                    is_waiting_for_room = true;
                    tracing::warn!(shard, %rejection, "the shard waits until windows become final and leave");
                }
                backoff.wait().await;
            }
        }
    }
}

/// Commits the string ids that this node's shards have registered. Returns `Some` only if the checkpoint must not be
/// proposed.
async fn keep_texts(group: &Group, memory: &GroupMemory, shard: u16, backoff: &mut Backoff) -> Option<CommitEnd> {
    let (noted, unsent) = memory.texts.unsent();
    for command in unsent.into_iter().map(Command::KeepTexts) {
        loop {
            match TextsStep::after(group.propose(&command).await) {
                TextsStep::GoOn(None) => break,
                TextsStep::GoOn(Some(rejection)) => {
                    tracing::debug!(shard, %rejection, "answers show some ids as digits");
                    break;
                }
                TextsStep::AgainLater(reason) => {
                    METRICS.checkpoint_failures.inc();
                    tracing::debug!(shard, reason, "string ids are not committed yet");
                    backoff.wait().await;
                }
                TextsStep::End(end) => {
                    if let CommitEnd::TextTaken(holder) = &end {
                        memory.texts.note_holder(holder);
                    }
                    return Some(end);
                }
            }
        }
    }
    memory.texts.note_kept(noted);
    None
}

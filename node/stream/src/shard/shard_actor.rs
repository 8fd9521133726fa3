//! The actor of one owned shard: it drains its partition, folds the clicks, and commits one checkpoint at a time.
//!
//! While a checkpoint is in flight, the actor folds into the next delta, up to the limits of [`ShardState::is_full`].
//! At the limit it stops draining: the reader's queue fills and the fetcher stops. Back-pressure therefore needs no
//! queue of its own.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use clicktally_proto::click_log::{ClickLog, LogError, ShardReader};
use clicktally_proto::clock::Clock;
use clicktally_proto::fault::{self, is_broken};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::log_time::LogMillis;
use clicktally_proto::next_move::NextMove;
use clicktally_raft_store::group::Group;
use tokio::sync::oneshot;

use super::commit::commit;
use super::commit_answer::CommitEnd;
use super::group_memory::GroupMemory;
use super::meters::ShardMeters;
use super::metrics::{Committed, METRICS, MoveCause};
use super::shard_state::ShardState;
use super::wake_ups::{BUSY_PAUSE, drain_pause, until_checkpoint, until_drain};
use crate::log_clock::LogClock;

/// Records requested from the reader at a time. After a start it is one at a time, because the first checkpoint must be
/// small. After `CLICKS_PER_TURN_MAX` clicks, the other shards of the thread get their turn.
const RECORDS_PER_DRAIN: usize = 128;
const CLICKS_PER_TURN_MAX: u64 = 20_000;

/// How a shard moved here from another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Arrival {
    pub(super) cause: MoveCause,
    /// When this node's replica saw the previous owner's last commit, in monotonic time.
    pub(super) committed_at: Duration,
}

/// Why this node stopped counting a shard.
#[derive(Debug)]
pub(super) enum ShardEnd {
    Stopped,
    /// A planned end: everything read is committed, or the shard never began.
    Finished,
    Fenced,
    /// The shard must start again from replicated state.
    Restart(String),
    /// The shard must restart, because it counted a string id whose 64-bit id belongs to this string.
    TextTaken(TextId),
    /// The shard must restart, and its first checkpoint must hold fewer than `clicks` clicks to fit the memory budget.
    TooLarge {
        clicks: u64,
    },
    /// The shard needs an operator.
    Halted(String),
}

pub(super) struct ShardParts {
    pub(super) state: ShardState,
    pub(super) reader: Box<dyn ShardReader>,
    pub(super) group: Arc<Group>,
    pub(super) log: Arc<dyn ClickLog>,
    pub(super) memory: Arc<GroupMemory>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) log_clock: Arc<LogClock>,
    pub(super) meters: Arc<ShardMeters>,
    pub(super) arrival: Option<Arrival>,
    pub(super) checkpoint_interval: Duration,
}

pub(super) struct ShardActor {
    parts: ShardParts,
    /// A checkpoint is between its cut and its outcome.
    is_committing: bool,
    /// The interval elapsed while another checkpoint was in flight.
    is_due: bool,
    /// This owner has not committed a checkpoint yet. The first one must not wait for the interval: until it commits,
    /// readers see no progress in the shard.
    awaits_first: bool,
    /// The actor stops reading, and ends with the next commit.
    is_finishing: bool,
    /// Another turn of draining is already queued.
    has_turn: bool,
    /// Clicks read since the last pause between drains began.
    drained_clicks: u64,
    /// The next drain, and the pause before it.
    next_drain: (SpawnHandle, Duration),
    ended: Option<oneshot::Sender<ShardEnd>>,
}

/// Gives another turn to a shard that has more to read.
#[derive(Message)]
#[rtype(result = "()")]
struct Turn;

/// Stops reading, commits what is read, and ends.
#[derive(Message)]
#[rtype(result = "()")]
pub(super) struct Finish;

#[derive(Message)]
#[rtype(result = "()")]
pub(super) struct Stop;

impl ShardActor {
    /// The receiver gets exactly one end. If the sender is dropped without one, the actor panicked.
    pub(super) fn new(parts: ShardParts) -> (ShardActor, oneshot::Receiver<ShardEnd>) {
        let (sender, receiver) = oneshot::channel();
        let actor = ShardActor {
            parts,
            is_committing: false,
            is_due: false,
            awaits_first: true,
            is_finishing: false,
            has_turn: false,
            drained_clicks: 0,
            next_drain: (SpawnHandle::default(), BUSY_PAUSE),
            ended: Some(sender),
        };
        (actor, receiver)
    }

    fn plan_drain(&mut self, ctx: &mut Context<ShardActor>) {
        let clicks = std::mem::take(&mut self.drained_clicks);
        let pause = if self.awaits_first { BUSY_PAUSE } else { drain_pause(self.next_drain.1, clicks) };
        let planned = ctx.run_later(until_drain(pause, self.parts.clock.now_ms()), |actor, ctx| {
            actor.drain(ctx);
            actor.plan_drain(ctx);
        });
        self.next_drain = (planned, pause);
    }

    fn plan_checkpoint(pause: Duration, ctx: &mut Context<ShardActor>) {
        ctx.run_later(pause, |actor, ctx| {
            let ShardParts { group, clock, checkpoint_interval, .. } = &actor.parts;
            ShardActor::plan_checkpoint(until_checkpoint(group.id(), *checkpoint_interval, clock.now_ms()), ctx);
            actor.checkpoint(ctx);
        });
    }

    fn drain(&mut self, ctx: &mut Context<ShardActor>) {
        if self.is_finishing {
            return;
        }
        let ShardParts { state, reader, .. } = &mut self.parts;
        if fault::holds("shard.drain", state.shard().0) {
            return;
        }
        let read_before = state.outcomes().read;
        let has_more = loop {
            if state.is_full() {
                break false;
            }
            if state.outcomes().read - read_before >= CLICKS_PER_TURN_MAX {
                break true;
            }
            let records_max = if state.is_first_cut() { 1 } else { RECORDS_PER_DRAIN };
            let drained = reader.drain(records_max, &mut |record| {
                fault::point("shard.after_poll");
                state.take(record);
            });
            if drained.is_ok() {
                state.pass_to(reader.position());
            }
            match drained {
                Ok(0) => break false,
                Ok(records) if records == records_max => {}
                Ok(_) => {
                    fault::point("shard.after_fold");
                    break false;
                }
                // This reader is unusable. The next one begins at the committed offset, so that no record is skipped.
                Err(error) => {
                    // The records before the damage are intact. Commit them first, so that an operator who skips the
                    // damage loses nothing else. Then the reader fails again.
                    if matches!(error, LogError::Damaged { .. }) {
                        if self.is_committing {
                            return;
                        }
                        if state.has_uncut() {
                            return self.checkpoint(ctx);
                        }
                    }
                    let end = match error.next_move() {
                        NextMove::Retry => ShardEnd::Restart(format!("cannot read the log: {error}")),
                        NextMove::Reject | NextMove::Halt => ShardEnd::Halted(error.to_string()),
                    };
                    return self.end(end, ctx);
                }
            }
        };
        self.drained_clicks += self.parts.state.outcomes().read - read_before;
        let has_first = self.awaits_first && self.parts.state.outcomes().read > 0 && !self.is_committing;
        if has_first || self.parts.state.is_full() {
            self.checkpoint(ctx);
        }
        if has_more && !self.has_turn {
            self.has_turn = true;
            ctx.notify(Turn);
        }
    }

    /// Asks Kafka for the partition's end offset, so that the checkpoint can report how complete it is; then cuts and
    /// commits.
    fn checkpoint(&mut self, ctx: &mut Context<ShardActor>) {
        if self.is_committing {
            self.is_due = true;
            return;
        }
        self.is_committing = true;
        self.is_due = false;
        if self.parts.state.is_full() {
            return self.propose(ctx);
        }
        // Read the time before requesting the end offset, because the answer does not cover later arrivals.
        let asked_at_ms = self.parts.log_clock.reached();
        let (log, shard) = (Arc::clone(&self.parts.log), self.parts.state.shard());
        let question = async move {
            if is_broken("high-watermark-proves") { log.end_offset(shard).await } else { log.written_end(shard).await }
        };
        ctx.spawn(question.into_actor(self).map(move |end, actor, ctx| {
            let is_stamped_late = is_broken("proof-after-answer");
            let proven_at_ms = if is_stamped_late { actor.parts.log_clock.reached() } else { asked_at_ms };
            actor.drain(ctx);
            if actor.ended.is_none() {
                return;
            }
            // This drain replaces the planned one, so an idle shard wakes only for its checkpoints.
            ctx.cancel_future(actor.next_drain.0);
            actor.plan_drain(ctx);
            actor.note_end(proven_at_ms, end);
            actor.propose(ctx);
        }));
    }

    /// Records the partition's end offset. `asked_at_ms` is Kafka's time before the request, if this node knows it.
    fn note_end(&mut self, asked_at_ms: Option<LogMillis>, end: Result<u64, LogError>) {
        let state = &mut self.parts.state;
        let shard = state.shard();
        match end {
            Ok(end) => {
                let lag_records = end.saturating_sub(state.position());
                METRICS.lag(shard, lag_records);
                self.parts.meters.lag(shard, lag_records);
                // Without Kafka's time, the end offset proves no completeness.
                if let Some(asked_at_ms) = asked_at_ms {
                    state.note_end(asked_at_ms, end);
                }
            }
            // Without a proof the watermark does not move.
            Err(error) => tracing::warn!(shard = shard.0, %error, "cannot read the partition's end offset"),
        }
    }

    fn propose(&mut self, ctx: &mut Context<ShardActor>) {
        let Some(cut) = self.parts.state.cut() else {
            self.is_committing = false;
            if self.is_finishing {
                self.end(ShardEnd::Finished, ctx);
            }
            return;
        };
        let records = cut.checkpoint.to - cut.checkpoint.from;
        let (cut_at, cells) = (self.parts.clock.monotonic(), cut.checkpoint.cells.clone());
        let ShardParts { group, log, memory, .. } = &self.parts;
        let commit =
            commit(Arc::clone(group), Arc::clone(log), Arc::clone(memory), cut, self.awaits_first || self.is_finishing);
        ctx.spawn(commit.into_actor(self).map(move |(end, committed), actor, ctx| {
            if end == CommitEnd::Committed {
                actor.parts.meters.keep_cells(actor.parts.state.shard(), cells, actor.parts.clock.monotonic());
            }
            actor.settle(cut_at, records, end, committed, ctx);
        }));
    }

    fn settle(
        &mut self,
        cut_at: Duration,
        records: u64,
        end: CommitEnd,
        committed: Committed,
        ctx: &mut Context<ShardActor>,
    ) {
        match end {
            CommitEnd::Committed => {
                fault::point("checkpoint.after_commit");
                let ShardParts { state, clock, .. } = &self.parts;
                METRICS.committed(state, &committed, clock.monotonic().saturating_sub(cut_at), clock.now_ms());
                self.parts.meters.committed(state.shard(), committed.outcomes.read, records);
                self.note_first();
                self.is_committing = false;
                if self.is_finishing && self.is_due {
                    // Commit what was read while this checkpoint was in flight.
                    return self.checkpoint(ctx);
                }
                if self.is_finishing {
                    return self.end(ShardEnd::Finished, ctx);
                }
                if self.is_due {
                    self.checkpoint(ctx);
                }
                self.drain(ctx);
            }
            CommitEnd::Fenced => self.end(ShardEnd::Fenced, ctx),
            CommitEnd::Restart(reason) => self.end(ShardEnd::Restart(reason), ctx),
            CommitEnd::TextTaken(holder) => self.end(ShardEnd::TextTaken(holder), ctx),
            CommitEnd::TooLarge => self.end(ShardEnd::TooLarge { clicks: committed.outcomes.read }, ctx),
            CommitEnd::Halted(reason) => self.end(ShardEnd::Halted(reason), ctx),
        }
    }

    fn note_first(&mut self) {
        if !std::mem::take(&mut self.awaits_first) {
            return;
        }
        let ShardParts { state, clock, meters, arrival, .. } = &self.parts;
        if let Some(Arrival { cause, committed_at }) = *arrival {
            let pause = clock.monotonic().saturating_sub(committed_at);
            METRICS.moved(cause, pause);
            meters.moved(state.shard(), pause);
            let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
            tracing::info!(shard = state.shard().0, pause_ms, "counting resumed after a {} move", cause.label());
        }
    }

    fn end(&mut self, end: ShardEnd, ctx: &mut Context<ShardActor>) {
        if let Some(ended) = self.ended.take() {
            // The receiver is gone if the whole host is stopping.
            let _ = ended.send(end);
        }
        ctx.stop();
    }
}

impl Actor for ShardActor {
    type Context = Context<ShardActor>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.plan_drain(ctx);
        // Proves an idle shard complete at once. A shard with waiting clicks commits its first drain.
        self.checkpoint(ctx);
        ShardActor::plan_checkpoint(self.parts.checkpoint_interval, ctx);
    }
}

impl Handler<Turn> for ShardActor {
    type Result = ();

    fn handle(&mut self, _: Turn, ctx: &mut Self::Context) {
        self.has_turn = false;
        self.drain(ctx);
    }
}

impl Handler<Finish> for ShardActor {
    type Result = ();

    fn handle(&mut self, _: Finish, ctx: &mut Self::Context) {
        self.is_finishing = true;
        self.checkpoint(ctx);
    }
}

impl Handler<Stop> for ShardActor {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        self.end(ShardEnd::Stopped, ctx);
    }
}

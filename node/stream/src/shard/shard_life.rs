//! One ownership of one shard, from its assignment to its end: restore, count, and start again if memory and replicated
//! state differ.
//!
//! A planned end comes as an order. The actor commits what it has read and stops, and the owner itself assigns the
//! shard to the next owner. So the next owner finds everything in replicated state and reads no record twice. The shard
//! pauses only between that last commit and the next owner's first.

use std::sync::Arc;
use std::time::Duration;

use actix::Actor;
use clicktally_proto::checkpoint::Epoch;
use clicktally_proto::click_log::{ClickLog, ShardReader};
use clicktally_proto::clock::Clock;
use clicktally_proto::command::{AssignShard, Command, Outcome, Rejection};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::seen_ids::SeenBlock;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_proto::next_move::NextMove;
use clicktally_raft_store::blocking;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::retry::Backoff;
use clicktally_state::shards::ShardEntry;
use clicktally_state::shards::skips::Skip;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::commit_answer::{BACKOFF_MAX, BACKOFF_MIN};
use super::counted_records::CountedRecords;
use super::group_memory::GroupMemory;
use super::log_identity::{Recognised, recognise};
use super::meters::ShardMeters;
use super::metrics::{METRICS, MoveCause};
use super::shard_actor::{Arrival, Finish, ShardActor, ShardEnd, ShardParts, Stop};
use super::shard_state::{ShardState, ShardTerms};
use crate::log_clock::LogClock;

/// How long an owner may take to commit what it has read. After that the shard moves anyway, and the next owner rereads
/// those records.
const LAST_COMMIT_DEADLINE: Duration = Duration::from_secs(2);
/// How often a halted shard reports its lag.
const LAG_PERIOD: Duration = Duration::from_secs(1);

/// What the owner of a shard must do with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Orders {
    Count,
    /// Commit what is read, then assign the shard to this node.
    HandTo(NodeId),
    /// Commit what is read, and end.
    Finish,
}

pub(super) struct ShardLife {
    pub(super) shard: ShardId,
    pub(super) epoch: Epoch,
    pub(super) group: Arc<Group>,
    pub(super) log: Arc<dyn ClickLog>,
    pub(super) memory: Arc<GroupMemory>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) log_clock: Arc<LogClock>,
    pub(super) meters: Arc<ShardMeters>,
    pub(super) halts: Arc<Halts>,
    pub(super) checkpoint_interval: Duration,
    /// How the shard moved here. `None` if the shard had no owner before.
    pub(super) arrival: Option<Arrival>,
    pub(super) orders: watch::Receiver<Orders>,
    /// Number of clicks at which the first checkpoint after a start is cut.
    pub(super) first_clicks_max: u64,
    /// Cancelled when another node gets the shard, or the host stops.
    pub(super) stop: CancellationToken,
}

impl ShardLife {
    /// Runs inside a `LocalSet` until the shard is fenced, stopped or halted.
    pub(super) async fn live(mut self) {
        let shard = self.shard.0;
        METRICS.shards_owned.inc();
        self.meters.begin(self.shard, self.clock.monotonic());
        tracing::info!(shard, epoch = self.epoch.0, "counting");
        let mut backoff = Backoff::growing(BACKOFF_MIN, BACKOFF_MAX);
        loop {
            let orders = *self.orders.borrow_and_update();
            let end = match orders {
                Orders::Count => self.own().await,
                Orders::HandTo(heir) => self.hand_over(heir).await,
                Orders::Finish => break,
            };
            match end {
                // The orders decide what to do next.
                ShardEnd::Finished => {}
                ShardEnd::TextTaken(holder) => {
                    tracing::warn!(
                        shard,
                        id = holder.id,
                        text = holder.text,
                        "this string id has the same 64-bit id as another"
                    );
                }
                ShardEnd::TooLarge { clicks } => {
                    tracing::info!(
                        shard,
                        clicks,
                        "the group has no room for this checkpoint; a smaller one comes first"
                    );
                    self.first_clicks_max = clicks / 2;
                }
                ShardEnd::Restart(reason) => {
                    METRICS.checkpoint_failures.inc();
                    tracing::warn!(shard, reason, "starting again from replicated state");
                    tokio::select! {
                        () = backoff.wait() => {}
                        () = self.stop.cancelled() => break,
                    }
                }
                ShardEnd::Halted(reason) => {
                    if !is_broken("halt-unsaid") {
                        self.halts.halted(Part::Shard(self.shard), &reason);
                    }
                    let is_stopped = self.stand_still(orders).await;
                    self.halts.works(Part::Shard(self.shard));
                    if is_stopped {
                        break;
                    }
                }
                ShardEnd::Fenced | ShardEnd::Stopped => break,
            }
        }
        tracing::info!(shard, epoch = self.epoch.0, "no longer counting");
        METRICS.shards_owned.dec();
        METRICS.forget(self.shard);
        self.meters.end(self.shard);
    }

    /// Waits for new orders while the shard is halted, and keeps reporting its growing lag. A halted shard obeys
    /// orders, because the next owner may be able to continue. Returns true if the shard was stopped instead.
    async fn stand_still(&self, halted_under: Orders) -> bool {
        let mut orders = self.orders.clone();
        let mut ticks = tokio::time::interval(LAG_PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = self.stop.cancelled() => return true,
                // A closed channel is ignored: it means that the host stops, which also cancels the token.
                Ok(_) = orders.wait_for(|orders| *orders != halted_under) => return false,
                _ = ticks.tick() => self.report_lag().await,
            }
        }
    }

    async fn report_lag(&self) {
        let committed = self.group.read(|state| state.shard(self.shard).map(|entry| entry.committed_offset));
        if let (Some(committed), Ok(end)) = (committed, self.log.end_offset(self.shard).await) {
            self.meters.lag(self.shard, end.saturating_sub(committed));
            METRICS.lag(self.shard, end.saturating_sub(committed));
        }
    }

    async fn own(&self) -> ShardEnd {
        let mut orders = self.orders.clone();
        let prepared = tokio::select! {
            prepared = self.prepare() => prepared,
            () = self.stop.cancelled() => return ShardEnd::Stopped,
            () = until_ordered(&mut orders) => return ShardEnd::Finished,
        };
        let parts = match prepared {
            Ok(parts) => parts,
            Err(end) => return end,
        };
        let (actor, mut ended) = ShardActor::new(parts);
        let address = actor.start();
        let panicked = || ShardEnd::Halted("the shard's actor panicked".into());
        tokio::select! {
            end = &mut ended => return end.unwrap_or_else(|_| panicked()),
            () = self.stop.cancelled() => {}
            () = until_ordered(&mut orders) => {
                // The actor may already have ended. Then its mailbox is closed, and `ended` holds its end.
                let _ = address.send(Finish).await;
                tokio::select! {
                    end = &mut ended => return end.unwrap_or_else(|_| panicked()),
                    () = self.stop.cancelled() => {}
                    () = tokio::time::sleep(LAST_COMMIT_DEADLINE) => {
                        tracing::warn!(shard = self.shard.0, "slow last commit; the next owner rereads its clicks");
                        let _ = address.send(Stop).await;
                        return match ended.await.unwrap_or_else(|_| panicked()) {
                            ShardEnd::Stopped => ShardEnd::Finished,
                            end => end,
                        };
                    }
                }
            }
        }
        // The actor may already have ended. Then there is no mailbox to stop.
        let _ = address.send(Stop).await;
        ended.await.unwrap_or_else(|_| panicked())
    }

    /// Assigns the shard to its next owner, and waits until the local replica has seen that or the plan is withdrawn.
    async fn hand_over(&self, heir: NodeId) -> ShardEnd {
        let assignment = AssignShard { shard: self.shard, owner: Some(heir), expected_epoch: self.epoch };
        let command = Command::AssignShard(assignment);
        let outcome = tokio::select! {
            outcome = self.group.propose(&command) => outcome,
            () = self.stop.cancelled() => return ShardEnd::Stopped,
        };
        match outcome {
            Ok(Outcome::Assigned { .. } | Outcome::Rejected(Rejection::EpochMoved(_))) => {
                self.stop.cancelled().await;
                ShardEnd::Fenced
            }
            // There is no leader at present, or the next owner is gone, which the leader will soon notice.
            other => ShardEnd::Restart(format!("not handed to node {heir}: {other:?}")),
        }
    }

    async fn prepare(&self) -> Result<ShardParts, ShardEnd> {
        // 1. A replica that just restarted may lack what this same node committed before.
        let mut backoff = Backoff::growing(BACKOFF_MIN, BACKOFF_MAX);
        while let Err(error) = self.group.read_barrier().await {
            if error.next_move() != NextMove::Retry {
                return Err(ShardEnd::Halted(error.to_string()));
            }
            backoff.wait().await;
        }
        // 2. Check the topic's id, because committed offsets are valid only in the topic that they were counted from.
        let log = self.recognise_log().await?;
        // 3. Read offsets, watermark and ids in one reading.
        let (terms, entry, seen) = self.read_replica()?;
        let committed_offset = entry.committed_offset;
        let counted = CountedRecords::of(self.shard, &entry);
        self.report_skip(committed_offset);
        let state = off_thread(move || ShardState::restore(terms, &entry, &seen)).await?;
        let state = state.map_err(|damage| ShardEnd::Halted(damage.to_string()))?;
        let mut state = state.sharing(Arc::clone(&self.memory.texts), Arc::clone(&self.memory.ads));
        state.cut_first_at(self.first_clicks_max);
        // 4. Check that the topic still holds the counted records, and not others at the same offsets.
        if let Some(counted) = counted {
            self.compare(&counted, log).await?;
        }
        let reader = self.open(committed_offset, log).await?;
        Ok(ShardParts {
            state,
            reader,
            group: Arc::clone(&self.group),
            log: Arc::clone(&self.log),
            memory: Arc::clone(&self.memory),
            clock: Arc::clone(&self.clock),
            log_clock: Arc::clone(&self.log_clock),
            meters: Arc::clone(&self.meters),
            arrival: self.arrival,
            checkpoint_interval: self.checkpoint_interval,
        })
    }

    /// Returns the id of the topic that the group counts. `None` if the group has recorded no id.
    async fn recognise_log(&self) -> Result<Option<LogId>, ShardEnd> {
        let mut backoff = Backoff::growing(BACKOFF_MIN, BACKOFF_MAX);
        let found = loop {
            match self.log.log_id().await {
                Ok(found) => break found,
                Err(error) if error.next_move() == NextMove::Retry => {
                    tracing::debug!(shard = self.shard.0, %error, "cannot read the raw topic's id yet");
                    backoff.wait().await;
                }
                Err(error) => return Err(ShardEnd::Halted(error.to_string())),
            }
        };
        let log = match recognise(self.group.read(|state| state.log_id()), found) {
            Recognised::Same => return Ok(found),
            Recognised::First(log) => log,
            Recognised::Other(error) => return Err(ShardEnd::Halted(error.to_string())),
        };
        match self.group.propose(&Command::IdentifyLog { log }).await {
            Ok(Outcome::Done | Outcome::AlreadyApplied) => Ok(found),
            other => Err(ShardEnd::Restart(format!("the group has not recorded the topic id yet: {other:?}"))),
        }
    }

    fn read_replica(&self) -> Result<(ShardTerms, ShardEntry, Vec<Arc<SeenBlock>>), ShardEnd> {
        let (shard, node) = (self.shard, self.group.node());
        let read = self.group.read(|state| {
            let entry = state.shard(shard)?.clone();
            Some((state.settings()?, entry, state.seen_blocks(shard)))
        });
        let Some((settings, entry, seen)) = read else {
            return Err(ShardEnd::Restart("the group is not configured yet".into()));
        };
        if entry.epoch != self.epoch || entry.owner != Some(node) {
            return Err(ShardEnd::Fenced);
        }
        let partitioner = Partitioner::new(settings.groups);
        let terms = ShardTerms { shard, epoch: self.epoch, partitioner, event_time: settings.event_time };
        Ok((terms, entry, seen))
    }

    /// Logs a warning with the operator's name if the shard starts at an offset that an operator chose.
    fn report_skip(&self, committed_offset: u64) {
        let newest = self.group.read(|state| state.skips(self.shard)?.newest.last().cloned());
        let Some(Skip { from, to, decision, .. }) = newest.filter(|skip| skip.to == committed_offset) else { return };
        let (shard, by, reason) = (self.shard.0, decision.by, decision.reason);
        tracing::warn!(
            shard,
            from,
            to,
            by,
            reason,
            "an operator resumed the shard; the skipped offsets are never counted"
        );
    }

    /// Checks that the partition still holds the last counted records. A planned move skips the check, because the
    /// previous owner read the partition a moment ago and would have noticed a change.
    async fn compare(&self, counted: &CountedRecords, log_id: Option<LogId>) -> Result<(), ShardEnd> {
        if self.arrival.is_some_and(|arrival| arrival.cause == MoveCause::Planned) {
            return Ok(());
        }
        let (log, shard, from) = (Arc::clone(&self.log), self.shard, counted.from());
        // Retention may have deleted these records. The shard's own reader then reports whether any needed record is
        // lost.
        let Ok(mut reader) = off_thread(move || log.open_bare(shard, from, log_id)).await? else { return Ok(()) };
        counted.compare(&*self.log, &mut *reader).await.map_err(|error| match error.next_move() {
            NextMove::Retry => ShardEnd::Restart(format!("cannot read the log: {error}")),
            NextMove::Reject | NextMove::Halt => ShardEnd::Halted(error.to_string()),
        })
    }

    async fn open(&self, from: u64, log_id: Option<LogId>) -> Result<Box<dyn ShardReader>, ShardEnd> {
        let mut backoff = Backoff::growing(BACKOFF_MIN, BACKOFF_MAX);
        loop {
            let (log, shard) = (Arc::clone(&self.log), self.shard);
            match off_thread(move || log.open(shard, from, log_id)).await? {
                Ok(reader) => return Ok(reader),
                Err(error) if error.next_move() == NextMove::Retry => {
                    tracing::debug!(shard = shard.0, %error, "cannot open the partition yet");
                    backoff.wait().await;
                }
                Err(error) => return Err(ShardEnd::Halted(error.to_string())),
            }
        }
    }
}

/// Waits until the orders are no longer to count.
async fn until_ordered(orders: &mut watch::Receiver<Orders>) {
    if orders.wait_for(|orders| *orders != Orders::Count).await.is_err() {
        // The host has stopped, and the cancellation token will end this task too.
        std::future::pending::<()>().await;
    }
}

async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, ShardEnd> {
    blocking::run(work).await.map_err(|error| ShardEnd::Halted(error.to_string()))
}

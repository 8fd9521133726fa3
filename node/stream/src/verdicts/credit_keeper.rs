//! Carries verdicts into the groups that this node leads.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use clicktally_kafka::KafkaLog;
use clicktally_metrics::{FIXED, registered};
use clicktally_proto::click_log::{LogError, VERDICTS};
use clicktally_proto::clock::Clock;
use clicktally_proto::command::{Command, Outcome};
use clicktally_proto::fault;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::judged_clicks::{JUDGED_PER_COMMAND_MAX, JudgedClick};
use clicktally_proto::next_move::NextMove;
use clicktally_raft_store::group::{Group, sleep_while_following};
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::retry::{self, Backoff};
use clicktally_state::credits::CREDIT_MS_MAX;
use clicktally_state::group_state::GroupState;
use futures::future::{join_all, try_join_all};
use prometheus::{Histogram, HistogramOpts, IntGauge};
use tokio::sync::watch;

use super::click_reader::ClickReader;
use super::early_verdicts::{EarlyVerdicts, open_minutes};
use super::verdict_batch::{GroupVerdicts, VerdictBatch};
use super::verdict_reader::VerdictReader;

/// Pause after a round that has caught up. Each round with verdicts costs every group one Raft entry per partition.
const ROUND: Duration = Duration::from_millis(500);
/// The pause after a turn that read a large batch, because more may wait behind it.
const BUSY_ROUND: Duration = Duration::from_millis(50);
/// Minimum interval between warnings about a group that is at its limit of judged clicks.
const WARNING_PAUSE: Duration = Duration::from_secs(600);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Interval of the searches for the clicks of early verdicts, while no new verdict arrives.
const EARLY_ROUND: Duration = Duration::from_secs(1);
/// Maximum wait for a shard to count a judged click, so that one stalled shard does not block the verdicts of other
/// groups.
const COUNTED_DEADLINE: Duration = Duration::from_secs(3);

static DELAY: LazyLock<Histogram> = LazyLock::new(|| {
    let help = "Time from a verdict on a click to the change of its budget, in groups that this node leads";
    let options = HistogramOpts::new("clicktally_budget_credit_delay_seconds", help);
    registered(Histogram::with_opts(options.buckets(vec![0.25, 0.5, 1.0, 2.0, 5.0, 15.0, 60.0])).expect(FIXED))
});

static REFUSED: LazyLock<IntGauge> = LazyLock::new(|| {
    let help = "Verdicts that changed no budget, because a group that this node leads remembers too many judged clicks";
    registered(IntGauge::new("clicktally_budget_credits_refused", help).expect(FIXED))
});

static WINDOW: LazyLock<IntGauge> = LazyLock::new(|| {
    let help = "Age up to which a judged click is credited to its budget, in the fullest group that this node leads";
    registered(IntGauge::new("clicktally_budget_credit_window_seconds", help).expect(FIXED))
});

/// Finds the clicks of verdicts, and proposes the credits to a group.
struct Carrier {
    clock: Arc<dyn Clock>,
    clicks: ClickReader,
}

pub struct CreditKeeper {
    groups: Arc<[Group]>,
    reader: VerdictReader,
    carrier: Carrier,
    /// The verdicts that wait for their clicks, for each group that this node leads.
    early: BTreeMap<GroupId, EarlyVerdicts>,
    /// Monotonic time of the last search for clicks.
    searched_at: Duration,
    /// Monotonic time from which the next warning about a full group may be logged.
    warns_at: Duration,
}

impl CreditKeeper {
    pub fn new(groups: Arc<[Group]>, log: &KafkaLog, clock: Arc<dyn Clock>) -> Result<CreditKeeper, LogError> {
        let (reader, clicks) = (VerdictReader::new(log.topic_readers(VERDICTS)?), ClickReader::new(log)?);
        Ok(CreditKeeper {
            groups,
            reader,
            carrier: Carrier { clock, clicks },
            early: BTreeMap::new(),
            searched_at: Duration::ZERO,
            warns_at: Duration::ZERO,
        })
    }

    /// Runs on every node until it stops.
    #[clicktally_proto::boxed]
    pub async fn run(mut self, halts: Arc<Halts>, mut stop: watch::Receiver<bool>) {
        let mut backoff = Backoff::steady(RETRY_PAUSE);
        loop {
            let turn = tokio::select! {
                turn = self.take_turn() => turn,
                _ = stop.wait_for(|stop| *stop) => return,
            };
            let pause = match turn {
                Ok(pause) => {
                    halts.seems_to_work(Part::Credits);
                    pause
                }
                Err(error) => {
                    self.reader.close();
                    if error.next_move() == NextMove::Retry {
                        tracing::warn!(%error, "budget credits are delayed; retrying");
                    } else {
                        halts.halted(Part::Credits, &error);
                    }
                    backoff.after(error.next_move())
                }
            };
            if retry::pause(pause, &mut stop).await.is_none() {
                return;
            }
        }
    }

    fn report_bounds(&mut self, led: &[Group]) {
        REFUSED.set(led.iter().map(|group| group.read(GroupState::refused_credits)).sum::<u64>().cast_signed());
        let windows = led.iter().map(|group| (group.read(GroupState::credit_window_ms), group.id().0));
        let (window_ms, group) = windows.min().unwrap_or((CREDIT_MS_MAX, 0));
        let (window_seconds, now) = (window_ms / 1_000, self.carrier.clock.monotonic());
        WINDOW.set(window_seconds.cast_signed());
        if window_ms < CREDIT_MS_MAX && now >= self.warns_at {
            self.warns_at = now + WARNING_PAUSE;
            tracing::warn!(
                group,
                window_seconds,
                "a group holds too many judged clicks, so verdicts on older clicks reach the budget only once their \
                 day is final: raise [cluster] state_bytes_max"
            );
        }
    }

    /// Returns the pause before the next turn.
    async fn take_turn(&mut self) -> Result<Duration, LogError> {
        let led: Vec<Group> = self.groups.iter().filter(|group| group.is_leader()).cloned().collect();
        self.report_bounds(&led);
        self.early.retain(|id, _| led.iter().any(|group| group.id() == *id));
        if led.is_empty() {
            self.reader.close();
            sleep_while_following(&self.groups).await;
            return Ok(BUSY_ROUND);
        }
        for group in &led {
            if let Entry::Vacant(unknown) = self.early.entry(group.id()) {
                unknown.insert(self.reader.recall(group).await?);
            }
        }
        let batches = self.reader.read(&led).await?;
        let (carrier, topic) = (&self.carrier, self.reader.topic());
        join_all(led.iter().map(|group| carrier.begin(group, topic))).await;
        let now = carrier.clock.monotonic();
        if batches.is_empty() && now < self.searched_at + EARLY_ROUND {
            return Ok(ROUND);
        }
        self.searched_at = now;
        for (id, early) in &mut self.early {
            for other in self.groups.iter().filter(|other| other.id() != *id) {
                other.read(|state| early.forget_judged_by(state));
            }
        }
        // `led` and `early` are both ordered by group id, so they can be zipped.
        let turns = led.iter().zip(self.early.values_mut());
        try_join_all(turns.map(|(group, early)| carrier.carry(group, topic, &batches, early))).await?;
        let is_large = |batch: &VerdictBatch| batch.to.saturating_sub(batch.from) >= JUDGED_PER_COMMAND_MAX as u64 / 10;
        Ok(if batches.iter().any(is_large) { BUSY_ROUND } else { ROUND })
    }
}

impl Carrier {
    /// Proposes an empty verdict command if the group has never had one, because a group records prices only from its
    /// first such command on.
    async fn begin(&self, group: &Group, topic: Option<LogId>) {
        if !group.read(GroupState::notes_prices) {
            let nothing = group.read(|state| GroupVerdicts::of(state, topic, &[]).judged_again([].iter(), state));
            self.propose(group, nothing).await;
        }
    }

    /// Finds the clicks of the verdicts, and proposes what they change.
    async fn carry(
        &self,
        group: &Group,
        topic: Option<LogId>,
        batches: &[VerdictBatch],
        early: &mut EarlyVerdicts,
    ) -> Result<(), LogError> {
        if batches.is_empty() && early.is_empty() {
            return Ok(());
        }
        let open = group.read(|state| open_minutes(state, self.clock.now_ms()));
        let mut verdicts = group.read(|state| GroupVerdicts::of(state, topic, batches));
        early.want(&mut verdicts);
        self.clicks.find(&mut verdicts).await?;
        if let Some(command) = group.read(|state| early.judged(&verdicts, state))
            && !self.propose(group, command).await
        {
            return Ok(());
        }
        early.settle(&verdicts, batches, &open);
        if let left_out @ 1.. = std::mem::take(&mut early.left_out) {
            let group = group.id().0;
            tracing::warn!(
                group,
                left_out,
                "too many verdicts wait for their clicks; further ones reach the budget only once their day is final"
            );
        }
        let commands: Vec<Command> = group.read(|state| {
            let unread = batches.iter().filter(|batch| state.verdicts_read_to(topic, batch.partition) < batch.to);
            unread.map(|batch| verdicts.judged(batch, state)).collect()
        });
        join_all(commands.into_iter().map(|command| self.propose(group, command))).await;
        Ok(())
    }

    /// Proposes a verdict command, and returns whether it was applied. After a failure the verdicts are read again in
    /// the next round.
    async fn propose(&self, group: &Group, command: Command) -> bool {
        let judged = command.judged().expect("only verdicts are carried");
        if tokio::time::timeout(COUNTED_DEADLINE, until_counted(group, &judged.clicks)).await.is_err() {
            let group = group.id().0;
            tracing::warn!(group, "a shard is not counting, so budget credits for its clicks are delayed");
            return false;
        }
        let decided: Vec<u64> = judged.clicks.iter().map(|click| click.decided_at_ms).collect();
        match group.propose(&command).await {
            Ok(Outcome::Done) => {
                if !decided.is_empty() {
                    fault::point("credit.after_commit");
                }
                let now_ms = self.clock.now_ms();
                let seconds = |at_ms: u64| Duration::from_millis(now_ms.saturating_sub(at_ms)).as_secs_f64();
                decided.into_iter().for_each(|at_ms| DELAY.observe(seconds(at_ms)));
                return true;
            }
            Ok(outcome) => tracing::debug!(group = group.id().0, ?outcome, "verdicts are read again"),
            Err(error) => tracing::debug!(group = group.id().0, %error, "verdicts are read again"),
        }
        false
    }
}

/// Waits until the price of each click is in the spend.
async fn until_counted(group: &Group, clicks: &[JudgedClick]) {
    let mut applied = group.applied();
    while !group.read(|state| clicks.iter().all(|click| state.has_counted(click))) {
        if applied.changed().await.is_err() {
            return;
        }
    }
}

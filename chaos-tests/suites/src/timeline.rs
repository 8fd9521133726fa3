//! Carries out a schedule: begins each fault, undoes it, and measures how long the cluster takes to go on.
//!
//! If a step takes longer than planned, everything after it is later by as much, so the rules of the schedule still
//! hold. Whatever happens, every fault that has begun is undone.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clicktally_chaos_report::{FaultKind, FaultOutcome, FaultRecord, FaultTarget};
use clicktally_proto::clock::{Clock, SystemClock};
use tokio::task::{JoinHandle, spawn_local};

use crate::budget_watch::Isolation;
use crate::cluster_client::ClusterView;
use crate::eventually::eventually;
use crate::faults::{self, Impossible, Injected, Stage};
use crate::goals::Goal;
use crate::recovery::{CountingWatch, until_another_leads, until_late_clicks_go_on, until_reports_go_on};
use crate::schedule::{PlannedFault, stops_all_counting};
use crate::stream_rows::RecentRows;

/// A cluster that does not go on by then has not recovered.
const RECOVERY_DEADLINE: Duration = Duration::from_secs(60);

/// What became of the schedule.
#[derive(Debug, Default)]
pub struct Played {
    pub faults: Vec<FaultRecord>,
    pub isolations: Vec<Isolation>,
    /// In milliseconds.
    pub measured: Vec<(Goal, u64)>,
    pub is_interrupted: bool,
}

/// A fault that was planned, and what is known of it.
pub(crate) struct Step {
    fault: PlannedFault,
    target: String,
    began_ms: u64,
    healed_ms: Option<u64>,
    /// When the recovery began to be measured, if that was before the healing.
    measured_from_ms: Option<u64>,
    progress: Progress,
    /// How long the group was without a leader, if the fault took its leader away.
    election: Option<JoinHandle<anyhow::Result<u64>>>,
}

enum Progress {
    Planned,
    Skipped(String),
    GoingOn(Injected, Before),
    /// How long the cluster took.
    Undone(JoinHandle<anyhow::Result<u64>>),
    Failed(String),
}

/// What the recovery is measured against.
struct Before {
    view: ClusterView,
    began: Duration,
    /// For a fault that the cluster must overcome while it lasts.
    takeover: Option<(JoinHandle<anyhow::Result<u64>>, Arc<AtomicBool>)>,
}

pub struct Timeline<'a> {
    pub stage: &'a mut Stage,
    pub tell: &'a (dyn Fn(&str) + Sync),
}

/// The others take over from the node while the fault lasts.
fn is_overcome_by_others(kind: FaultKind) -> bool {
    use FaultKind::*;
    matches!(kind, Kill | Pause | LongPause | NodeReplaced | Partition | TornWrite | BitRot | FailingDisk | FullDisk)
}

/// Offsets have jumped, so those from before the fault say nothing.
fn moves_offsets(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::LogTruncated | FaultKind::TopicRecreated)
}

impl Timeline<'_> {
    /// Plays the schedule until its end, or until `interrupted` ends. Then waits until the cluster has recovered from
    /// each fault.
    pub async fn play(&mut self, planned: &[PlannedFault], interrupted: impl Future<Output = ()>) -> Played {
        let mut steps: Vec<Step> = planned.iter().map(|&fault| Step::new(fault)).collect();
        let mut interrupted = std::pin::pin!(interrupted);
        let begin = SystemClock.monotonic();
        let mut late = Duration::ZERO;
        let (mut isolations, mut is_interrupted) = (Vec::new(), false);
        for (at_ms, number) in moments(planned) {
            let due = begin + Duration::from_millis(at_ms) + late;
            tokio::select! {
                () = &mut interrupted => {
                    is_interrupted = true;
                    break;
                }
                () = tokio::time::sleep(due.saturating_sub(SystemClock.monotonic())) => {}
            }
            self.take(&mut steps[number], &mut isolations).await;
            late += SystemClock.monotonic().saturating_sub(due);
        }
        for step in &mut steps {
            if matches!(step.progress, Progress::GoingOn(..)) {
                self.take(step, &mut isolations).await;
            }
        }
        let mut played = Played { isolations, is_interrupted, ..Played::default() };
        for mut step in steps {
            // Without a leader no shard is taken over, and that is reported.
            if let Some(election) = step.election.take()
                && let Ok(Ok(after_ms)) = election.await
            {
                played.measured.push((Goal::RaftFailover, after_ms));
            }
            let (kind, record) = (step.fault.kind, step.finish().await);
            if let FaultOutcome::Recovered { recovered_after_ms, .. } = record.outcome
                && let Some(goal) = goal_of(kind)
            {
                played.measured.push((goal, recovered_after_ms));
            }
            played.faults.push(record);
        }
        played
    }

    /// Begins one fault, apart from any schedule. If it is not in force, the answer is why.
    pub(crate) async fn begin_alone(&mut self, fault: PlannedFault) -> Result<Step, String> {
        let mut step = Step::new(fault);
        step.progress = self.begin(&mut step).await;
        match step.progress {
            Progress::Skipped(reason) | Progress::Failed(reason) => Err(reason),
            _ => Ok(step),
        }
    }

    /// Undoes it, and waits until the cluster has recovered.
    pub(crate) async fn end_alone(&mut self, mut step: Step) -> FaultOutcome {
        self.take(&mut step, &mut Vec::new()).await;
        step.finish().await.outcome
    }

    /// Begins a fault that has not begun, and undoes one that has.
    async fn take(&mut self, step: &mut Step, isolations: &mut Vec<Isolation>) {
        step.progress = match std::mem::replace(&mut step.progress, Progress::Planned) {
            Progress::Planned => self.begin(step).await,
            Progress::GoingOn(injected, before) => self.undo(step, injected, before, isolations).await,
            over => {
                step.progress = over;
                return;
            }
        };
        if let Progress::Failed(details) = &step.progress {
            (self.tell)(&format!("failed: {} of {}: {details}", step.fault.kind.name(), step.target));
        }
    }

    async fn begin(&mut self, step: &mut Step) -> Progress {
        let kind = step.fault.kind;
        if let Some(reason) = faults::reason_to_skip(kind, self.stage.own.is_some()) {
            return self.skip(kind, reason);
        }
        let view =
            match eventually("a node answers", RECOVERY_DEADLINE, async || self.stage.audit.client.cluster().await)
                .await
            {
                Ok(view) => view,
                Err(error) => return Progress::Failed(format!("it was not injected: {error:#}")),
            };
        step.began_ms = SystemClock.now_ms();
        match faults::inject(self.stage, step.fault).await {
            Ok(injected) => {
                step.target =
                    injected.member.map_or_else(|| kind.target().name().to_owned(), |node| format!("node {node}"));
                (self.tell)(&format!("begins: {} of {}", kind.name(), step.target));
                let began = SystemClock.monotonic();
                let takeover = is_overcome_by_others(kind).then(|| {
                    let others = self
                        .stage
                        .audit
                        .client
                        .urls
                        .iter()
                        .zip(1_u64..)
                        .filter(|(_, node)| Some(*node) != injected.node);
                    let others = self.stage.audit.client.through(others.map(|(url, _)| url.clone()).collect());
                    let lost_leader = injected.member.filter(|member| view.leader() == Some(*member));
                    step.election = lost_leader
                        .map(|lost| spawn_local(until_another_leads(others.clone(), lost, RECOVERY_DEADLINE)));
                    step.measured_from_ms = Some(SystemClock.now_ms());
                    let watch = CountingWatch::begin(&others, &view, injected.member);
                    let back = watch.back();
                    (spawn_local(watch.until_all_count(RECOVERY_DEADLINE)), back)
                });
                Progress::GoingOn(injected, Before { view, began, takeover })
            }
            Err(error) if error.is::<Impossible>() => self.skip(kind, &error.to_string()),
            Err(error) => Progress::Failed(format!("it was not injected: {error:#}")),
        }
    }

    fn skip(&self, kind: FaultKind, reason: &str) -> Progress {
        (self.tell)(&format!("skipped: {}, because {reason}", kind.name()));
        Progress::Skipped(reason.to_owned())
    }

    async fn undo(
        &mut self,
        step: &mut Step,
        injected: Injected,
        before: Before,
        isolations: &mut Vec<Isolation>,
    ) -> Progress {
        let kind = step.fault.kind;
        if let (FaultKind::Partition | FaultKind::ClockJump | FaultKind::ClockDrift, Some(node)) = (kind, injected.node)
        {
            let is_cut_off = kind == FaultKind::Partition;
            isolations.push(Isolation { node, is_cut_off, from: before.began, to: SystemClock.monotonic() });
        }
        // Its clock starts here, because what is down has to start first.
        let (restarted, restarted_ms) =
            (CountingWatch::begin(&self.stage.audit.client, &before.view, None), SystemClock.now_ms());
        if let Err(error) = faults::undo(self.stage, injected).await {
            return Progress::Failed(format!("it could not be undone: {error:#}"));
        }
        step.healed_ms = Some(SystemClock.now_ms());
        (self.tell)(&format!("ends:   {} of {}", kind.name(), step.target));
        if let Some((takeover, back)) = before.takeover {
            back.store(true, Ordering::Relaxed);
            return Progress::Undone(takeover);
        }
        if stops_all_counting(kind) && !moves_offsets(kind) {
            step.measured_from_ms = Some(restarted_ms);
            return Progress::Undone(spawn_local(restarted.until_all_count(RECOVERY_DEADLINE)));
        }
        let client = self.stage.audit.client.clone();
        if kind.target() == FaultTarget::Postgres {
            let database = self.stage.audit.database.clone();
            let has_blocks = !matches!(self.stage.audit.recent_rows, RecentRows::Table);
            return Progress::Undone(spawn_local(async move {
                if has_blocks {
                    return until_late_clicks_go_on(&database, RECOVERY_DEADLINE).await;
                }
                until_reports_go_on(&client, &database, RECOVERY_DEADLINE).await
            }));
        }
        Progress::Undone(spawn_local(async move {
            let view = eventually("a node answers", RECOVERY_DEADLINE, async || client.cluster().await).await?;
            CountingWatch::begin(&client, &view, None).until_all_count(RECOVERY_DEADLINE).await
        }))
    }
}

impl Step {
    fn new(fault: PlannedFault) -> Step {
        Step {
            fault,
            target: fault.kind.target().name().to_owned(),
            began_ms: 0,
            healed_ms: None,
            measured_from_ms: None,
            progress: Progress::Planned,
            election: None,
        }
    }

    async fn finish(self) -> FaultRecord {
        let Step { fault, target, began_ms, healed_ms, measured_from_ms, progress, .. } = self;
        let outcome = match progress {
            Progress::Planned => FaultOutcome::Skipped { reason: "the run ended before it".to_owned() },
            Progress::Skipped(reason) => FaultOutcome::Skipped { reason },
            // `play` has undone all that was going on.
            Progress::GoingOn(..) => not_recovered(began_ms, healed_ms, "it was not undone".to_owned()),
            Progress::Failed(details) => not_recovered(began_ms, healed_ms, details),
            Progress::Undone(recovery) => match recovery.await {
                Ok(Ok(recovered_after_ms)) => FaultOutcome::Recovered {
                    began_ms,
                    healed_ms: healed_ms.unwrap_or(began_ms),
                    recovered_after_ms,
                    measured_from_ms,
                },
                Ok(Err(error)) => not_recovered(began_ms, healed_ms, format!("{error:#}")),
                Err(error) => not_recovered(began_ms, healed_ms, error.to_string()),
            },
        };
        fault.kind.record(target, outcome)
    }
}

fn not_recovered(began_ms: u64, healed_ms: Option<u64>, details: String) -> FaultOutcome {
    FaultOutcome::NotRecovered { began_ms, healed_ms, details }
}

/// The beginning and the end of each fault, with its number, in the order of time.
pub fn moments(planned: &[PlannedFault]) -> Vec<(u64, usize)> {
    let of_fault = |(number, fault): (usize, &PlannedFault)| [(fault.begin_ms, number), (fault.end_ms, number)];
    let mut moments: Vec<(u64, usize)> = planned.iter().enumerate().flat_map(of_fault).collect();
    moments.sort_unstable();
    moments
}

/// The goal that a recovery from such a fault measures.
fn goal_of(kind: FaultKind) -> Option<Goal> {
    use FaultKind::*;
    match kind {
        _ if is_overcome_by_others(kind) => Some(Goal::ShardTakeover),
        RestartAll => Some(Goal::RestartOfAll),
        BrokerDown | BrokerFrozen => Some(Goal::KafkaBack),
        _ if kind.target() == FaultTarget::Postgres => Some(Goal::PostgresBack),
        _ => None,
    }
}

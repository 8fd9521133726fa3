//! The actor that schedules and supervises one job.
//!
//! *Reads* the outcome of each run. *Writes* halts and metrics. *Promises*: runs of one job never overlap; an error or
//! a panic is reported, and the job runs again; a stop cancels the run in progress. *On restart* the plan begins anew.
//!
//! A run is a task of the node's multi-threaded runtime, so a long one delays no actor.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use actix::{Actor, ActorContext, ActorFutureExt, AsyncContext, Context, WrapFuture};
use clicktally_metrics::{FIXED, clamped, registered};
use clicktally_proto::clock::Clock;
use clicktally_proto::next_move::NextMove;
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, watch};
use tokio_util::task::AbortOnDropHandle;

use super::plan::{BEHIND_PAUSE, Plan};
use super::work::{Job, JobError, Progress};
use crate::actor_threads::ActorThreads;
use crate::halts::Halts;

// The label is not `job`, which Prometheus gives to every target.
static RUNS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let options = Opts::new("clicktally_job_runs_total", "Runs of each background job, by outcome: ok or failed");
    registered(IntCounterVec::new(options, &["name", "outcome"]).expect(FIXED))
});

static LAST_SUCCESS: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    let help = "When each background job last ran without an error, in Unix time; 0 before the first run";
    let options = Opts::new("clicktally_job_last_success_timestamp_seconds", help);
    registered(IntGaugeVec::new(options, &["name"]).expect(FIXED))
});

/// Starts the jobs of one node. They end when `stop` turns true, or with the threads.
#[derive(Clone)]
pub struct Jobs {
    pub threads: Arc<ActorThreads>,
    pub halts: Arc<Halts>,
    pub clock: Arc<dyn Clock>,
    pub stop: watch::Receiver<bool>,
}

impl Jobs {
    /// Runs the job on this node.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn start(&self, job: impl Job) {
        let plan = job.plan();
        let name = plan.part.name();
        let actor = JobActor {
            job: Arc::new(Mutex::new(job)),
            plan,
            failures: 0,
            runtime: Handle::current(),
            halts: Arc::clone(&self.halts),
            clock: Arc::clone(&self.clock),
            stop: self.stop.clone(),
            succeeded: RUNS.with_label_values(&[name, "ok"]),
            failed: RUNS.with_label_values(&[name, "failed"]),
            last_success: LAST_SUCCESS.with_label_values(&[name]),
        };
        if let Err(error) = self.threads.post(0, || drop(actor.start())) {
            self.halts.halted(plan.part, &format!("it was not started: {error}; restart this node"));
        }
    }
}

struct JobActor {
    /// The task of a run holds the mutex, and releases it also when it panics.
    job: Arc<Mutex<dyn Job>>,
    plan: Plan,
    /// Failed runs since the last success.
    failures: u32,
    runtime: Handle,
    halts: Arc<Halts>,
    clock: Arc<dyn Clock>,
    stop: watch::Receiver<bool>,
    succeeded: IntCounter,
    failed: IntCounter,
    last_success: IntGauge,
}

impl Actor for JobActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        let mut stop = self.stop.clone();
        let stopped = async move { stop.wait_for(|stop| *stop).await.is_ok() };
        context.spawn(stopped.into_actor(self).map(|_, _, context| context.stop()));
        context.run_later(self.plan.delay, JobActor::run_once);
    }
}

impl JobActor {
    fn run_once(&mut self, context: &mut Context<Self>) {
        let job = Arc::clone(&self.job);
        let run = AbortOnDropHandle::new(self.runtime.spawn(async move { job.lock().await.run().await }));
        context.spawn(run.into_actor(self).map(|ended, actor, context| {
            let outcome = match ended {
                Ok(outcome) => outcome,
                Err(error) if error.is_panic() => Err(JobError::halt("it panicked (see the log); report the panic")),
                // The runtime is shutting down.
                Err(_) => return context.stop(),
            };
            let pause = actor.record(outcome);
            context.run_later(pause, JobActor::run_once);
        }));
    }

    /// Returns the pause before the next run.
    fn record(&mut self, outcome: Result<Progress, JobError>) -> Duration {
        let part = self.plan.part;
        match outcome {
            Ok(progress) => {
                self.failures = 0;
                self.halts.works(part);
                self.last_success.set(clamped(self.clock.now_ms() / 1_000));
                self.succeeded.inc();
                if progress == Progress::Behind {
                    BEHIND_PAUSE
                } else {
                    self.plan.pause_when_done(self.clock.monotonic())
                }
            }
            Err(JobError { next_move, reason }) => {
                self.failures = self.failures.saturating_add(1);
                if next_move != NextMove::Retry {
                    self.halts.halted(part, &reason);
                } else if self.failures == 1 {
                    tracing::warn!(part = part.name(), %reason, "a job failed; retrying until it succeeds");
                }
                self.failed.inc();
                self.plan.pause_after(self.failures, next_move)
            }
        }
    }
}

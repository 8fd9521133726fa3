//! The actor that runs a job, and the job's plan.

use std::sync::Arc;
use std::time::Duration;

use clicktally_ports::HaltedParts;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::next_move::NextMove;
use clicktally_runtime::actor_threads::ActorThreads;
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::job::{Job, JobError, Jobs, Plan, Progress};
use clicktally_runtime::retry::{Backoff, HALT_PAUSE};
use tokio::sync::{mpsc, oneshot, watch};

use crate::metrics::metric;

type Outcome = Result<Progress, JobError>;

/// Each run sends the test a channel, and ends with what the test answers. Without an answer it panics.
struct Puppet(&'static str, mpsc::Sender<oneshot::Sender<Outcome>>);

#[async_trait::async_trait]
impl Job for Puppet {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_millis(1), Part::Job { name: self.0, consequence: "nothing" })
    }

    async fn run(&mut self) -> Outcome {
        let (answer, answered) = oneshot::channel();
        self.1.send(answer).await.unwrap();
        answered.await.unwrap()
    }
}

fn started(name: &'static str) -> (Jobs, watch::Sender<bool>, mpsc::Receiver<oneshot::Sender<Outcome>>) {
    let (stop, (runs, begun)) = (watch::Sender::new(false), mpsc::channel(1));
    let jobs = Jobs {
        threads: Arc::new(ActorThreads::start("jobs", 1).unwrap()),
        halts: Arc::new(Halts::new(Arc::new(SystemClock))),
        clock: Arc::new(SystemClock),
        stop: stop.subscribe(),
    };
    jobs.start(Puppet(name, runs));
    (jobs, stop, begun)
}

async fn soon<T>(event: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), event).await.expect("the job hangs")
}

#[tokio::test]
async fn errors_and_panics_are_reported_and_the_job_runs_again() {
    let (jobs, _stop, mut begun) = started("puppet");
    let mut run = soon(begun.recv()).await.unwrap();
    for (outcome, halted_for) in [
        (Some(Err(JobError::retry("no answer"))), None),
        (Some(Err(JobError::halt("no table"))), Some("no table")),
        (Some(Err(JobError::retry("no answer"))), Some("no table")),
        (Some(Ok(Progress::Done)), None),
        (None, Some("it panicked (see the log); report the panic")),
        (Some(Ok(Progress::Done)), None),
    ] {
        match outcome {
            Some(outcome) => run.send(outcome).unwrap(),
            None => drop(run),
        }
        // The next run begins after the outcome is recorded.
        run = soon(begun.recv()).await.unwrap();
        let halted = HaltedParts::halted(&*jobs.halts);
        assert_eq!(halted.first().map(|part| part.reason.as_str()), halted_for);
    }
    let runs = |outcome| metric(&format!(r#"clicktally_job_runs_total{{name="puppet",outcome="{outcome}"}}"#));
    assert_eq!((runs("ok"), runs("failed")), (2, 4));
    assert!(metric(r#"clicktally_job_last_success_timestamp_seconds{name="puppet"}"#) > 0);
}

#[tokio::test]
async fn a_stop_cancels_the_run_in_progress_and_ends_the_job() {
    let (_jobs, stop, mut begun) = started("stopped puppet");
    let mut run = soon(begun.recv()).await.unwrap();
    stop.send_replace(true);
    soon(run.closed()).await;
    assert!(soon(begun.recv()).await.is_none());
}

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn jobs_that_end_at_different_times_run_again_on_one_tick() {
    let next_ms = |interval_ms: u64, now_ms: u64| {
        let plan = Plan::every(Duration::from_millis(interval_ms), Part::Spool);
        u128::from(now_ms) + plan.pause_when_done(Duration::from_millis(now_ms)).as_millis()
    };
    assert_eq!([next_ms(250, 1_003), next_ms(1_000, 374), next_ms(1_000, 125)], [1_250; 3]);
    assert_eq!(next_ms(10, 1_003), 1_013, "a short interval is kept");
}

#[test]
fn a_halted_job_checks_soon_and_a_costly_one_backs_off() {
    let hourly = Plan::every(3_600 * SECOND, Part::Spool);
    assert_eq!(hourly.pause_after(1, NextMove::Retry), 3_600 * SECOND);
    assert_eq!(hourly.pause_after(1, NextMove::Halt), HALT_PAUSE);
    assert_eq!(Plan::every(SECOND, Part::Spool).pause_after(9, NextMove::Reject), SECOND);
    let costly = hourly.with_backoff(Backoff::growing(60 * SECOND, 200 * SECOND));
    let pauses = [1, 2, 3, u32::MAX].map(|failures| costly.pause_after(failures, NextMove::Halt).as_secs());
    assert_eq!(pauses, [60, 120, 200, 200]);
}

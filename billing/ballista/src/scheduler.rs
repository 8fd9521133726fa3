//! Ballista's scheduler, embedded. It opens no port.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use ballista_core::config::TaskSchedulingPolicy;
use ballista_core::extension::SessionConfigExt;
use ballista_core::serde::protobuf::JobStatus;
use ballista_core::serde::protobuf::job_status::Status;
use ballista_core::utils::{default_config_producer, default_session_builder};
use ballista_scheduler::cluster::BallistaCluster;
use ballista_scheduler::config::SchedulerConfig;
use ballista_scheduler::scheduler_process::create_scheduler;
use ballista_scheduler::scheduler_server::JobIdGenerator;
use clicktally_archive::work::Job;
use clicktally_billing::engines::ExecutorTls;
use datafusion::execution::SessionStateBuilder;
use datafusion::prelude::{SessionConfig, SessionContext};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tower::BoxError;

use super::connection::{Link, Server};
use super::plan::plan_of;
use super::roster::Roster;

/// A task is given up after it has failed on this many executors, or on most of them if that is more.
const ATTEMPTS_MIN: usize = 4;
/// A job of one stage changes its status twice.
const STATUSES_MAX: usize = 16;

/// Ballista's scheduler cannot be stopped, so it gets a runtime of its own.
struct OwnRuntime(Option<Runtime>);

impl Drop for OwnRuntime {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// Ballista's own generator of job ids has a thread that wakes a thousand times a second.
#[derive(Default)]
struct StageNumbers(AtomicU64);

#[async_trait]
impl JobIdGenerator for StageNumbers {
    async fn next_id(&self) -> String {
        format!("stage{}", self.0.fetch_add(1, Ordering::Relaxed))
    }
}

/// Dropping it closes all connections, and the executors abandon their tasks.
pub(super) struct Scheduler {
    server: Arc<Server>,
    session: Arc<SessionContext>,
    roster: watch::Sender<Roster>,
    _runtime: OwnRuntime,
}

/// How a stage has ended.
pub(super) enum StageEnd {
    Finished,
    /// No executor is left for it.
    Deserted,
    /// Ballista gave the stage up, for this reason.
    GivenUp(String),
}

impl Scheduler {
    pub(super) async fn start(
        addresses: &[String],
        tls: Option<&ExecutorTls>,
        roster: watch::Sender<Roster>,
    ) -> Result<Scheduler, BoxError> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("ballista")
            .enable_all()
            .build()?;
        let (handle, _runtime) = (runtime.handle().clone(), OwnRuntime(Some(runtime)));
        let (stage_begins, stages) = watch::channel(());
        let config = SchedulerConfig {
            scheduling_policy: TaskSchedulingPolicy::PullStaged,
            task_max_failures: ATTEMPTS_MIN.max(addresses.len() / 2 + 1),
            on_work_available: Some(Arc::new(move |_| stage_begins.send_replace(()))),
            // Pings find a frozen executor. This timeout goes by the wall clock, which may jump.
            executor_timeout_seconds: u64::MAX,
            // Tasks leave no files on an executor, and a finished plan would stay in memory for an hour.
            finished_job_data_clean_up_interval_seconds: 0,
            finished_job_state_clean_up_interval_seconds: 1,
            // To cancel a task, Ballista would call its executor without TLS.
            override_create_grpc_client_endpoint: Some(Arc::new(|_| Err("executors take no calls of Ballista".into()))),
            job_id_generator: Some(Arc::new(StageNumbers::default())),
            ..SchedulerConfig::default()
        };
        let cluster = BallistaCluster::new_memory(
            "coordinator",
            Arc::new(default_session_builder),
            Arc::new(default_config_producer),
        );
        let server: Arc<Server> = Arc::new(handle.spawn(create_scheduler(cluster, Arc::new(config))).await??);
        for address in addresses.iter().cloned() {
            let (server, roster, stages) = (Arc::clone(&server), roster.clone(), stages.clone());
            handle.spawn(Link { address, tls: tls.cloned(), server, roster, stages }.stay_connected());
        }
        let config = SessionConfig::new_with_ballista().set_usize("ballista.scheduler.max_partitions_per_task", 1);
        let session = Arc::new(SessionContext::new_with_state(SessionStateBuilder::new().with_config(config).build()));
        Ok(Scheduler { server, session, roster, _runtime })
    }

    /// Calls `finished` once for each job that has written its receipt. After any other end than `Finished`, tasks may
    /// still be running.
    pub(super) async fn run(&self, jobs: &[Arc<Job>], finished: &(dyn Fn() + Sync)) -> Result<StageEnd, BoxError> {
        let (subscriber, mut statuses) = mpsc::channel::<JobStatus>(STATUSES_MAX);
        let (mut roster, mut announced) = (self.roster.subscribe(), 0);
        let session = Arc::clone(&self.session);
        let plan = plan_of(jobs)?;
        self.server.submit_physical_plan(&jobs[0].stage, session, plan, Some(subscriber)).await?;
        let mut end = None;
        loop {
            let (done, has_executor) = {
                let roster = roster.borrow_and_update();
                (roster.finished.len(), roster.has_executor())
            };
            (std::mem::replace(&mut announced, done)..done).for_each(|_| finished());
            if let Some(end) = end.take().or((!has_executor).then_some(StageEnd::Deserted)) {
                return Ok(end);
            }
            tokio::select! {
                changed = roster.changed() => changed?,
                status = statuses.recv() => match status.ok_or("the scheduler has dropped a stage")?.status {
                    Some(Status::Successful(_)) => end = Some(StageEnd::Finished),
                    Some(Status::Failed(job)) => end = Some(StageEnd::GivenUp(job.error)),
                    _ => {}
                },
            }
        }
    }
}

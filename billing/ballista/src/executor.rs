//! An executor: it takes a coordinator's connection, and runs Ballista's polling loop through it.

use std::fmt;
use std::num::NonZero;
use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use ballista_core::registry::BallistaFunctionRegistry;
use ballista_core::serde::BallistaCodec;
use ballista_core::serde::protobuf::scheduler_grpc_client::SchedulerGrpcClient;
use ballista_core::serde::protobuf::{ExecutorRegistration, ShuffleWritePartition};
use ballista_core::serde::scheduler::ExecutorSpecification;
use ballista_core::{BALLISTA_PROTOCOL_VERSION, JobId};
use ballista_executor::execution_engine::{ExecutionEngine, QueryStageExecutor};
use ballista_executor::execution_loop::poll_loop;
use ballista_executor::executor::Executor;
use ballista_executor::health::ExecutorHealth;
use ballista_executor::metrics::LoggingMetricsCollector;
use clicktally_archive::ArchiveStore;
use clicktally_archive::work::{ListSource, Worker, edition};
use clicktally_billing::stages;
use datafusion::common::{Result, exec_datafusion_err};
use datafusion::execution::TaskContext;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::{ExecutionPlan, collect};
use datafusion::prelude::SessionConfig;
use futures::FutureExt;
use hyper::client::conn::http2;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::runtime::Handle;
use tower::service_fn;
use tower::util::BoxCloneService;

use super::plan::{EDITION_HEADER, PING_INTERVAL, PING_TIMEOUT, ROUTE, TaskFailure, job_in};

pub(crate) fn executor_service(
    store: &ArchiveStore,
    tasks_at_once: NonZero<usize>,
    lists: Option<ListSource>,
) -> Router {
    let worker = Arc::new(Worker::new(store.clone(), tasks_at_once, lists));
    let engine = Engine { worker, tasks_at_once, runtime: Handle::current() };
    Router::new().route(ROUTE, get(accept)).with_state(engine)
}

async fn accept(State(engine): State<Engine>, mut request: Request) -> Response {
    let ours = edition();
    if request.headers().get(EDITION_HEADER).is_none_or(|theirs| *theirs != ours) {
        return (StatusCode::CONFLICT, format!("it is {ours}")).into_response();
    }
    let upgrade = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        if let Err(error) = work_for_coordinator(upgrade, engine).await {
            tracing::debug!(%error, "the connection of a coordinator has ended");
        }
    });
    (StatusCode::SWITCHING_PROTOCOLS, [(header::CONNECTION, "upgrade"), (header::UPGRADE, "ballista")]).into_response()
}

/// The end of the connection abandons its tasks.
async fn work_for_coordinator(upgrade: OnUpgrade, engine: Engine) -> Result<(), tower::BoxError> {
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder.timer(TokioTimer::new()).keep_alive_interval(PING_INTERVAL).keep_alive_timeout(PING_TIMEOUT);
    let upgraded = upgrade.await?;
    let (sender, connection) = builder.keep_alive_while_idle(true).handshake(upgraded).await?;
    let send = move |request: Request<tonic::body::Body>| sender.clone().send_request(request);
    let origin = Uri::from_static("http://coordinator");
    let scheduler = SchedulerGrpcClient::with_origin(BoxCloneService::new(service_fn(send)), origin);
    let scheduler = scheduler.max_decoding_message_size(usize::MAX);
    let codec: BallistaCodec = BallistaCodec::default();
    let polling = poll_loop(scheduler, Arc::new(engine.into_executor()), codec, None, None, ExecutorHealth::new());
    tokio::select! {
        ended = connection => Ok(ended?),
        ended = polling => Ok(ended?),
    }
}

/// Runs a task in place of Ballista's shuffle writer. All coordinators share the worker, which limits the threads.
#[derive(Clone)]
struct Engine {
    worker: Arc<Worker>,
    tasks_at_once: NonZero<usize>,
    /// Ballista's own runtime ends with each connection, and would take the store's connections along.
    runtime: Handle,
}

impl Engine {
    /// The coordinator gives it its id.
    fn into_executor(self) -> Executor {
        let slots = self.tasks_at_once.get();
        let registration = ExecutorRegistration {
            host: Some("executor".to_owned()),
            specification: Some(ExecutorSpecification { vcores: slots as u32 }.into()),
            os_info: Some(Default::default()),
            ballista_protocol_version: BALLISTA_PROTOCOL_VERSION,
            ..ExecutorRegistration::default()
        };
        let no_functions = BallistaFunctionRegistry {
            scalar_functions: Default::default(),
            aggregate_functions: Default::default(),
            window_functions: Default::default(),
            higher_order_functions: Default::default(),
        };
        let (runtime, config) = (Arc::new(RuntimeEnv::default()), SessionConfig::new());
        Executor::new(
            registration,
            "",
            Arc::new(move |_| Ok(Arc::clone(&runtime))),
            Arc::new(move || config.clone()),
            Arc::new(no_functions),
            Arc::new(LoggingMetricsCollector::default()),
            slots,
            Arc::new(self),
        )
    }
}

impl ExecutionEngine for Engine {
    fn create_query_stage_exec(
        &self,
        _: JobId,
        _: usize,
        _: usize,
        _: Vec<usize>,
        writer: Arc<dyn ExecutionPlan>,
        _: &str,
        _: &SessionConfig,
    ) -> Result<Arc<dyn QueryStageExecutor>> {
        let partition = writer.children().pop().ok_or_else(|| exec_datafusion_err!("the plan has no task"))?;
        Ok(Arc::new(RunTask { engine: self.clone(), partition: Arc::clone(partition) }))
    }
}

struct RunTask {
    engine: Engine,
    partition: Arc<dyn ExecutionPlan>,
}

#[async_trait]
impl QueryStageExecutor for RunTask {
    /// Runs one task. It reports a single partition, whose id is the job's index. The result is in the receipt in the
    /// archive.
    async fn execute_query_stage(&self, _: usize, context: Arc<TaskContext>) -> Result<Vec<ShuffleWritePartition>> {
        let rows = collect(Arc::clone(&self.partition), context).await?;
        let [rows] = &rows[..] else { return Err(exec_datafusion_err!("the plan has {} tasks", rows.len())) };
        let (index, job) = job_in(rows)?;
        let stage = stages().find(|stage| stage.name == job.stage);
        let stage = stage.ok_or_else(|| exec_datafusion_err!("this executor has no stage {}", job.stage))?;
        let worker = Arc::clone(&self.engine.worker);
        let (run, ended) = async move { worker.run(stage, job).await }.remote_handle();
        self.engine.runtime.spawn(run);
        if let Err(error) = ended.await {
            tracing::warn!(stage = stage.name, %error, "a task has failed here");
            // Ballista retries only errors of I/O. Another executor may succeed with any failure.
            return Err(std::io::Error::other(TaskFailure::of(error)).into());
        }
        tracing::debug!(stage = stage.name, "the executor has run a task");
        Ok(vec![ShuffleWritePartition { partition_id: index as u64, ..Default::default() }])
    }

    /// Merging metrics would cost the scheduler the square of the number of tasks.
    fn collect_plan_metrics(&self) -> Vec<MetricsSet> {
        Vec::new()
    }
}

impl fmt::Debug for RunTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RunTask")
    }
}

impl fmt::Display for RunTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

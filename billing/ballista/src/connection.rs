//! The coordinator's connection to one executor. It calls the executor, and then answers its polls.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ballista_core::serde::protobuf::scheduler_grpc_server::SchedulerGrpc;
use ballista_core::serde::protobuf::task_status::Status as TaskEnd;
use ballista_core::serde::protobuf::{ExecutorStoppedParams, PollWorkParams, PollWorkResult, TaskStatus};
use ballista_scheduler::scheduler_server::SchedulerServer;
use clicktally_archive::work::edition;
use clicktally_billing::engines::ExecutorTls;
use clicktally_proto::text::cause::root_cause;
use datafusion_proto::protobuf::{LogicalPlanNode, PhysicalPlanNode};
use futures::FutureExt;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use reqwest::{Certificate, Identity, StatusCode, Upgraded, header};
use tokio::sync::{Mutex, watch};
use tonic::server::Grpc;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;
use tower::BoxError;

use super::plan::{EDITION_HEADER, PING_INTERVAL, PING_TIMEOUT, ROUTE, TaskFailure};
use super::roster::Roster;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// An executor that starts during a run joins it within this time.
const CALL_INTERVAL: Duration = Duration::from_secs(2);
/// Ballista announces a new stage, but not a task that it retries.
const RETRY_LOOK_INTERVAL: Duration = Duration::from_millis(250);

pub(super) type Server = SchedulerServer<LogicalPlanNode, PhysicalPlanNode>;

/// What the connections to one executor share.
#[derive(Clone)]
pub(super) struct Link {
    pub(super) address: String,
    pub(super) tls: Option<ExecutorTls>,
    pub(super) server: Arc<Server>,
    pub(super) roster: watch::Sender<Roster>,
    /// Changes when a stage begins.
    pub(super) stages: watch::Receiver<()>,
}

impl Link {
    /// Never ends. Ballista knows each connection as a new executor, so a lost one cannot report again.
    pub(super) async fn stay_connected(self) {
        let address = &self.address;
        for number in 0_u64.. {
            match connect(address, self.tls.as_ref()).await {
                Ok(stream) => {
                    self.roster.send_modify(|roster| roster.note_connection(address));
                    let connection = Connection::new(self.clone(), format!("{address}/{number}"));
                    let fault = format!("its connection has ended: {}", connection.serve(stream).await);
                    self.roster.send_modify(|roster| roster.note_loss(address, fault));
                    tokio::time::sleep(RETRY_LOOK_INTERVAL).await;
                }
                Err(fault) => {
                    self.roster.send_modify(|roster| roster.note_refusal(address, fault));
                    tokio::time::sleep(CALL_INTERVAL).await;
                }
            }
        }
    }
}

/// Opens a connection to an executor. The error is a message for the operator.
pub(super) async fn connect(address: &str, tls: Option<&ExecutorTls>) -> Result<Upgraded, String> {
    match tokio::time::timeout(CALL_TIMEOUT, call(address, tls)).await {
        Ok(called) => called.map_err(|error| root_cause(&*error)),
        Err(_) => Err(format!("no answer within {} s", CALL_TIMEOUT.as_secs())),
    }
}

async fn call(address: &str, tls: Option<&ExecutorTls>) -> Result<Upgraded, BoxError> {
    let mut client = reqwest::Client::builder().http1_only().no_proxy().tls_built_in_root_certs(false);
    if let Some(ExecutorTls { ca, certificate, key }) = tls {
        let read =
            |file: &Path| std::fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()));
        let identity = Identity::from_pem(&[read(certificate)?, read(key)?].join(&b'\n'))?;
        let signers = Certificate::from_pem_bundle(&read(ca)?)?;
        client = signers.into_iter().fold(client.identity(identity), reqwest::ClientBuilder::add_root_certificate);
    }
    let scheme = if tls.is_some() { "https" } else { "http" };
    let request = client.build()?.get(format!("{scheme}://{address}{ROUTE}"));
    let request = request.header(header::CONNECTION, "upgrade").header(header::UPGRADE, "ballista");
    let answer = request.header(EDITION_HEADER, edition()).send().await?;
    let theirs = match answer.status() {
        StatusCode::SWITCHING_PROTOCOLS => return Ok(answer.upgrade().await?),
        StatusCode::CONFLICT => answer.text().await?,
        _ => "it is another program or an earlier release".to_owned(),
    };
    Err(format!("{theirs}, and this program is {}: give both the same build", edition()).into())
}

struct Connection {
    link: Link,
    /// In Ballista.
    executor_id: String,
    /// The tasks that the executor has not reported yet. `None`: the connection has ended. It is locked during each poll,
    /// so that no task is placed after Ballista has taken the executor's tasks back.
    running: Mutex<Option<usize>>,
    /// A failed poll loses the reports of tasks, so it ends the connection.
    failed_poll: watch::Sender<String>,
}

impl Connection {
    fn new(link: Link, executor_id: String) -> Arc<Connection> {
        Arc::new(Connection { link, executor_id, running: Mutex::new(Some(0)), failed_poll: watch::Sender::default() })
    }

    /// Serves only polls, because Ballista's other methods accept queries. Returns why the connection has ended.
    async fn serve(self: Arc<Self>, stream: Upgraded) -> String {
        let mut failed_poll = self.failed_poll.subscribe();
        let connection = Arc::clone(&self);
        let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
            let connection = Arc::clone(&connection);
            let poll = tower::service_fn(move |request| Arc::clone(&connection).answer(request).boxed());
            let mut grpc = Grpc::new(ProstCodec::default()).max_decoding_message_size(usize::MAX);
            async move { Ok::<_, Infallible>(grpc.unary(poll, request).await) }.boxed()
        });
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.timer(TokioTimer::new()).keep_alive_interval(PING_INTERVAL).keep_alive_timeout(PING_TIMEOUT);
        let reason = tokio::select! {
            ended = builder.serve_connection(TokioIo::new(stream), service) => {
                ended.map_or_else(|error| root_cause(&error), |()| "the executor has stopped".to_owned())
            }
            _ = failed_poll.changed() => self.failed_poll.borrow().clone(),
        };
        *self.running.lock().await = None;
        let stopped = ExecutorStoppedParams { executor_id: self.executor_id.clone(), reason: reason.clone() };
        // It fails only if the scheduler has ended.
        let _ = self.link.server.executor_stopped(Request::new(stopped)).await;
        reason
    }

    async fn answer(self: Arc<Self>, request: Request<PollWorkParams>) -> Result<Response<PollWorkResult>, Status> {
        let answer = self.await_tasks(request.into_inner()).await;
        answer.map(Response::new).inspect_err(|status| drop(self.failed_poll.send_replace(status.message().to_owned())))
    }

    /// An idle executor has nothing to report, so its poll is answered only when there is a task.
    async fn await_tasks(&self, mut poll: PollWorkParams) -> Result<PollWorkResult, Status> {
        let Link { address, server, roster, stages, .. } = &self.link;
        let mut metadata = poll.metadata.ok_or_else(|| Status::invalid_argument("a poll names no executor"))?;
        metadata.id.clone_from(&self.executor_id);
        poll.task_status.iter_mut().for_each(|status| self.note(status));
        let mut stages = stages.clone();
        loop {
            stages.mark_unchanged();
            let mut locked = self.running.lock().await;
            let running = locked.as_mut().ok_or_else(|| Status::unavailable("the connection has ended"))?;
            *running = running.saturating_sub(poll.task_status.len());
            // An executor reports a task just before it frees its slot.
            let free_slots = poll.num_free_vcores.max((*running == 0).into());
            let num_free_vcores = if roster.borrow().gets_tasks(address) { free_slots } else { 0 };
            let task_status = std::mem::take(&mut poll.task_status);
            let poll = PollWorkParams { metadata: Some(metadata.clone()), num_free_vcores, task_status };
            let mut tasks = server.poll_work(Request::new(poll)).await?.into_inner().tasks;
            *running += tasks.len();
            if *running > 0 {
                // Drop DataFusion's settings, which no task reads.
                tasks.iter_mut().for_each(|task| task.props.clear());
                return Ok(PollWorkResult { tasks, jobs_to_clean: Vec::new() });
            }
            drop(locked);
            let _ = tokio::time::timeout(RETRY_LOOK_INTERVAL, stages.changed()).await;
        }
    }

    fn note(&self, status: &mut TaskStatus) {
        let Link { address, roster, .. } = &self.link;
        match &mut status.status {
            Some(TaskEnd::Successful(task)) => {
                task.executor_id.clone_from(&self.executor_id);
                let indexes = task.partitions.drain(..).map(|partition| partition.partition_id as usize);
                roster.send_modify(|roster| roster.finished.extend(indexes));
            }
            Some(TaskEnd::Failed(task)) => {
                roster.send_modify(|roster| roster.note_failure(address, TaskFailure::in_text(&task.error)));
            }
            _ => {}
        }
    }
}

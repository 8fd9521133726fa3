//! The side that answers.

use axum::Router;
use clicktally_archive::ArchiveStore;
use datafusion::common::exec_err;
use datafusion::error::DataFusionError;
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion_distributed::{DistributedExt, Worker, WorkerQueryContext};

use super::links::{EDITION_HEADER, ExecutorTls, Links, edition};
use crate::archive_session::archive_runtime;
use crate::batch::functions::counting_functions;
use crate::batch::verdicts_sql::MERGE_BYTES;
use crate::error::BillingError;

/// An executor, as a service of gRPC. It carries out any plan over the archive, so only schedulers and other executors
/// may reach it. `tls` is for its own calls to the others. All its queries together have `memory_bytes_max`.
///
/// # Errors
/// `Query` if there is no folder for temporary files.
pub fn executor_service(
    store: &ArchiveStore,
    memory_bytes_max: usize,
    tls: Option<ExecutorTls>,
) -> Result<Router, BillingError> {
    let session_of = move |query| std::future::ready(session(query, Links(tls.clone())));
    let worker = Worker::from_session_builder(session_of)
        .with_runtime_env(archive_runtime(store, memory_bytes_max)?)
        .with_version(edition());
    Ok(Router::new().fallback_service(worker.into_worker_server()))
}

fn session(query: WorkerQueryContext, links: Links) -> Result<SessionState, DataFusionError> {
    // The scheduler has asked already. But this executor may have been replaced since.
    let ours = edition();
    if query.headers.get(EDITION_HEADER).is_none_or(|theirs| *theirs != ours) {
        return exec_err!("this executor is {ours}, and its scheduler is not: give both the same build");
    }
    tracing::debug!("the executor takes a part of a query");
    let mut session = query.builder.with_distributed_channel_resolver(links).build();
    session.config_mut().options_mut().execution.sort_spill_reservation_bytes = MERGE_BYTES;
    for function in counting_functions() {
        session.register_udf(function.into())?;
    }
    Ok(session)
}

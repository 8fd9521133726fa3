//! The side that answers.

use std::num::NonZero;
use std::sync::Arc;

use axum::Router;
use clicktally_archive::ArchiveStore;
use clicktally_archive::work::{ListSource, Worker, edition};
use datafusion::common::exec_err;
use datafusion::error::DataFusionError;
use datafusion::execution::SessionState;
use datafusion_distributed::{DistributedExt, WorkerQueryContext};

use super::leaf::TaskCodec;
use super::links::EDITION_HEADER;
use crate::archive_session::archive_runtime;
use crate::error::BillingError;

/// Tasks have memory of their own.
const PLAN_BYTES_MAX: usize = 64 << 20;

/// An executor, as a service of gRPC. It reads and writes the archive for its callers, so only coordinators may reach it.
///
/// # Errors
/// `Query` if there is no folder for temporary files.
pub fn executor_service(
    store: &ArchiveStore,
    tasks_at_once: NonZero<usize>,
    lists: Option<ListSource>,
) -> Result<Router, BillingError> {
    let codec = TaskCodec(Some(Arc::new(Worker::new(store.clone(), tasks_at_once, lists))));
    let session_of = move |query| std::future::ready(session(query, codec.clone()));
    let service = datafusion_distributed::Worker::from_session_builder(session_of)
        .with_runtime_env(archive_runtime(store, PLAN_BYTES_MAX)?)
        .with_version(edition().to_owned());
    Ok(Router::new().fallback_service(service.into_worker_server()))
}

fn session(query: WorkerQueryContext, codec: TaskCodec) -> Result<SessionState, DataFusionError> {
    // The coordinator has asked already. But this executor may have been replaced since.
    let ours = edition();
    if query.headers.get(EDITION_HEADER).is_none_or(|theirs| *theirs != ours) {
        return exec_err!("this executor is {ours}, and its coordinator is not: give both the same build");
    }
    Ok(query.builder.with_distributed_user_codec(codec).build())
}

//! Both ends of the connection between the coordinator of a run and its executors.

use std::num::NonZero;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use axum::Router;
use clicktally_archive::work::{Executors, Job, ListSource, Step};
use clicktally_archive::{ArchiveError, ArchiveStore};
use futures::future::BoxFuture;

use crate::error::BillingError;

/// `clicktally_ballista::link` sets it.
pub static EXECUTOR_ENGINE: OnceLock<&dyn ExecutorEngine> = OnceLock::new();

const NOT_LINKED: BillingError = BillingError::NotLinked("Ballista");

/// Files of PEM. They are read for each connection, so they may change.
#[derive(Debug, Clone)]
pub struct ExecutorTls {
    /// The certificates that may sign those of executors.
    pub ca: PathBuf,
    /// What this machine shows.
    pub certificate: PathBuf,
    pub key: PathBuf,
}

pub trait ExecutorEngine: Sync {
    /// See [`fleet`].
    fn fleet(&self, addresses: Vec<String>, tls: Option<ExecutorTls>, is_required: bool) -> Arc<dyn Executors>;

    /// Calls an executor as a coordinator does, and gives it no task. The error is a message for the operator.
    fn probe(&self, address: String, tls: Option<ExecutorTls>) -> BoxFuture<'static, Result<(), String>>;

    /// An executor. It reads and writes the archive for its callers, so only coordinators may reach it.
    fn service(&self, store: &ArchiveStore, tasks_at_once: NonZero<usize>, lists: Option<ListSource>) -> Router;
}

/// # Errors
/// `NotLinked` in a program without the engine.
pub fn executor_engine() -> Result<&'static dyn ExecutorEngine, BillingError> {
    EXECUTOR_ENGINE.get().copied().ok_or(NOT_LINKED)
}

/// The executors at these addresses, each `HOST:PORT`. Without `tls`, connections are not encrypted. Unless
/// `is_required`, the coordinator runs the tasks that no executor can. In a program without the engine, each stage fails.
pub fn fleet(addresses: Vec<String>, tls: Option<ExecutorTls>, is_required: bool) -> Arc<dyn Executors> {
    match executor_engine() {
        Ok(engine) => engine.fleet(addresses, tls, is_required),
        Err(_) => Arc::new(NotLinked),
    }
}

#[derive(Debug)]
struct NotLinked;

#[async_trait]
impl Executors for NotLinked {
    async fn run(&self, _: Vec<Arc<Job>>, _: &Step<'_>) -> Result<Vec<Arc<Job>>, ArchiveError> {
        Err(ArchiveError::Scheduler(NOT_LINKED.into()))
    }
}

//! Runs the tasks of the nightly run on other machines, with Apache DataFusion Ballista.
//!
//! Ballista's scheduler is embedded in the coordinator, and places, tracks and retries the tasks. Each stage is one of its
//! jobs, with a partition for each task. Records do not travel with it: tasks exchange them through the archive's store.
//!
//! Ballista's executors poll their scheduler. But any node may coordinate, and only executors have a listed address. So
//! the coordinator opens each connection, and the executor then polls through it.
//!
//! *Reads* and *writes* what the tasks do. *Promises*: the objects of the same tasks on one machine. A sick executor
//! costs only its own tasks. *On restart*: an executor remembers nothing, and its tasks go to the others.
//!
//! A leaf crate, because Ballista is slow to build. Others reach it through `clicktally_billing::engines`.

mod plan;

mod executor;

mod connection;
mod fleet;
pub mod roster;
mod scheduler;

use std::num::NonZero;
use std::sync::Arc;

use axum::Router;
use clicktally_archive::ArchiveStore;
use clicktally_archive::work::{Executors, ListSource};
use clicktally_billing::engines::{EXECUTOR_ENGINE, ExecutorEngine, ExecutorTls};
use futures::future::BoxFuture;

pub use plan::TaskFailure;

/// Lets this program coordinate executors, and be one.
pub fn link() {
    EXECUTOR_ENGINE.get_or_init(|| &Ballista);
}

struct Ballista;

impl ExecutorEngine for Ballista {
    fn fleet(&self, addresses: Vec<String>, tls: Option<ExecutorTls>, is_required: bool) -> Arc<dyn Executors> {
        Arc::new(fleet::Fleet::new(addresses, tls, is_required))
    }

    fn probe(&self, address: String, tls: Option<ExecutorTls>) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move { connection::connect(&address, tls.as_ref()).await.map(drop) })
    }

    fn service(&self, store: &ArchiveStore, tasks_at_once: NonZero<usize>, lists: Option<ListSource>) -> Router {
        executor::executor_service(store, tasks_at_once, lists)
    }
}

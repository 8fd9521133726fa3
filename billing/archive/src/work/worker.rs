//! Runs tasks, in the coordinator's process or in an executor's.

use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use clicktally_fraud_marks::lists::Lists;
use tokio::sync::{Mutex, Semaphore};

use super::context::{Context, NewestShared};
use super::job::Job;
use super::task::Stage;
use crate::error::ArchiveError;
use crate::off_thread::off_thread;
use crate::store::ArchiveStore;

/// Reads the fraud lists as their files have them now. Blocks. `Err`: why they cannot be used.
pub type ListSource = Arc<dyn Fn() -> Result<Arc<Lists>, String> + Send + Sync>;

pub struct Worker {
    store: ArchiveStore,
    threads: Arc<Semaphore>,
    source: Option<ListSource>,
    /// The newest ones with their fingerprint.
    lists: Mutex<Option<(String, Arc<Lists>)>>,
    newest_shared: Arc<NewestShared>,
}

/// Tells a task's thread that nobody waits for it.
struct Waiting(Arc<AtomicBool>);

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Worker {
    pub fn new(store: ArchiveStore, tasks_at_once: NonZero<usize>, source: Option<ListSource>) -> Worker {
        Worker {
            store: store.with_own_traffic(),
            threads: Arc::new(Semaphore::new(tasks_at_once.get())),
            source,
            lists: Mutex::default(),
            newest_shared: Arc::default(),
        }
    }

    /// Returns their fingerprint.
    pub async fn use_lists(&self, lists: Arc<Lists>) -> String {
        let fingerprint = lists.fingerprint();
        *self.lists.lock().await = Some((fingerprint.clone(), lists));
        fingerprint
    }

    /// The lists that the job needs. `None`: this worker's files have others.
    async fn lists_of(&self, job: &Job) -> Option<Arc<Lists>> {
        let Some(wanted) = &job.lists else { return Some(Arc::default()) };
        let mut known = self.lists.lock().await;
        if known.as_ref().is_none_or(|(fingerprint, _)| fingerprint != wanted) {
            let source = self.source.clone()?;
            match tokio::task::spawn_blocking(move || source().map(|lists| (lists.fingerprint(), lists))).await.ok()? {
                Ok(read) => *known = Some(read),
                Err(error) => tracing::warn!(error, "the lists of [fraud] cannot be used"),
            }
        }
        known.as_ref().filter(|(fingerprint, _)| fingerprint == wanted).map(|(_, lists)| Arc::clone(lists))
    }

    /// Waits for a free thread, and runs the job.
    ///
    /// # Errors
    /// `OtherLists`; those of the task.
    pub async fn run(&self, stage: Stage, job: Arc<Job>) -> Result<(), ArchiveError> {
        let lists = self.lists_of(&job).await.ok_or(ArchiveError::OtherLists)?;
        let thread = Arc::clone(&self.threads).acquire_owned().await.expect("the semaphore is never closed");
        self.store.require_identity().await?;
        // An executor may have finished it, and failed before it could say so.
        if self.store.receipt(&job.name).await?.is_some() {
            return Ok(());
        }
        let (store, waiting) = (self.store.clone(), Waiting(Arc::default()));
        let (is_abandoned, newest_shared) = (Arc::clone(&waiting.0), Arc::clone(&self.newest_shared));
        let run = off_thread(move || {
            let _thread = thread;
            Context::run(stage.run, &job, &store, lists, &is_abandoned, &newest_shared)
        });
        match run.await {
            Err(error) => Err(self.store.after_error(error).await),
            done => done,
        }
    }
}

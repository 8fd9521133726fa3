//! Runs tasks, in the coordinator's process or in an executor's.

use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clicktally_fraud_marks::lists::Lists;
use clicktally_proto::fault;
use tokio::sync::{Mutex, Semaphore, oneshot, watch};

use super::context::{Context, NewestShared};
use super::job::Job;
use super::task::Stage;
use super::thread_time::ThreadTime;
use crate::error::ArchiveError;
use crate::off_thread::off_thread;
use crate::slow_down::PATIENCE;
use crate::store::ArchiveStore;

/// A task whose thread has not run for so long hangs. Requests to a bucket end by themselves, but may wait for longer.
const HANG_IN_FOLDER: Duration = Duration::from_secs(2 * 60);
const HANG_IN_BUCKET: Duration = PATIENCE.saturating_mul(3);
/// For a task that a test holds.
const HANG_IN_TEST: Duration = Duration::from_secs(1);

/// Reads the fraud lists as their files have them now. Blocks. `Err`: why they cannot be used.
pub type ListSource = Arc<dyn Fn() -> Result<Arc<Lists>, String> + Send + Sync>;

pub struct Worker {
    store: ArchiveStore,
    threads: Arc<Semaphore>,
    source: Option<ListSource>,
    /// The newest ones with their fingerprint.
    lists: Mutex<Option<(String, Arc<Lists>)>>,
    newest_shared: Arc<NewestShared>,
    /// The threads that hang. They cannot be ended, so no task runs until they have returned.
    hung: watch::Sender<usize>,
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
            hung: watch::Sender::default(),
        }
    }

    /// Returns their fingerprint.
    #[clicktally_proto::boxed]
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
    /// `OtherLists`; `Hung`; those of the task.
    #[clicktally_proto::boxed]
    pub async fn run(&self, stage: Stage, job: Arc<Job>) -> Result<(), ArchiveError> {
        let mut hung = self.hung.subscribe();
        let hangs = async move { hung.wait_for(|threads| *threads > 0).await.is_ok() };
        tokio::select! {
            biased;
            true = hangs => Err(ArchiveError::Hung { location: self.store.location().to_owned() }),
            ended = self.run_on_thread(stage, job) => ended,
        }
    }

    async fn run_on_thread(&self, stage: Stage, job: Arc<Job>) -> Result<(), ArchiveError> {
        let lists = self.lists_of(&job).await.ok_or(ArchiveError::OtherLists)?;
        let thread = Arc::clone(&self.threads).acquire_owned().await.expect("the semaphore is never closed");
        let store = self.store.clone();
        let is_held = fault::holds("task", 0);
        let hang = match store.folder() {
            _ if is_held => HANG_IN_TEST,
            Some(_) => HANG_IN_FOLDER,
            None => HANG_IN_BUCKET,
        };
        let waiting = Waiting(Arc::default());
        let (is_abandoned, newest_shared) = (Arc::clone(&waiting.0), Arc::clone(&self.newest_shared));
        tokio::spawn(watched(hang, self.hung.clone(), move || {
            let _thread = thread;
            if is_held {
                std::thread::sleep(HANG_IN_BUCKET);
            }
            Context::run(stage.run, &job, &store, lists, &is_abandoned, &newest_shared)
        }))
        .await?
    }
}

/// Runs blocking work, and counts it in `hung` from when its thread has not run for the time `hang` until it returns.
pub async fn watched(
    hang: Duration,
    hung: watch::Sender<usize>,
    work: impl FnOnce() -> Result<(), ArchiveError> + Send + 'static,
) -> Result<(), ArchiveError> {
    let (begins, thread_time) = oneshot::channel();
    let mut run = std::pin::pin!(off_thread(move || {
        let _ = begins.send(ThreadTime::of_this_thread());
        work()
    }));
    let stops = async {
        thread_time.await.ok()??.stops_for(hang).await;
        Some(())
    };
    tokio::select! {
        ended = &mut run => return ended,
        Some(()) = stops => {}
    }
    hung.send_modify(|threads| *threads += 1);
    let ended = run.await;
    hung.send_modify(|threads| *threads -= 1);
    ended
}

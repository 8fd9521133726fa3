//! The clicks of links whose browsers wait, until PostgreSQL is asked for all of them at once.

use std::sync::Arc;

use clicktally_database::billing::followed_links::FollowedLink;
use clicktally_proto::click::record::Click;
use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockReadGuard, RwLock, oneshot};

/// A click of a link or a tracker.
#[derive(Debug)]
pub(crate) struct Visit {
    pub(crate) click: Click,
    /// A hash of all that tells visitors apart. It is never stored.
    pub(crate) visitor: u64,
}

/// Its browser waits until the sender is dropped.
type Queued = (FollowedLink, Visit, oneshot::Sender<()>);

/// It holds the clicks of some milliseconds.
#[derive(Debug, Default)]
pub struct LinkQueue {
    waiting: Mutex<Vec<Queued>>,
    writers: Arc<RwLock<()>>,
}

impl LinkQueue {
    /// If the queue was empty, the caller must have it taken, and hold the guard until the clicks are written.
    pub(crate) async fn push(&self, queued: Queued) -> Option<OwnedRwLockReadGuard<()>> {
        let guard = self.writing().await;
        let mut waiting = self.waiting.lock();
        waiting.push(queued);
        (waiting.len() == 1).then_some(guard)
    }

    /// A node that stops waits for the holder of this guard.
    pub(crate) async fn writing(&self) -> OwnedRwLockReadGuard<()> {
        Arc::clone(&self.writers).read_owned().await
    }

    pub(crate) fn take(&self) -> Vec<Queued> {
        std::mem::take(&mut self.waiting.lock())
    }

    /// For a node that stops: waits until every click of a link or a tracker is in the log or the spool.
    pub async fn until_written(&self) {
        drop(self.writers.write().await);
    }
}

//! The clicks of links and trackers whose browsers wait, until one task writes all of them.

use std::sync::Arc;

use clicktally_database::billing::followed_links::FollowedLink;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::unusable::Unusable;
use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockReadGuard, RwLock, oneshot};

use crate::quality::doubt::Doubt;

/// A click of a link or a tracker.
#[derive(Debug)]
pub(crate) struct Visit {
    pub(crate) click: Click,
    /// A hash of all that tells visitors apart. It is never stored.
    pub(crate) visitor: u64,
    /// The name under which data quality shows the click.
    pub(crate) source: &'static str,
    /// Why a tracker's click lacks some fields.
    pub(crate) doubts: Vec<Doubt>,
    /// The signed fields that were left out.
    pub(crate) dropped: Vec<(&'static str, Unusable)>,
    /// The link that this click uses up. `None` for a tracker and for a robot.
    pub(crate) once: Option<FollowedLink>,
}

/// Its browser waits until the sender is dropped.
pub(crate) type Queued = (Visit, oneshot::Sender<()>);

/// It holds the clicks of some milliseconds.
#[derive(Debug, Default)]
pub struct LinkQueue {
    waiting: Mutex<Vec<Queued>>,
    writers: Arc<RwLock<()>>,
}

impl LinkQueue {
    /// Returns whether the queue was empty. The caller must then have it taken.
    pub(crate) fn push(&self, queued: Queued) -> bool {
        let mut waiting = self.waiting.lock();
        waiting.push(queued);
        waiting.len() == 1
    }

    /// A node that stops waits for the holder of this guard. `None`: the node has stopped taking requests.
    pub(crate) fn writing(&self) -> Option<OwnedRwLockReadGuard<()>> {
        Arc::clone(&self.writers).try_read_owned().ok()
    }

    pub(crate) fn take(&self) -> Vec<Queued> {
        std::mem::take(&mut self.waiting.lock())
    }

    /// For a node that stops: waits until every click of a link or a tracker is in the log or the spool.
    #[clicktally_proto::boxed]
    pub async fn until_written(&self) {
        drop(self.writers.write().await);
    }
}

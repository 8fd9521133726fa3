//! The clicks of links whose browsers have gone on, until PostgreSQL is asked for all of them at once.

use clicktally_database::billing::followed_links::FollowedLink;
use clicktally_proto::click::record::Click;
use parking_lot::Mutex;

/// A click of a link or a tracker.
#[derive(Debug)]
pub(crate) struct Visit {
    pub(crate) click: Click,
    /// A hash of all that tells visitors apart. It is never stored.
    pub(crate) visitor: u64,
}

/// It holds the clicks of some milliseconds.
#[derive(Debug, Default)]
pub struct LinkQueue(Mutex<Vec<(FollowedLink, Visit)>>);

impl LinkQueue {
    /// Returns whether the queue was empty. The caller must then have it taken.
    pub(crate) fn push(&self, link: FollowedLink, visit: Visit) -> bool {
        let mut queue = self.0.lock();
        queue.push((link, visit));
        queue.len() == 1
    }

    pub(crate) fn take(&self) -> Vec<(FollowedLink, Visit)> {
        std::mem::take(&mut self.0.lock())
    }
}

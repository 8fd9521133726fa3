//! CT-19: a log reaches back to the snapshot before the newest, so that a rotten snapshot only costs a longer replay. A
//! peer's snapshot replaces everything before it.

use super::{Invariant, Violation};

/// The durable snapshots of one replica, by the last log index in each.
#[derive(Debug, Default, Clone)]
pub struct SnapshotReach {
    newest: Option<u64>,
    /// The log may be forgotten up to this index.
    fallback: Option<u64>,
}

impl SnapshotReach {
    /// It was made from the replica's own state.
    pub fn built(&mut self, index: u64) {
        if self.newest < Some(index) {
            self.fallback = self.fallback.max(self.newest);
            self.newest = Some(index);
        }
    }

    /// A peer sent it.
    pub fn received(&mut self, index: u64) {
        self.newest = self.newest.max(Some(index));
        self.fallback = self.fallback.max(Some(index));
    }

    /// Entries up to and including `forgotten` are forgotten; others are kept.
    pub fn check(&self, forgotten: u64) -> Option<Violation> {
        let detail = || format!("the log is forgotten up to {forgotten}, and the snapshots are {self:?}");
        (Some(forgotten) > self.fallback).then(|| Violation { invariant: Invariant::LogReachesBack, detail: detail() })
    }
}

//! Several nodes in one process, over real localhost HTTP/2 and a real log on disk; and one node that crashes, or whose
//! disk fails.

#![allow(clippy::disallowed_methods)] // A test reads and changes files below the Storage seam.

mod failover;
mod learners;
mod links;
mod log_damage;
mod members;
mod replication;
mod snapshots;
mod world;

mod crash_points;
mod log_size;
mod one_node;
mod releases;
mod storage_faults;

/// Each running child process holds this lock for reading.
static CHILDREN: parking_lot::RwLock<()> = parking_lot::RwLock::new(());

/// Call this before opening a log again. A starting child shares all open files of this process for a moment, so it may
/// still hold the lock of a log that another test has closed.
pub(crate) fn wait_for_children() {
    drop(CHILDREN.write());
}

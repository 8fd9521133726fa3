//! The threads of Raft and of its connections. No heartbeat waits there behind a request, a report or the archive.

use std::io;
use std::num::NonZero;

use tokio::runtime::{Builder, Handle, Runtime};

/// These threads only pass messages: blocking threads apply entries and build snapshots.
const GROUPS_PER_THREAD: usize = 8;

/// Runs until dropped.
pub(super) struct RaftThreads {
    pub(super) handle: Handle,
    /// `None` only while this is dropped.
    runtime: Option<Runtime>,
}

impl RaftThreads {
    pub(super) fn start(groups: u16) -> io::Result<RaftThreads> {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let threads = usize::from(groups).div_ceil(GROUPS_PER_THREAD).clamp(1, cores);
        let runtime = Builder::new_multi_thread().worker_threads(threads).thread_name("raft").enable_all().build()?;
        Ok(RaftThreads { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }
}

impl Drop for RaftThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

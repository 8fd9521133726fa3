//! The CPU time of a thread. It tells what a task has cost, and whether the task still runs.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Duration;

/// A stop is counted in looks and not by the clock, so that a process which was frozen finds no stop when it resumes.
const LOOKS: u32 = 12;

/// Any thread may read it.
pub(super) struct ThreadTime(File);

impl ThreadTime {
    /// `None` where the system does not tell.
    pub(super) fn of_this_thread() -> Option<ThreadTime> {
        File::open("/proc/thread-self/schedstat").ok().map(ThreadTime)
    }

    /// 0 where the system does not count.
    pub(super) fn nanos(&self) -> u64 {
        let mut text = [0; 64];
        let length = self.0.read_at(&mut text, 0).unwrap_or(0);
        String::from_utf8_lossy(&text[..length]).split(' ').next().and_then(|nanos| nanos.parse().ok()).unwrap_or(0)
    }

    /// Ends when the thread has not run for this long.
    pub(super) async fn stops_for(&self, length: Duration) {
        let (mut before, mut equal_looks) = (0, 0);
        while equal_looks < LOOKS {
            tokio::time::sleep(length / LOOKS).await;
            let now = self.nanos();
            equal_looks = if now == before && now > 0 { equal_looks + 1 } else { 0 };
            before = now;
        }
    }
}

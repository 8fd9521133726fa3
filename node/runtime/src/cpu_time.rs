//! CPU time of a process, or of this process's threads by name, from procfs.

use std::fs;
use std::time::Duration;

/// The unit of procfs, which is fixed for user space on every Linux this runs on.
const TICK: Duration = Duration::from_millis(10);

/// Returns user and system time of all threads of this process, including those that have ended.
pub fn of_process() -> Duration {
    of(std::process::id()).unwrap_or_default()
}

/// Returns the same for any process; `None` if there is no such process.
pub fn of(pid: u32) -> Option<Duration> {
    fs::read_to_string(format!("/proc/{pid}/stat")).ok().and_then(|stat| ticks(&stat)).map(in_time)
}

/// Adds the time of its children that have ended: fields 16 and 17.
pub fn with_ended_children(pid: u32) -> Option<Duration> {
    fs::read_to_string(format!("/proc/{pid}/stat")).ok().and_then(|stat| sum_of_times(&stat, 4)).map(in_time)
}

/// Returns the same for the living threads whose names begin with `prefix` (procfs keeps 15 bytes of a name).
pub fn of_threads(prefix: &str) -> Duration {
    let Ok(threads) = fs::read_dir("/proc/self/task") else { return Duration::ZERO };
    let ticks = threads.flatten().filter_map(|thread| {
        let stat = fs::read_to_string(thread.path().join("stat")).ok()?;
        let name = stat.split_once('(')?.1.rsplit_once(')')?.0;
        if name.starts_with(prefix) { ticks(&stat) } else { None }
    });
    in_time(ticks.sum())
}

fn in_time(ticks: u32) -> Duration {
    TICK * ticks
}

/// Parses fields 14 and 15 of proc(5) `stat`; the name before them may hold spaces and brackets.
fn ticks(stat: &str) -> Option<u32> {
    sum_of_times(stat, 2)
}

fn sum_of_times(stat: &str, count: usize) -> Option<u32> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    (0..count).map(|_| fields.next()?.parse::<u32>().ok()).sum()
}

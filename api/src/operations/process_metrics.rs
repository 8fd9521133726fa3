//! The standard `process_*` metrics of Prometheus, from procfs. A figure that cannot be read is left out.

use std::fs;
use std::sync::OnceLock;

use clicktally_proto::clock::Clock;

/// The unit of procfs, which is fixed for user space.
const TICKS_PER_S: f64 = 100.0;

/// Returns them in the text format. It blocks for as long as it takes to list the open files.
pub(super) fn lines(clock: &dyn Clock) -> String {
    // Kept, so that a step of the wall clock does not look like a restart.
    static STARTED_S: OnceLock<u64> = OnceLock::new();
    let started_s = *STARTED_S.get_or_init(|| (clock.now_ms() / 1_000).saturating_sub(clock.monotonic().as_secs()));
    let read = |file: &str| fs::read_to_string(format!("/proc/self/{file}")).unwrap_or_default();
    let status = read("status");
    let resident_bytes = number_after(&status, "VmRSS:").map(|kib| kib * 1_024.0);
    let open_files = fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as f64);
    let figures = [
        ("cpu_seconds_total", "counter", "User and system CPU time", cpu_seconds(&read("stat"))),
        ("resident_memory_bytes", "gauge", "Resident memory", resident_bytes),
        ("threads", "gauge", "Threads of the process", number_after(&status, "Threads:")),
        ("open_fds", "gauge", "Open file descriptors", open_files),
        ("max_fds", "gauge", "The limit of open file descriptors", number_after(&read("limits"), "Max open files")),
        ("start_time_seconds", "gauge", "When the process started, in Unix time", Some(started_s as f64)),
    ];
    let shown = figures.into_iter().filter_map(|(name, kind, help, value)| {
        Some(format!("# HELP process_{name} {help}\n# TYPE process_{name} {kind}\nprocess_{name} {}\n", value?))
    });
    shown.collect()
}

fn number_after(text: &str, label: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
}

/// Fields 14 and 15 of proc(5) `stat`; the name before them may hold spaces and brackets.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let mut ticks = stat.rsplit_once(')')?.1.split_whitespace().skip(11).map(|field| field.parse::<f64>().ok());
    Some((ticks.next()?? + ticks.next()??) / TICKS_PER_S)
}

#[cfg(test)]
mod tests {
    use clicktally_proto::clock::SystemClock;

    use super::*;

    #[test]
    fn every_figure_of_this_process_is_read() {
        let page = lines(&SystemClock);
        assert_eq!(page.lines().filter(|line| line.starts_with("process_")).count(), 6, "{page}");
        assert!(number_after(&page, "process_open_fds") < number_after(&page, "process_max_fds"), "{page}");
        assert!(number_after(&page, "process_resident_memory_bytes") > Some(1e6), "{page}");
    }

    #[test]
    fn cpu_time_is_user_plus_system_time_whatever_the_name() {
        assert_eq!(cpu_seconds("7 (a) b) S 1 2 3 4 5 6 7 8 9 10 5000000000 150 8 9"), Some(50_000_001.5));
        assert_eq!(cpu_seconds(""), None);
    }
}

//! CPU time from procfs.

use std::time::Duration;

use clicktally_runtime::cpu_time::{of_process, of_threads};

const NAME: &str = "a b) c";

/// Fields 14 and 15 of proc(5) `stat`, for the calling thread, which has that name.
fn own_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
    let from_field_3 = stat.split_once(&format!("({NAME}) ")).unwrap().1.split(' ');
    Duration::from_millis(10) * from_field_3.skip(11).take(2).map(|ticks| ticks.parse::<u32>().unwrap()).sum()
}

#[test]
fn times_are_read_behind_any_name() {
    let measure = || {
        while own_time() < Duration::from_millis(50) {}
        [own_time(), of_threads(NAME), own_time()]
    };
    let times = std::thread::Builder::new().name(NAME.to_owned()).spawn(measure).unwrap().join().unwrap();
    assert!(times.is_sorted(), "{times:?}");
    assert!(of_process() >= of_threads("no thread is named like this"));
}

//! The wall clock of every process of the journey.
//!
//! A tracker dates its click on arrival, and only a day that is over can be billed. So days must pass, for the nodes
//! and also for Kafka and PostgreSQL. libfaketime adds the offset in one file to all their clocks. The journey thus
//! has the same dates whenever it runs, and never waits for a window to close. Monotonic clocks stay true.

use std::path::Path;

use clicktally_chaos::faketime;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::{format_time, parse_time};

pub(super) const MONTH: &str = "2026-11";
pub(super) const FIRST_DAY: &str = "2026-11-29";
pub(super) const SECOND_DAY: &str = "2026-11-30";
pub(super) const INVOICE_DAY: &str = "2026-12-01";
/// The exclusive end of the journey's days.
pub(super) const END: &str = "2026-12-02";

const OFFSET_FILE: &str = "FAKETIME_TIMESTAMP_FILE";

/// Begins the first day. Returns the environment that puts a process and its children on the calendar.
pub(super) fn create(file: &Path) -> Vec<(&str, &str)> {
    write_offset(file, seconds_until(FIRST_DAY));
    let mut environment = faketime::environment().expect(faketime::MISSING).to_vec();
    environment.extend([
        (OFFSET_FILE, file.to_str().unwrap()),
        // Each process reads the file again in every new second.
        ("FAKETIME_CACHE_DURATION", "0"),
        // With that workaround on, Java's timed waits return at once, and Kafka takes all cores.
        ("FAKETIME_FORCE_MONOTONIC_FIX", "0"),
        // Java and Python validate their caches by the times of files.
        ("NO_FAKE_STAT", "1"),
    ]);
    environment
}

/// Whether this process is on the calendar.
pub(super) fn is_in_force() -> bool {
    std::env::var_os(OFFSET_FILE).is_some()
}

/// In RFC 3339.
pub(super) fn now() -> String {
    format_time(SystemClock.now_ms())
}

pub(super) fn today() -> String {
    now()[..10].to_owned()
}

/// Moves all clocks forward to this day.
pub(super) async fn advance_to(day: &str) {
    let file = std::env::var(OFFSET_FILE).unwrap();
    let offset_s: i64 = std::fs::read_to_string(&file).unwrap().parse().unwrap();
    write_offset(Path::new(&file), offset_s + seconds_until(day));
    let has_begun = async || if seconds_until(day) < 0 { Ok(()) } else { Err(now()) };
    eventually("every process has the new day", HANG_MAX, has_begun).await.unwrap();
}

/// Each day of the journey begins at 03:00, when the nightly run is due by default.
fn seconds_until(day: &str) -> i64 {
    let begin_ms = parse_time(&format!("{day}T03:00:00Z")).unwrap();
    (begin_ms / 1_000).cast_signed() - (SystemClock.now_ms() / 1_000).cast_signed()
}

/// Replaces the file in one step, because a process that found it empty would return to the true time.
fn write_offset(file: &Path, offset_s: i64) {
    let next = file.with_extension("next");
    std::fs::write(&next, format!("{offset_s:+}")).unwrap();
    std::fs::rename(next, file).unwrap();
}

//! `[nightly]`: when the cluster bills by itself.

use clicktally_billing::nights::Schedule;

use super::bound::{SCHEDULE, Switch, TIME_ZONE};
use super::error::{ConfigError, invalid};
use super::section::section;

/// A Unix time in seconds is below this time in milliseconds.
const YEAR_2000_MS: u64 = 946_684_800_000;
const YEAR_2100_MS: u64 = 4_102_444_800_000;

section! {
    #[derive(Debug)]
    ["nightly"] pub struct NightlySection {
        /// When the nightly run starts: it bills, reconciles, finalises and proves all days that are over. One node
        /// with the role `archive` runs it. Empty: an operator runs these steps with `clicktally billing`.
        pub schedule: String = String::new(), in SCHEDULE;
        /// The time zone of `schedule`.
        pub time_zone: String = "UTC".to_owned(), in TIME_ZONE;
        /// A run that was due before this Unix time does not start. 0: a node that starts makes up for the newest run
        /// at once.
        pub not_before_ms: u64 = 0, in 0..=YEAR_2100_MS;
        /// A final day with few late clicks is billed again once a week, before an invoice, or with
        /// `billing night --late-clicks`, instead of every night. Reports name the days that wait.
        pub defers_late_clicks: bool = false, in Switch;
    }
}

impl NightlySection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        if (1..YEAR_2000_MS).contains(&self.not_before_ms) {
            return invalid(
                "nightly.not_before_ms is before the year 2000, and would postpone nothing: give milliseconds",
            );
        }
        self.check_keys()
    }

    /// `None`: nothing is scheduled.
    pub fn schedule(&self) -> Option<Schedule> {
        Schedule::new(&self.schedule, &self.time_zone).ok().filter(|_| !self.schedule.is_empty())
    }
}

//! `[nightly]`: when the cluster bills by itself.

use clicktally_billing::nights::Schedule;

use super::bound::{SCHEDULE, TIME_ZONE};
use super::error::ConfigError;
use super::section::section;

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
    }
}

impl NightlySection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()
    }

    /// `None`: nothing is scheduled.
    pub fn schedule(&self) -> Option<Schedule> {
        Schedule::new(&self.schedule, &self.time_zone).ok().filter(|_| !self.schedule.is_empty())
    }
}

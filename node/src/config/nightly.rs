//! `[nightly]`: when the cluster bills by itself.

use clicktally_billing::nights::Schedule;

use super::bound::{SCHEDULE, TIME_ZONE};
use super::error::ConfigError;
use super::section::section;

section! {
    #[derive(Debug)]
    ["nightly"] pub struct NightlySection {
        /// When the nightly run starts: it bills, reconciles, finalises and proves all days that are over. One node
        /// with the role `archive` runs it. Empty: an operator runs these steps with `clicktally billing`.
        pub schedule: String = String::new(), in SCHEDULE;
        /// The time zone of `schedule`.
        pub time_zone: String = "UTC".to_owned(), in TIME_ZONE;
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

//! `[nightly]`: when the cluster bills by itself.

use clicktally_billing::nights::Schedule;

use super::bound::{SCHEDULE, Switch, TIME_ZONE};
use super::error::ConfigError;
use super::section::section;

section! {
    #[derive(Debug)]
    ["nightly"] pub struct NightlySection {
        /// When the nightly run starts: it bills, reconciles, finalises and proves all days that are over. One node
        /// with the role `archive` runs it. Empty: an operator runs these steps with `clicktally billing`.
        pub schedule: String = "0 3 * * *".to_owned(), in SCHEDULE;
        /// The time zone of `schedule`.
        pub time_zone: String = "UTC".to_owned(), in TIME_ZONE;
        /// A final day with few late clicks is billed again once a week, before an invoice, or with
        /// `billing night --late-clicks`, instead of every night. Reports name the days that wait.
        pub defers_late_clicks: bool = false, in Switch;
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

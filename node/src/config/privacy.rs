//! `[privacy]`: how much personal data is stored, and for how long.

use super::bound::Switch;
use super::error::{ConfigError, invalid};
use super::section::section;

/// A century.
const DAYS_MAX: u32 = 36_500;
/// Kafka keeps a record for at least a week, and a segment takes a day to close.
const LOG_DAYS_MIN: u32 = 8;

section! {
    #[derive(Debug)]
    ["privacy"] pub struct PrivacySection {
        /// The personal fields of archived clicks are erased after so many days. 0: never.
        pub personal_days: u32 = 0, in 0..=DAYS_MAX;
        /// Archive files are deleted after so many days. Their days cannot be billed or proven again. 0: never.
        pub archive_days: u32 = 0, in 0..=DAYS_MAX;
        /// How long the archive's bucket, or a replica of it, keeps a deleted file. The date on an erasure's receipt
        /// counts it. It changes no bucket. 0: there are no old versions and no replicas.
        pub old_versions_days: u32 = 0, in 0..=DAYS_MAX;
        /// Damaged files of the spool are deleted after so many days, which the date on an erasure's receipt counts.
        /// 0: never.
        pub set_aside_days: u32 = 0, in 0..=DAYS_MAX;
        /// The longest that Kafka may keep personal data: `retention.ms` plus `segment.ms`, in days. It is checked, and
        /// changes no topic. At least 8, or 0 for no check.
        pub log_days_max: u32 = 10, in 0..=DAYS_MAX;
        /// Stores only the network of an address: /24 of IPv4, /48 of IPv6. The country and the deny lists use the whole
        /// address first.
        pub truncate_addresses: bool = false, in Switch;
    }
}

impl PrivacySection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()?;
        if (1..LOG_DAYS_MIN).contains(&self.log_days_max) {
            return invalid(format!(
                "privacy.log_days_max must be at least {LOG_DAYS_MIN}, or 0 for no check: the topics need a retention \
                 of a week, and a day for a segment"
            ));
        }
        Ok(())
    }
}

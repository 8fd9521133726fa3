//! `[billing]`: how the batch counts a day.

use std::num::NonZero;
use std::time::Duration;

use clicktally_billing::batch::{BatchOptions, Counting, ExecutorTls, Executors};

use super::bound::{OPTIONAL_ADDRESSES, OPTIONAL_FILE};
use super::error::ConfigError;
use super::section::section;

/// The log keeps a record for a week, so a repeat rarely comes later.
const REPEATS_DAYS_MAX: u64 = 90;
const MEMORY_MIB_MAX: usize = 1 << 20;
const SHARDS_AT_ONCE_MAX: usize = 256;

section! {
    #[derive(Debug)]
    ["billing"] pub struct BillingSection {
        /// A click is billed once, even if its duplicates have other event times and arrive up to this many days later.
        /// Each extra day makes a run compare the ids of one more day.
        pub repeats_within_days: u64 = 7, in 0..=REPEATS_DAYS_MAX;
        /// A run's memory limit for the clicks of one shard, and separately for verdicts. A larger shard is counted in
        /// parts, and further verdicts go to a temporary file.
        pub memory_mib: usize = 512, in 16..=MEMORY_MIB_MAX;
        /// How many shards a run reviews and counts at once. Each takes a core, and `memory_mib`.
        pub shards_at_once: usize = 1, in 1..=SHARDS_AT_ONCE_MAX;
        /// The addresses of `clicktally billing executor` processes. If set, a run counts with SQL, and they execute
        /// all billing SQL. They are called with the certificates of `[cluster]`. Empty: one machine does all the work.
        pub executors: String = String::new(), in OPTIONAL_ADDRESSES;
        /// A file with the URL of a webhook, which gets a POST for each reconciliation that pages. It may change while
        /// the node runs.
        pub alert_url_file: String = String::new(), in OPTIONAL_FILE;
    }
}

impl BillingSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()
    }

    pub(super) fn options(&self, tls: Option<ExecutorTls>) -> BatchOptions {
        let addresses = self.executors.split(',').map(|address| address.trim().to_owned()).collect();
        let executors = (!self.executors.is_empty()).then(|| Executors::new(addresses, tls));
        BatchOptions {
            counting: if executors.is_some() { Counting::Sql } else { Counting::Scan },
            executors,
            repeats_within: Duration::from_secs(self.repeats_within_days * 24 * 3_600),
            memory_bytes_max: self.memory_mib << 20,
            shards_at_once: NonZero::new(self.shards_at_once).unwrap_or(NonZero::<usize>::MIN),
            ..BatchOptions::default()
        }
    }
}

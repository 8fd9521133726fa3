//! `[access]`: who may call this node.

use super::bound::{OPTIONAL_FILE, Switch};
use super::error::ConfigError;
use super::section::section;

section! {
    #[derive(Debug)]
    ["access"] pub struct AccessSection {
        /// The file with the keys of callers and the issuers of their tokens; the same on every node.
        /// `clicktally access` creates it, and a change takes effect within seconds. Empty: every caller may do
        /// everything.
        pub file: String = String::new(), in OPTIONAL_FILE;
        /// Retention of the audit log of changes: seven years by default.
        pub changes_kept_days: u32 = 2_557, in 1..=36_525;
        /// Retention of the audit log of reads.
        pub reads_kept_days: u32 = 366, in 1..=36_525;
        /// Senders of clicks need a key or a token of the role `ad_server`, instead of one of `[[sources]]`. Its name
        /// is their source.
        pub covers_capture: bool = false, in Switch;
        /// How many requests a second each caller of `POST /v1/dsp/signals` may send to this node.
        pub dsp_requests_per_s_max: u32 = 10_000, in 1..=1_000_000;
    }
}

impl AccessSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()
    }
}

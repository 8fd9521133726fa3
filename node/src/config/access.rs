//! `[access]`: who may call this node.

use super::admin::AdminSection;
use super::bound::{OPTIONAL_FILE, Switch};
use super::error::{ConfigError, invalid};
use super::is_loopback;
use super::node::NodeSection;
use super::section::section;

section! {
    #[derive(Debug)]
    ["access"] pub struct AccessSection {
        /// The file with the keys of callers and the issuers of their tokens; the same on every node.
        /// `clicktally access` creates it, and a change takes effect within seconds. Senders of clicks need a key
        /// too. Empty: the node answers only direct requests from its own machine, and those may do everything.
        pub file: String = String::new(), in OPTIONAL_FILE;
        /// Retention of the audit log of changes: seven years by default.
        pub changes_kept_days: u32 = 2_557, in 1..=36_525;
        /// Retention of the audit log of reads.
        pub reads_kept_days: u32 = 366, in 1..=36_525;
        /// Keys always cover clicks, so `false` is refused. Write `true` for as long as 0.4.0 may read the same file,
        /// which takes clicks from anybody without it.
        pub covers_capture: bool = true, in Switch;
        /// How many requests a second each caller of `POST /v1/dsp/signals` may send to this node.
        pub dsp_requests_per_s_max: u32 = 10_000, in 1..=1_000_000;
    }
}

impl AccessSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()
    }

    /// Without keys a node would refuse every request of another host, which its operator must learn before the start.
    pub(super) fn check_listeners(&self, node: &NodeSection, admin: &AdminSection) -> Result<(), ConfigError> {
        let is_public = |address: &str| address.parse().is_ok_and(|address| !is_loopback(address));
        let listeners = [("node.http_listen", &node.http_listen), ("admin.listen", &admin.listen)];
        match listeners.into_iter().find(|(_, address)| is_public(address)) {
            Some((key, _)) if self.file.is_empty() => invalid(format!(
                "other hosts can reach {key}, so callers need keys: make one with `clicktally access create NAME \
                 --role operator` and set access.file, or listen on 127.0.0.1"
            )),
            _ => Ok(()),
        }
    }
}

//! `[capture]`: what a node that takes clicks adds to them.

use clicktally_capture::arrival::BEHIND_MAX_MS;

use super::bound::{OPTIONAL_FILE, OPTIONAL_FOLDER, Origins};
use super::error::ConfigError;
use super::section::section;

section! {
    #[derive(Debug)]
    ["capture"] pub struct CaptureSection {
        /// A file in the MMDB format, such as GeoLite2 or DB-IP. Clicks that name no country and no region get those of
        /// their address. Read at the start.
        pub places_file: String = String::new(), in OPTIONAL_FILE;
        /// The key file for signed links (`GET /v1/click`, docs/guides/links.md), the same on every node.
        /// `clicktally link add-key` creates it, and a change takes effect within seconds. Empty: signed links and
        /// signed prices (docs/guides/prices.md) are not accepted; a secondary region then copies the primary's keys.
        pub link_keys: String = String::new(), in OPTIONAL_FILE;
        /// The number of proxies in front of this node, each of which adds its client to `X-Forwarded-For`. A proxy with
        /// a private address is believed also beyond that number, but a CDN is not (docs/operating/security.md).
        pub trusted_proxies: u8 = 0, in 0..=8;
        /// The most clicks a second that one client address may send to this node; 0: any number. An IPv6 client is a
        /// /64 network. Sources with a token and programs of this machine have no limit.
        pub clicks_per_s_max: u32 = 1_000, in 0..=1_000_000;
        /// How old a click or an impression from a sender without a key or token may be. Other senders may deliver clicks for
        /// `billing.repeats_within_days`.
        pub anonymous_age_max_s: u64 = BEHIND_MAX_MS / 1_000, in 1..=7 * 24 * 60 * 60;
        /// The web origins whose pages may send clicks with `fetch` or `sendBeacon` (CORS). They still need a key or
        /// a token, unless `[[sources]]` lists `anonymous` without one.
        pub allowed_origins: Vec<String> = Vec::new(), in Origins;
        /// How long a click may wait for those of other requests, to share their Kafka records. A lone sender does not
        /// wait, and `ack=fast` waits a fifth as long. 0: each request is written by itself, which costs Kafka more.
        pub pack_wait_ms: u64 = 25, in 0..=200;
        /// The parent of the folder `spool-ID`, where clicks with `ack=fast` wait for Kafka. Empty: `node.data_dir`.
        /// Change it only while the spool is empty.
        pub spool_dir: String = String::new(), in OPTIONAL_FOLDER;
        /// The size limit of the spool. Beyond it, and with 0, `ack=fast` waits for Kafka as `ack=durable` does.
        pub spool_bytes_max: u64 = 1 << 30, in 0..=64 << 30;
        /// How long a stopping node waits for Kafka to take the clicks of its spool. The rest stays on its disk.
        pub spool_stop_s: u64 = 3, in 1..=3_600;
        /// For a node that shares its disk with Kafka and PostgreSQL: while the disk of `node.data_dir` has less room,
        /// clicks are refused and every campaign pauses. 0: no limit.
        pub disk_free_mib_min: u64 = 0, in 0..=1 << 20;
    }
}

impl CaptureSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()
    }
}

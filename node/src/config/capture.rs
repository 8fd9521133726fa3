//! `[capture]`: what a node that takes clicks adds to them.

use super::bound::{OPTIONAL_FILE, OPTIONAL_FOLDER};
use super::error::ConfigError;
use super::section::section;

section! {
    #[derive(Debug)]
    ["capture"] pub struct CaptureSection {
        /// A file in the MMDB format, such as GeoLite2 or DB-IP. Clicks that name no country and no region get those of
        /// their address. Read at the start.
        pub places_file: String = String::new(), in OPTIONAL_FILE;
        /// The keys of signed links (`GET /v1/click`, docs/guides/links.md), the same on every node. `clicktally link add-key`
        /// makes it, and a change counts within seconds. Empty: no link is followed, and no signed price is taken
        /// (docs/guides/prices.md).
        pub link_keys: String = String::new(), in OPTIONAL_FILE;
        /// How many proxies of yours stand before this node. The address of a client is the one that the first of them
        /// added to `X-Forwarded-For`.
        pub trusted_proxies: u8 = 0, in 0..=8;
        /// The most clicks a second that one client address may send to this node; 0: any number. An IPv6 client is a
        /// /64 network. Sources with a token and programs of this machine have no limit.
        pub clicks_per_s_max: u32 = 1_000, in 0..=1_000_000;
        /// Where the folder `spool-ID` is, in which clicks with `ack=fast` wait for the log. Empty: `node.data_dir`.
        /// Change it only while the spool is empty.
        pub spool_dir: String = String::new(), in OPTIONAL_FOLDER;
        /// The most that may wait there. Beyond it, and with 0, `ack=fast` waits for the log as `ack=durable` does.
        pub spool_bytes_max: u64 = 1 << 30, in 0..=64 << 30;
    }
}

impl CaptureSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()
    }
}

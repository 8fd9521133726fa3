//! `[archive]`: where the raw clicks are kept, and when a file is written.

use clicktally_proto::event_time::DAY_MS;

use super::bound::ARCHIVE_LOCATION;
use super::error::ConfigError;
use super::section::section;

/// The rows of a file are in memory until it is written.
const FLUSH_ROWS_MAX: usize = 10_000_000;
/// A run holds two files in memory.
const COMPACT_MIB_MAX: u64 = 1_024;

section! {
    #[derive(Debug)]
    ["archive"] pub struct ArchiveSection {
        /// A folder, or `s3://bucket/prefix`; the same archive on every node. Empty: `archive` below the node's data
        /// folder, which suits a single node.
        pub location: String = String::new(), in ARCHIVE_LOCATION;
        /// A file is written once it has this many rows, or earlier if the buffers are full: 64 MiB a group, 1 GiB at
        /// most on a node.
        pub flush_rows: usize = 1_000_000, in 1..=FLUSH_ROWS_MAX;
        /// A file is written at the latest this long after its first row.
        pub flush_ms: u64 = 60_000, in 100..=DAY_MS;
        /// The files of an hour that is over are merged into files of up to this size, which takes twice as much
        /// memory for every two groups, up to 8. 0: they stay as they are.
        pub compact_mib: u64 = 128, in 0..=COMPACT_MIB_MAX;
        /// The `--to` of `backup --with-archive`. An invoice's number is then written there before the invoice exists,
        /// so a restore knows it. `up --production` sets it.
        pub backups: String = String::new(), in ARCHIVE_LOCATION;
        /// Once a backup was taken, `/readyz` and `doctor` report it if the newest is so old. 0: never.
        pub backup_age_max_hours: u32 = 50, in 0..=87_600;
    }
}

impl ArchiveSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()
    }
}

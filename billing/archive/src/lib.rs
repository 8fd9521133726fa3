//! The archive: every click, verdict and conversion of Kafka's topics, as Parquet in an object store, named by a
//! manifest in PostgreSQL. `clicktally-archive-file` has the format.

mod batches;
pub mod error;
pub mod manifest;
pub mod metrics;
mod off_thread;
pub mod spill;

mod identity;
mod local_folder;
pub mod slow_down;
mod store;
mod traffic;

mod checked_file;
mod checked_objects;

mod catalogue_journal;
mod copy;
mod copy_sums;
mod roll_call;
mod write;

mod read;

pub mod day;
pub mod work;

pub mod erasure;

mod report_files;

pub use batches::batches;
pub use catalogue_journal::{CatalogueJournal, JournalPosition, Journaled};
pub use copy::{Copied, KEPT_FOR_GOOD, Manifest, STAMP_FILE};
pub use erasure::{Erased, Matches, Periods, count_matches, erase, expire, index_people, mark_expired, tally};
pub use error::ArchiveError;
pub use off_thread::off_thread;
pub use read::*;
pub use report_files::{ReportFiles, encode_rows};
pub use roll_call::ROLL_CALL_POLL;
pub use store::{ArchiveStore, PARTIAL, require_hash, sha256_of};
pub use traffic::Traffic;
pub use work::ReadOptions;
pub use write::*;

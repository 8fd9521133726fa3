//! Writes the archive, and changes its files.
//!
//! Reads: the topics of clicks, verdicts and conversions, each partition from the offset its manifest ends at; and logs
//! that are imported. Writes: files, then manifest rows. Promises: the manifest's ranges of a partition follow each
//! other from offset 0 without gap or overlap, in each generation of the topic, and each file has all readable records
//! of its range. Unreadable offsets of clicks are skipped only if an operator gave them up, and are recorded in
//! `billing.log_gap`. A file is durable before its row is. A record that cannot be decoded is archived as its bytes. On
//! restart: resumes at the end of the manifest. A file without a row is an orphan that no query reads; it is
//! overwritten or left. Small files are merged once their hour is over.

mod archiver;
mod attribution_files;
pub mod buffer;
mod compaction;
pub mod cursor;
mod fetcher;
pub mod file_life;
pub mod file_name;
mod gap;
mod importer;
mod inventory;
mod lost_end;
mod nightly_verdicts;
mod offsets;
mod options;
mod overlaps;
mod pipeline;
mod relink;
mod repair;
mod share;
mod stalls;
mod verify;
mod write_file;

pub use archiver::{Archiver, RunEnd};
pub use attribution_files::{ATTRIBUTION_FOLDER, note_lost_attribution, remove_unused_attribution};
pub(crate) use buffer::hour_of;
pub use compaction::{Compaction, closed_hours, compact_next, merge_groups, remove_replaced};
pub(crate) use file_name::successor_name;
pub use gap::gap_at;
pub use importer::{Imported, Importer};
pub(crate) use inventory::delete_orphans;
pub use inventory::remove_orphans;
pub use lost_end::LostEnds;
pub use nightly_verdicts::{NightlyVerdicts, describe_nightly_verdicts};
pub use offsets::{
    log_end_offsets, lost_offsets, show_lag, verdict_end_offsets, wait_for_all_topics, wait_for_conversions,
    wait_for_judged_clicks, wait_until_archived,
};
pub use options::ArchiveOptions;
pub use overlaps::{Overlaps, ROWS_COMPARED_MAX, Undecided, match_later_posts};
pub use relink::{RelinkOptions, Relinked, relink};
pub use repair::repair;
pub use share::{due_groups, take_groups};
pub use stalls::Stalls;
pub use verify::{ArchiveFault, VerifiedArchive, manifest_of, verify_archive};

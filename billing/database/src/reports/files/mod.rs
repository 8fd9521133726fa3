//! The files of reports in the archive: their kinds, and how they are written, listed, read and repaired.
//!
//! *On restart*: a file that no table lists is deleted with the next copy of its day.

pub(crate) mod kinds;

pub(crate) mod ad_row;
pub(crate) mod writer;

pub(crate) mod reader;

pub(crate) mod lost;
pub mod sum_files;

pub use ad_row::{AdRow, Labels};
pub use kinds::Kind;
pub(crate) use kinds::{SUMS_FOLDER, copied_tables};
pub use lost::{REPAIRED_BY, note_files_found, note_lost_files, note_unreadable};
pub(crate) use reader::{CountsRow, Selection, cold_days, cold_spans, lend, remove_files};
pub use reader::{current_files, files_of_day};
pub use writer::{FileRows, ReportFile};
pub(crate) use writer::{FileWriter, list_files};

//! The files of the archive: clicks and verdicts as Parquet, and the batch's counting of clicks. Bytes go in; bytes or
//! counts come out. This crate does no I/O.

mod encode;
mod file_error;
mod inspect;
mod merge;
mod raw_record;
pub mod scan;
mod schema;
mod verdicts;

pub use encode::{EncodedFile, encode};
pub use file_error::FileError;
pub use inspect::{FileFacts, inspect};
pub use merge::{MergedFile, merge};
pub use raw_record::RawRecord;
pub use schema::schema;
pub use verdicts::{RankedVerdict, Verdicts, encode_verdicts, ranked_verdicts, verdict_schema};

//! The files of the archive: clicks, verdicts and conversions as Parquet, and the batch's counting of clicks. Bytes go
//! in; bytes or counts come out. This crate does no I/O.

mod conversions;
mod encode;
mod erase;
mod file_error;
mod inspect;
mod merge;
mod raw_record;
pub mod scan;
mod schema;
pub mod touches;
mod verdicts;

pub use conversions::{ConversionsInForce, DayConversions, conversion_schema, conversions_in, encode_conversions};
pub use encode::{EncodedFile, encode, encode_collected};
pub use erase::{ErasedFile, SubjectCount, Whose, erase};
pub use file_error::FileError;
pub use inspect::{FileFacts, inspect};
pub use merge::{MergedFile, merge};
pub use raw_record::RawRecord;
pub use schema::schema;
pub use verdicts::{RankedVerdict, Verdicts, encode_verdicts, ranked_verdicts, verdict_schema};

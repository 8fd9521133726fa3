//! The files of the archive: clicks, verdicts and conversions as Parquet, and the batch's counting of clicks. Bytes go
//! in; bytes or counts come out. This crate does no I/O. Only it and the batch's SQL name a column.

mod conversions;
mod copy_rules;
mod encode;
mod erase;
mod file_error;
mod identity_part;
mod inspect;
mod late_days;
mod merge;
pub mod overlap;
pub mod people_index;
mod ranked_verdict;
mod raw_record;
pub mod records;
pub mod rows;
pub mod scan;
mod schema;
pub mod seal;
pub mod touches;
mod verdicts;

pub use conversions::{
    COPIES_WITHIN_MS, ConversionsInForce, LoggedConversion, conversion_batch, conversion_schema, each_conversion,
    encode_conversions, put_value, take_value,
};
pub use copy_rules::{CopyRole, CopyRules, FirstCopies};
pub use encode::{EncodedFile, click_batch, encode, encode_collected};
pub use erase::{ERASED, ErasedFile, SubjectCount, Whose, erase, found_in_verdict, marks_of};
pub use file_error::FileError;
pub use identity_part::IdentityPart;
pub use inspect::{FileFacts, inspect, last_arrival_ms};
pub use late_days::{LateDay, LateDays};
pub use merge::{MergedFile, cut, merge};
pub use ranked_verdict::RankedVerdict;
pub use raw_record::RawRecord;
pub use schema::schema;
pub use verdicts::{Verdicts, encode_nightly_verdicts, encode_verdicts, verdict_batch, verdict_schema};

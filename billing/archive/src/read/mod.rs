//! Reads the archive back: as typed rows ([`Reader`]), or as the records that Kafka delivered ([`ArchivedRecords`]).

mod records_to_end;
mod tail;

mod reader;

mod archived_log;
mod archived_records;

pub use archived_log::ArchivedLog;
pub use archived_records::ArchivedRecords;
pub use reader::{Reader, RowStream, Scope};
pub use records_to_end::RecordsToEnd;
pub(crate) use tail::Tail;

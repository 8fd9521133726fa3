//! The lineage of one click: its copies, its window, its verdicts and its invoice line.
//!
//! *Reads* one column of the archive's files that can hold the click, the matching rows, reports and books. *Writes*
//! nothing. *Promises*: a click is called billed only if an audit of its line lists it.

mod lineage;
mod outcomes;
mod search;
mod stored;

pub use lineage::{Lineage, TracedBill, TracedCopy, TracedStream, TracedVerdict, Tracer};
pub use outcomes::{BillOutcome, CopyRole, StreamOutcome};
pub use search::{FOUND_MAX, Logged, Place, Sought, archived_copies, archived_verdicts};
pub use stored::{
    Fields, Held, archived_about, archived_conversions_of, archived_verdicts_on, each_row, every_file, read_if_present,
};

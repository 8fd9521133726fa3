//! The lineage of one click: its copies, its window, its verdicts and its invoice line.
//!
//! *Reads* the archive, what Kafka has beyond it, reports and books. *Writes* nothing, and asks no node. *Promises*: a
//! click is called billed only if an audit of its line lists it. Without Kafka it answers from the archive, and warns.

mod lineage;
mod outcomes;
mod search;

pub use clicktally_archive_file::CopyRole;
pub use lineage::{Lineage, Trace, TracedBill, TracedCopy, TracedStream, TracedVerdict, Tracer};
pub use outcomes::{BillOutcome, Standing, StreamOutcome};
pub use search::TraceTarget;

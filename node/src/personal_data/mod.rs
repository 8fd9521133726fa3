//! Reads what is stored about a person: as an export for that person, or as a scan that proves an erasure.
//!
//! *Reads* the archive, Kafka, PostgreSQL and files. *Writes* nothing. *Promises*: an export is complete or fails, and
//! has nothing of an erased subject. A scan hides nothing, prints no value, and names what it could not read.

mod export;
mod scan;
mod search;

pub use export::Exporter;
pub use scan::{Scan, scan};
pub use search::{Findings, Sought};

//! A person's rights: erasures and opt-outs, an export of what is stored, and a scan that proves an erasure.
//!
//! *Reads* the archive, Kafka, PostgreSQL and files. *Writes* requests and their receipts; `clicktally-archive` rewrites
//! the files. *Promises*: an export is complete or fails, and has nothing of an erased subject. A scan hides nothing,
//! prints no value, and names what it could not read.

mod error;
pub mod log_lifetime;
mod settings;

mod requests;

mod export;
mod intake;
mod scan;
mod search;

pub use error::PrivacyError;
pub use export::Exporter;
pub use intake::{Intake, audit};
pub use requests::PrivacyRequests;
pub use scan::{Scan, ScannedFiles, scan};
pub use search::{Findings, ScanTargets, SpoolDecoder};
pub use settings::PrivacySettings;

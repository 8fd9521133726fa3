//! Schema `audit`: whose revisions this database holds, and who changed what.

pub mod cluster;
pub mod generation;
pub mod request;

pub use cluster::{Adoption, adopt_database, require_owner};
pub use generation::{Generation, REVISION_END};
pub use request::{
    AuditedRequest, BrokenChain, ChainEnd, RecordedRequest, RequestKind, add_requests, expire_requests,
    newest_requests, verify_requests,
};

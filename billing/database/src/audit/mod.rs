//! Schema `audit`: whose revisions this database holds, who changed what, who may sign in, who signed out, and
//! whether commits were lost.

pub mod cluster;
pub mod generation;
pub mod heartbeat;
pub mod horizon;
pub mod last_backup;
pub mod node_rules;
pub mod request;
pub mod sessions;
pub mod sign_in_links;

pub use cluster::{Adoption, adopt_database, require_owner};
pub use generation::{Generation, REVISION_END};
pub use heartbeat::{Heartbeat, send_heartbeat};
pub use request::{
    AuditedRequest, BrokenChain, ChainEnd, RecordedRequest, RequestKind, add_requests, expire_requests,
    newest_requests, verify_requests,
};

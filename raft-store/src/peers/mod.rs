//! The other nodes: what is said to them, over which transport, and what is heard from them.

pub mod capture_claims;
pub mod capture_messages;
pub mod heartbeats;
pub mod introduction;
mod reachability;
pub mod transport;

pub(crate) mod bundles;
pub(crate) mod messages;
pub(crate) mod network;
pub(crate) mod raft_messages;
pub(crate) mod snapshot_transfer;

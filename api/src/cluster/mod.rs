//! The cluster as this node's replicas see it, and the commands that change its membership and placement, or let it go
//! on where its log does not.
//!
//! *Reads* the local replicas and heartbeats. *Writes* members, drains, skips and adopted topics through Raft, group by
//! group: a request that fails half-way is safe to repeat.

pub mod actors;
pub mod cluster_view;
pub mod drain;
pub mod group_copy;
pub mod hot_keys;
pub mod log_repair;
pub mod members;
pub(crate) mod own_writes;
pub mod state_hash;
pub mod upgrade;

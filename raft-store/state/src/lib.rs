//! The replicated state of a group, and the rules that change and judge it. Pure: facts and commands go in, state and
//! decisions come out.
//!
//! What must be absent here: a runtime, sockets, files, consensus, clocks. The crate depends on none of them, so the
//! compiler proves that apply does no I/O. The machinery around it is `clicktally-raft-store`.

pub mod accounts;
pub mod adoption;
pub mod ads;
pub mod apply;
pub mod catalogue;
pub mod catalogue_changes;
pub mod catalogue_view;
mod check;
pub mod credits;
pub mod escrow;
pub mod group_state;
mod head;
pub mod id_texts;
pub mod invariants;
pub mod leadership;
mod level_9;
pub mod limits;
pub mod liveness;
pub mod marks;
pub mod placement;
mod publication;
mod regions;
mod room;
pub mod roster;
mod seen;
pub mod shards;
pub mod snapshot;
pub mod voters;
pub mod windows;

#[cfg(test)]
mod at_size;

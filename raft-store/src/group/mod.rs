//! One Raft group on this node: the handle that the rest of the node holds, what stands behind it, and the state
//! machine.

pub(crate) mod group_core;
pub(crate) mod pace;
pub(crate) mod replica;
pub(crate) mod state_machine;

mod errors;
mod handle;
mod joint_checkpoints;
mod members;
mod status;

pub use errors::{MemberError, ProposeError};
pub use handle::{Group, sleep_while_calm, sleep_while_following};
pub use status::GroupStatus;

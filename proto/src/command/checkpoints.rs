//! A shard's checkpoint, as it travels in [`Command::Checkpoints`].

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Command;
use crate::account::LateCharge;
use crate::checkpoint::Checkpoint;
use crate::lease::LeaseCharge;
use crate::region::{HeartbeatRun, LateClicks};
use crate::signed_price::SignedClicks;

/// The checkpoint of one shard, with all that may travel with it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardCheckpoint {
    pub checkpoint: Checkpoint,
    /// What leases pay for the clicks without a signed price.
    pub charges: Vec<LeaseCharge>,
    pub signed: SignedClicks,
    /// The heartbeats of regions that the shard has read.
    pub heartbeats: Vec<HeartbeatRun>,
    /// The late clicks that a region may have owed. A group that hands days over gets `late_charges` instead.
    pub late: Vec<LateClicks>,
    /// Budgets pay for these clicks, and no window counts them. They are stored after all checkpoints of the command.
    #[serde(skip)]
    pub late_charges: Vec<LateCharge>,
}

impl ShardCheckpoint {
    pub(super) fn charge_late_clicks(all: &[Arc<ShardCheckpoint>]) -> bool {
        all.iter().any(|one| !one.late_charges.is_empty())
    }
}

impl From<Checkpoint> for ShardCheckpoint {
    fn from(checkpoint: Checkpoint) -> ShardCheckpoint {
        let signed = SignedClicks::default();
        let (late, late_charges) = Default::default();
        ShardCheckpoint { checkpoint, charges: Vec::new(), signed, heartbeats: Vec::new(), late, late_charges }
    }
}

impl Command {
    /// A [`Command::LoneCheckpoint`] that holds only counts.
    pub fn lone(checkpoint: Checkpoint) -> Command {
        Command::LoneCheckpoint(Box::new(checkpoint.into()))
    }

    /// `None` unless the command is a [`Command::LoneCheckpoint`].
    pub fn checkpoint(&self) -> Option<&Checkpoint> {
        match self {
            Command::LoneCheckpoint(one) => Some(&one.checkpoint),
            _ => None,
        }
    }
}

//! A shard's checkpoint, and every conversion between it and the commands of earlier levels.
//!
//! A shard builds a [`ShardCheckpoint`], which travels in [`Command::Checkpoints`]. The other commands for checkpoints are
//! proposed only while a member runs an earlier build, and are applied from old Raft logs.

use serde::{Deserialize, Serialize};

use super::Command;
use crate::checkpoint::Checkpoint;
use crate::counts::cell_block::CellBlock;
use crate::counts::window_cells::WindowCells;
use crate::lease::LeaseCharge;
use crate::region::{HeartbeatRun, LateClicks};
use crate::signed_price::SignedClicks;

/// The checkpoint of one shard, with all that may travel with it. The fields are those of `RegionalCheckpoint`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardCheckpoint {
    pub checkpoint: Checkpoint,
    pub charges: Vec<LeaseCharge>,
    pub signed: SignedClicks,
    pub heartbeats: Vec<HeartbeatRun>,
    pub late: Vec<LateClicks>,
}

impl ShardCheckpoint {
    /// The oldest command that loses nothing of this checkpoint. `has_dimensions`: whether any cell has dimensions.
    pub fn for_older_builds(&self, has_dimensions: bool) -> Command {
        let ShardCheckpoint { checkpoint, charges, signed, heartbeats, late } = self.clone();
        Command::count(checkpoint, has_dimensions, charges, signed).with_regions(heartbeats, late)
    }
}

impl Command {
    /// The oldest command that loses nothing of these counts. `has_dimensions`: whether any cell has dimensions.
    pub fn count(
        checkpoint: Checkpoint,
        has_dimensions: bool,
        charges: Vec<LeaseCharge>,
        signed: SignedClicks,
    ) -> Command {
        if checkpoint.cells.is_compact() {
            return Command::CompactCheckpoint { checkpoint, charges, signed };
        }
        if !signed.cells.is_empty() {
            return Command::PricedCheckpoint { checkpoint, charges, signed };
        }
        match (charges.is_empty(), has_dimensions) {
            (false, _) => Command::ChargedCheckpoint { checkpoint, charges },
            (true, true) => Command::DetailedCheckpoint(checkpoint),
            (true, false) => Command::Checkpoint(checkpoint),
        }
    }

    /// Adds heartbeats and the late clicks of regions to a command of [`Command::count`].
    #[must_use]
    pub fn with_regions(self, heartbeats: Vec<HeartbeatRun>, late: Vec<LateClicks>) -> Command {
        if heartbeats.is_empty() && late.is_empty() {
            return self;
        }
        let ShardCheckpoint { checkpoint, charges, signed, .. } =
            self.into_shard_checkpoint().expect("only a checkpoint carries heartbeats");
        Command::RegionalCheckpoint { checkpoint, charges, signed, heartbeats, late }
    }

    /// `None` unless the command is one checkpoint.
    pub fn into_shard_checkpoint(self) -> Option<ShardCheckpoint> {
        let (checkpoint, charges, signed) = match self {
            Command::Checkpoint(checkpoint) | Command::DetailedCheckpoint(checkpoint) => {
                (checkpoint, Vec::new(), SignedClicks::default())
            }
            Command::ChargedCheckpoint { checkpoint, charges } => (checkpoint, charges, SignedClicks::default()),
            Command::PricedCheckpoint { checkpoint, charges, signed }
            | Command::CompactCheckpoint { checkpoint, charges, signed } => (checkpoint, charges, signed),
            Command::RegionalCheckpoint { checkpoint, charges, signed, heartbeats, late } => {
                return Some(ShardCheckpoint { checkpoint, charges, signed, heartbeats, late });
            }
            _ => return None,
        };
        Some(ShardCheckpoint { checkpoint, charges, signed, heartbeats: Vec::new(), late: Vec::new() })
    }

    /// `None` unless the command is one checkpoint.
    pub fn checkpoint(&self) -> Option<&Checkpoint> {
        match self {
            Command::Checkpoint(checkpoint)
            | Command::DetailedCheckpoint(checkpoint)
            | Command::ChargedCheckpoint { checkpoint, .. }
            | Command::PricedCheckpoint { checkpoint, .. }
            | Command::CompactCheckpoint { checkpoint, .. }
            | Command::RegionalCheckpoint { checkpoint, .. } => Some(checkpoint),
            _ => None,
        }
    }

    /// Whether [`Command::for_older_builds`] only writes the same cells in a longer form.
    pub fn has_lossless_older_form(&self) -> bool {
        matches!(self, Command::CompactCheckpoint { .. })
    }

    /// The checkpoint as a command of the next lower level.
    pub(super) fn older_checkpoint(&self) -> Option<Command> {
        match self {
            Command::DetailedCheckpoint(checkpoint) | Command::ChargedCheckpoint { checkpoint, .. } => {
                checkpoint.without_dimensions().ok().map(Command::Checkpoint)
            }
            Command::PricedCheckpoint { checkpoint, charges, signed } => {
                let charges = charges.iter().chain(signed.charges.iter().map(|(charge, _)| charge)).copied().collect();
                Some(Command::ChargedCheckpoint { checkpoint: checkpoint.clone(), charges })
            }
            Command::CompactCheckpoint { checkpoint, charges, signed }
            | Command::RegionalCheckpoint { checkpoint, charges, signed, .. } => {
                let windows = checkpoint.cells.unpack_windows().ok()?;
                let has_dimensions = windows.iter().any(WindowCells::has_dimensions);
                let plain = Checkpoint { cells: CellBlock::pack_windows(&windows), ..checkpoint.clone() };
                Some(Command::count(plain, has_dimensions, charges.clone(), signed.clone()))
            }
            _ => None,
        }
    }
}

//! Chooses the form in which the group publishes its windows.

use clicktally_proto::command::Outcome;

use crate::group_state::GroupState;

impl GroupState {
    /// Sets whether windows are published as blocks; the latest command wins. Either form publishes every row of a
    /// window when it becomes final, so a change loses no final row.
    pub(super) fn publish_blocks(&mut self, is_on: bool) -> Outcome {
        if self.publication.choose_blocks(is_on) { Outcome::Done } else { Outcome::AlreadyApplied }
    }
}

//! Makes room in a group's state, or refuses a checkpoint for which there is none.
//!
//! **Why a refusal cannot deadlock.** Room comes from evicting windows. They are final, so the group's watermark has
//! passed them, and that watermark is the lowest of all shards. So refusing the *slowest* shard's clicks would prevent
//! the room from coming. Hence three thresholds around the budget *B* and an eighth of it, *R*:
//!
//! * Above *B − R*, final windows are evicted as soon as they are published, oldest first. Their retention serves only
//!   readers.
//! * Above *B*, runs of cells are merged first ([`crate::windows::cell_runs`]), as many as one apply may merge
//!   ([`crate::windows::cell_runs::MergeAllowance`]). If that is not enough, a checkpoint that would add anything is
//!   refused, unless its shard holds the group's watermark. A checkpoint that adds nothing (an idle shard's proof of
//!   emptiness) always passes.
//! * Above *B + R*, every checkpoint that would add is refused. A process never grows beyond what was allowed.
//!
//! A refused shard proposes the same checkpoint again, and stops reading meanwhile. Each try merges more. The shards
//! behind continue within the reserve until they are no longer behind: the watermark moves, windows become final, are
//! published, and leave. A checkpoint of a shard behind may be larger than what is left of the reserve. No room would
//! ever come then, so its owner proposes a smaller one ([`GroupState::waits_for_itself`]).
//!
//! This stops in one case only: the windows that are not final yet are by themselves larger than *B + R*. No window can
//! leave then without making counts wrong. So the shards wait, visibly (`clicktally_checkpoint_failures_total`, the
//! log), until an operator raises the budget.

use clicktally_proto::command::Rejection;
use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::identity::seen_ids::SeenBlock;
use clicktally_proto::identity::shard_key::ShardId;

use crate::group_state::GroupState;
use crate::limits::HeldState;
use crate::seen::SeenCharge;
use crate::windows::cell_runs::MergeAllowance;

/// The reserve is the budget divided by this.
const RESERVE_SHARE: u64 = 8;

impl GroupState {
    fn budget(&self) -> u64 {
        self.settings.map_or(u64::MAX, |settings| settings.state_bytes_max)
    }

    /// The memory charge above which final windows are evicted without their retention for readers.
    pub(crate) fn grace_bytes_max(&self) -> u64 {
        let budget = self.budget();
        budget - budget / RESERVE_SHARE
    }

    /// Decides whether a shard's checkpoint may add these cells and ids.
    pub(crate) fn make_room(
        &mut self,
        shard: ShardId,
        cell_bytes: u64,
        seen: &[SeenBlock],
        allowance: &mut MergeAllowance,
    ) -> Result<(), Rejection> {
        if cell_bytes == 0 && seen.is_empty() {
            return Ok(());
        }
        let budget = self.budget();
        let (held_seen, texts) = (self.seen.charge(), self.id_texts.charge());
        let added_bytes = SeenCharge::of(seen).bytes() + cell_bytes;
        let needed_bytes = |cells| HeldState { cells, seen: held_seen, texts }.bytes() + added_bytes;
        if needed_bytes(self.windows.charge()) <= budget {
            return Ok(());
        }
        self.windows.compact(allowance, |cells| needed_bytes(cells) <= budget);
        let needed_bytes = needed_bytes(self.windows.charge());
        let limit_bytes =
            if self.holds_the_watermark(shard) { budget.saturating_add(budget / RESERVE_SHARE) } else { budget };
        if needed_bytes <= limit_bytes { Ok(()) } else { Err(Rejection::StateFull { needed_bytes, limit_bytes }) }
    }

    fn holds_the_watermark(&self, shard: ShardId) -> bool {
        self.shard(shard).is_some_and(|entry| entry.watermark_ms <= self.watermark_ms())
    }

    /// Whether a shard whose checkpoint was refused would wait for ever: no window is about to be evicted, and none can
    /// become final until this shard advances.
    pub fn waits_for_itself(&self, shard: ShardId) -> bool {
        self.holds_the_watermark(shard) && self.windows().values().all(|window| window.state() != WindowState::Final)
    }
}

//! The limits of one group's state, and the rule by which its memory is charged.
//!
//! Memory is charged by a fixed rule and not measured, because all replicas must decide the same, also in different
//! builds. Cells, seen ids and texts are charged, because they grow with traffic. Each of these parts keeps its charge
//! up to date, and computes it anew from a snapshot. [`crate::room`] uses it to decide which checkpoints must wait.

use crate::id_texts::TextCharge;
use crate::seen::SeenCharge;
use crate::windows::CellCharge;

/// A cell without invalid clicks, costs and users. A change of this charge changes what apply decides.
pub use crate::windows::cell_run::CELL_BYTES;

/// The largest command that may be proposed, so that an entry always fits a call between peers.
pub const COMMAND_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The highest `[cluster] state_bytes_max`.
pub const STATE_BYTES_MAX_LIMIT: u64 = 1024 * 1024 * 1024 * 1024;

/// How many entries the tables of one group may have. Apply rejects a command that would exceed a limit.
pub const CAMPAIGNS_MAX: usize = 1_000_000;
pub const NODES_MAX: usize = 1_000;
/// Terms that were replaced before PostgreSQL had them. Each takes some hundred bytes of the head of a snapshot.
pub const REPLACED_TERMS_MAX: usize = 4_096;

/// Terms that come into force later. They are in the head of a snapshot, too.
pub const PLANNED_TERMS_MAX: usize = 16_384;

/// Living leases of budgets, of some hundred bytes each.
pub const LEASES_MAX: u64 = 1_000_000;

/// Clicks with a verdict that the state remembers under commands that name no bound.
pub const JUDGED_CLICKS_MAX: u64 = 1_000_000;
/// What one of them takes in memory. Spare capacity adds up to an eighth.
pub const JUDGED_CLICK_BYTES: u64 = 32;

/// The bound that leaders name. Judged clicks may take a quarter of the group's budget, in addition to it.
pub fn judged_clicks_max(state_bytes_max: u64) -> u64 {
    (state_bytes_max / 4 / JUDGED_CLICK_BYTES).max(JUDGED_CLICKS_MAX)
}

/// Changes of prices that are noted, so that a click is given back at the price at which it was charged. They are in
/// the head of a snapshot.
pub const PRICE_CHANGES_MAX: usize = 16_384;

/// Skips of a shard that the state names. Older ones are in PostgreSQL (`billing.log_gap`).
pub const SKIPS_KEPT_MAX: usize = 16;

/// Changes of the raw topic that the state names.
pub const ADOPTIONS_KEPT_MAX: usize = 8;

/// The charge of a state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HeldState {
    pub cells: CellCharge,
    pub seen: SeenCharge,
    pub texts: TextCharge,
}

impl HeldState {
    /// The charged bytes.
    pub fn bytes(self) -> u64 {
        self.cells.bytes + self.seen.bytes() + self.texts.bytes()
    }
}

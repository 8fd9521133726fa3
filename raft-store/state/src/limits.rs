//! The limits of one group's state, and the rule by which its memory is charged.
//!
//! Memory is charged by a fixed rule and not measured, because all replicas must decide the same, also in different
//! builds. Cells, seen ids and texts are charged, because they grow with traffic. Each of these parts keeps its charge
//! up to date, and computes it anew from a snapshot. [`crate::room`] uses it to decide which checkpoints must wait.

use crate::id_texts::TextCharge;
use crate::seen::SeenCharge;
use crate::windows::CellCharge;

/// Memory charged for a cell without invalid clicks, costs and users. Changing this value changes what apply decides.
pub use crate::windows::cell_run::CELL_BYTES;

/// The largest command that may be proposed, so that an entry always fits a call between peers.
pub const COMMAND_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The highest `[cluster] state_bytes_max`.
pub const STATE_BYTES_MAX_LIMIT: u64 = 1024 * 1024 * 1024 * 1024;

/// How many entries the tables of one group may have. Apply rejects a command that would exceed a limit.
pub const CAMPAIGNS_MAX: usize = 1_000_000;
pub const NODES_MAX: usize = 1_000;
/// Maximum number of replaced terms that wait for PostgreSQL. Each takes a few hundred bytes of the snapshot head.
pub const REPLACED_TERMS_MAX: usize = 4_096;

/// Maximum number of planned terms. They are stored in the snapshot head too.
pub const PLANNED_TERMS_MAX: usize = 16_384;

/// Maximum number of active budget leases. Each takes a few hundred bytes.
pub const LEASES_MAX: u64 = 1_000_000;

/// Maximum number of judged clicks that the state remembers under commands that set no limit of their own.
pub const JUDGED_CLICKS_MAX: u64 = 1_000_000;
/// Memory of one judged click. Spare capacity adds up to an eighth, and the table's rows about 8 MB in all.
pub const JUDGED_CLICK_BYTES: u64 = 32;

/// The limit on judged clicks that leaders put into their commands. Judged clicks may take a quarter of the group's
/// memory budget, on top of that budget.
pub fn judged_clicks_max(state_bytes_max: u64) -> u64 {
    (state_bytes_max / 4 / JUDGED_CLICK_BYTES).max(JUDGED_CLICKS_MAX)
}

/// Maximum number of price changes that level 9 records in the snapshot head.
pub const PRICE_CHANGES_MAX: usize = 16_384;

/// Number of a shard's most recent skips that the state keeps. Older skips are in PostgreSQL (`billing.log_gap`).
pub const SKIPS_KEPT_MAX: usize = 16;

/// Number of the most recent changes of the raw topic that the state keeps.
pub const ADOPTIONS_KEPT_MAX: usize = 8;

/// The memory charge of a state, by part.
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

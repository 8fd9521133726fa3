//! What the node provides to the HTTP interface. Handlers know these traits, not the node's actors.

pub mod books;
pub mod budget_lane;
pub mod halted;
pub mod invalid_clicks;
pub mod line_proofs;
pub mod own_shards;
pub mod privacy;
pub mod raw_clicks;
pub mod spool;

pub use books::Books;
pub use budget_lane::{AtRisk, BudgetLane};
pub use halted::{HaltedPart, HaltedParts};
pub use invalid_clicks::{InvalidClicks, Unlisted};
pub use line_proofs::{LineProofs, Unproven};
pub use own_shards::{OwnShard, OwnShards};
pub use privacy::{ErasureCount, IntakeError, PrivacyIntake};
pub use raw_clicks::{RawClicks, RawCounts};
pub use spool::ClickSpool;

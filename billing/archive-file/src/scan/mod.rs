//! Counts clicks in three steps, each of which reads its input once:
//!
//! 1. [`ClickPacker`] turns the rows of files into records, keyed by their click id.
//! 2. [`each_click_id`] brings the copies of a click and its verdicts together.
//! 3. [`CellSums`] sums the copies by campaign, ad, minute, dimensions, terms and signed price.
//!
//! The rules are those of the batch's SQL, implemented again for speed. A test checks that the two agree:
//!
//! * Records are copies of one click if they have the same shard, click id, source and event id.
//! * The first record of a click in log order is the click, and later ones are duplicates.
//! * Its verdict decides whether it is valid. Without one, the rules at capture do.

mod agents;
mod event_id;
mod labels;
mod pack;
mod packed_click;
mod packed_verdict;

mod copies;

mod cells;

pub use cells::{CellSums, ScannedCell, put_copy};
pub use copies::{CountedCopy, Finding, Validity, each_click_id};
pub use event_id::EventId;
pub use pack::{CLICKS, ClickPacker, Sender, SetAside, TEXTS, batches_to_pack, day_number};
pub use packed_click::PackedClick;
pub use packed_verdict::{each_verdict, put_verdict};

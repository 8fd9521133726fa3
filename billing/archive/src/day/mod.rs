//! The first stages of a day, which the review for fraud and the bill share: from files to records keyed by click id.

mod chunks;
mod ids;
mod names;
mod pack;
mod packed_day;
mod repeats;

pub use chunks::{chunk_tasks, label_of_day};
pub use names::ArrivedTexts;
pub use pack::Pack;
pub use packed_day::PackedDay;

use crate::work::{Divide, FoldTask, Stage};

/// The stages of this crate.
pub const STAGES: [Stage; 9] = [
    Stage::of::<Divide>(),
    Stage::of::<FoldTask>(),
    Stage::of::<ids::Ids>(),
    Stage::of::<repeats::Repeats>(),
    Stage::of::<chunks::Verify>(),
    Stage::of::<pack::Pack>(),
    Stage::of::<pack::Copies>(),
    Stage::of::<names::Names>(),
    Stage::of::<names::Unknown>(),
];

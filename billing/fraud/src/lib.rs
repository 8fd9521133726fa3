//! The review of a whole day for fraud, the models that help with it, and the list of invalid clicks.
//!
//! *Reads* the day's clicks and verdicts in the archive. *Writes* verdicts of the tier `nightly` to the archive, the
//! day's rates, and models. *Promises*: a verdict is written only if it changes something, and never overrides a
//! person's verdict. Clicks that a final run has billed are judged again only by a rescore. An erasure changes no
//! earlier ruling. *On restart*: run it again.

mod cases;
mod day_files;
mod error;
mod filing;
mod invalid_clicks;
pub mod listing;
pub mod models;
mod outcome;
mod review;
mod ruled;
pub mod ruling;
mod search;
mod sight;
mod training;
mod verdict_copy;
mod verdicts;

pub use error::FraudError;
pub use invalid_clicks::{InvalidClickList, list_page};
pub use outcome::{CampaignChange, ReviewedDay};
pub use review::Reviewer;
pub use training::{train, train_if_due};
pub use verdict_copy::copy_next_verdicts;
pub use verdicts::packed_verdicts;

use clicktally_archive::work::Stage;

/// The stages of this crate.
pub const STAGES: [Stage; 8] = [
    Stage::of::<verdicts::PackVerdicts>(),
    Stage::of::<sight::Sight>(),
    Stage::of::<search::Popularity>(),
    Stage::of::<search::Networks>(),
    Stage::of::<search::Subjects>(),
    Stage::of::<search::FindErased>(),
    Stage::of::<cases::Rule>(),
    Stage::of::<filing::FileVerdicts>(),
];

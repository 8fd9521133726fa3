//! Which rows of an import are clicks that have already come another way, under another identity.
//!
//! An identity includes its source, and a row without an event id is named by its line. So a click that was posted and
//! is also in an imported log has two. The import then stores a copy of the known click instead of the row, and the batch
//! counts that as a duplicate. No stored id changes, and the decision outlives the personal fields that it rests on.

mod likeness;
mod matching;
mod shared_ids;

pub use likeness::{EVENT_NEAR_S, vague_ms};
pub use matching::{KnownClick, Match, Rows};
pub use shared_ids::FirstClicks;

#[cfg(test)]
mod tests;

//! Divides conversions and their value among the clicks before them.
//!
//! A [`Window`] selects the clicks of a path. A [`Tally`] takes one path after another, and returns the credits of each
//! [`Model`]. Floats only weigh channels against each other; amounts are integers throughout.
//! A caller whose sums may outgrow its memory uses the two parts of a tally itself: [`Earned`] and [`Transitions`].
//! `docs/guides/attribution-models.md` describes the models.

pub mod conversion;
mod earned;
pub mod goal;
mod markov;
mod model;
mod shares;
mod tally;
#[cfg(test)]
mod tests;
mod window;

pub use earned::Earned;
pub use markov::{Chain, MARKOV_CHANNELS_MAX, Transitions};
pub use model::{HALF_LIFE_MS, Model, UnknownModel};
pub use tally::{CONVERSION_MICROS, Credit, Tally, TallyError, Touch};
pub use window::{BadWindow, WINDOW_DAYS_MAX, Window};

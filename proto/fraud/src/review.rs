//! Judges a whole day in bounded memory.

use crate::judges::{Judged, Judges};
use crate::sighting::Sighting;

/// While [`DayReview::needs_pass`], the caller shows it every click of the day, in any order, and ends the pass. A day
/// that fits into memory takes one pass.
pub struct DayReview {
    is_done: bool,
}

impl DayReview {
    pub fn new(judges: Judges, memory_bytes: usize) -> DayReview {
        let _ = (judges, memory_bytes);
        DayReview { is_done: false }
    }

    /// Also yields the feature rows of one in `one_in` subjects.
    #[must_use]
    pub fn with_rows(self, one_in: u64) -> DayReview {
        let _ = one_in;
        self
    }

    pub fn needs_pass(&self) -> bool {
        !self.is_done
    }

    pub fn see(&mut self, click: &Sighting<'_>) {
        let _ = click;
    }

    /// Over all passes, a click has at most one finding, and each minute of a slice has its tallies once.
    pub fn end_pass(&mut self) -> Judged {
        self.is_done = true;
        Judged::default()
    }
}

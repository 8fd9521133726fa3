//! Decides whether work begins again because an object that can be made again is lost.

use std::collections::BTreeSet;

use crate::error::ArchiveError;

/// Each attempt repeats one stage of one day. A power cut may damage the four kept stages of eight days.
const ATTEMPTS_MAX: usize = 64;

/// The objects that the attempts at one piece of work have missed.
#[derive(Debug, Default)]
pub struct Losses(BTreeSet<String>);

impl Losses {
    /// Whether another attempt, in a new [`super::Work`], may succeed. An object that is lost twice needs an operator.
    pub fn warrant_repeat(&mut self, error: &ArchiveError) -> bool {
        let ArchiveError::WorkLost { object } = error else { return false };
        let is_new = self.0.len() < ATTEMPTS_MAX && self.0.insert(object.clone());
        if is_new {
            tracing::warn!(object, "this object of the archive is missing or damaged, and is made again");
        }
        is_new
    }
}

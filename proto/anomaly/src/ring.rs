//! One value for each of the latest hours or days.

use serde::{Deserialize, Serialize};

/// Slots are numbered from the Unix epoch. A slot that was never written holds the default.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ring<T> {
    slots: Vec<T>,
    newest: i64,
}

impl<T: Copy + Default> Ring<T> {
    pub(crate) fn new(slots: usize) -> Ring<T> {
        Ring { slots: vec![T::default(); slots], newest: i64::MIN }
    }

    /// Makes `slot` the newest unless a later one is, and forgets the slots that no longer fit.
    pub(crate) fn advance(&mut self, slot: i64) {
        for back in 0..slot.saturating_sub(self.newest).min(self.slots.len() as i64) {
            let place = self.place(slot - back);
            self.slots[place] = T::default();
        }
        self.newest = self.newest.max(slot);
    }

    pub(crate) fn newest_mut(&mut self) -> &mut T {
        let place = self.place(self.newest);
        &mut self.slots[place]
    }

    pub(crate) fn get(&self, slot: i64) -> T {
        let is_held = (0..self.slots.len() as i64).contains(&self.newest.saturating_sub(slot));
        if is_held { self.slots[self.place(slot)] } else { T::default() }
    }

    /// In no useful order.
    pub(crate) fn values(&self) -> &[T] {
        &self.slots
    }

    fn place(&self, slot: i64) -> usize {
        slot.rem_euclid(self.slots.len() as i64) as usize
    }
}

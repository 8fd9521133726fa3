//! Sums by key in bounded memory. If the keys do not fit, the input is read once more for each slice of them. Pure.

use std::collections::BTreeMap;

/// The sums of the lowest keys that no earlier pass has finished.
pub(super) struct Passes<K, V> {
    sums: BTreeMap<K, V>,
    entries_max: usize,
    from: Option<K>,
    /// The lowest key that had no room in this pass.
    before: Option<K>,
    is_done: bool,
}

impl<K: Ord, V: Default> Passes<K, V> {
    pub(super) fn new(entries_max: usize) -> Passes<K, V> {
        Passes { sums: BTreeMap::new(), entries_max: entries_max.max(1), from: None, before: None, is_done: false }
    }

    pub(super) fn needs_pass(&self) -> bool {
        !self.is_done
    }

    /// Does nothing if another pass has the key.
    pub(super) fn update(&mut self, key: K, change: impl FnOnce(&mut V)) {
        if self.from.as_ref().is_none_or(|from| key >= *from) && self.before.as_ref().is_none_or(|before| key < *before)
        {
            change(self.sums.entry(key).or_default());
            if self.sums.len() > self.entries_max {
                self.before = self.sums.pop_last().map(|(key, _)| key);
            }
        }
    }

    /// The complete sums of this pass. Their keys follow the keys of the previous pass.
    pub(super) fn end_pass(&mut self) -> BTreeMap<K, V> {
        self.from = self.before.take();
        self.is_done = self.from.is_none();
        std::mem::take(&mut self.sums)
    }
}

//! The texts of a table whose ids have the same last byte. A change after a snapshot copies one part, not the whole
//! table.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::Range;

use foldhash::fast::FixedState;

pub(super) const PARTS: usize = 256;

pub(super) fn part_of(id: u64) -> usize {
    id as usize % PARTS
}

#[derive(Debug, Clone, Default)]
pub(super) struct Part {
    /// The byte range in `texts` of each id's string.
    places: HashMap<u64, Range<u32>, FixedState>,
    /// All strings, concatenated so that none needs an allocation of its own.
    texts: String,
}

/// The order in which the texts came is no part of replicated state.
impl PartialEq for Part {
    fn eq(&self, other: &Part) -> bool {
        self.sorted() == other.sorted()
    }
}

impl Eq for Part {}

impl Part {
    #[inline]
    pub(super) fn get(&self, id: u64) -> Option<&str> {
        self.places.get(&id).map(|place| self.text_at(place))
    }

    #[inline]
    fn text_at(&self, place: &Range<u32>) -> &str {
        &self.texts[place.start as usize..place.end as usize]
    }

    /// Returns false, and changes nothing, if the id has a text.
    pub(super) fn insert(&mut self, id: u64, text: &str) -> bool {
        let Entry::Vacant(free) = self.places.entry(id) else { return false };
        let end = u32::try_from(self.texts.len() + text.len()).expect("all texts of a group take far less than 4 GB");
        free.insert(self.texts.len() as u32..end);
        self.texts.push_str(text);
        true
    }

    /// All ids with their strings, sorted by id.
    pub(super) fn sorted(&self) -> Vec<(u64, &str)> {
        let mut texts: Vec<_> = self.places.iter().map(|(id, place)| (*id, self.text_at(place))).collect();
        texts.sort_unstable_by_key(|(id, _)| *id);
        texts
    }
}

//! How this process tells the ads and campaigns of clicks apart. Most clicks never need the id of their text,
//! because an id takes a SHA-256 or a look at memory that is not in a core's cache.

use std::cell::RefCell;
use std::hash::BuildHasher;
use std::sync::LazyLock;

use foldhash::quality::RandomState;

use super::id_text::{IdTextError, TEXT_IDS_FROM, checked_text, id_of_text, number_of};
use crate::text::ascii;

/// An ad or a campaign. A number is its own key, and a text has a hash of 62 bits. The hash is random in each process,
/// so no client can choose two texts that are taken for one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct IdKey(u64);

/// Keys of texts begin here. Numbers are below [`TEXT_IDS_FROM`].
const TEXT_KEYS_FROM: u64 = 1 << 63;
/// Set in the key of a text if it names a campaign.
const OF_CAMPAIGN: u64 = 1 << 62;

/// By length, the bits of a short text among sixteen bytes.
const FIRST_BYTES: [u128; 17] = {
    let (mut masks, mut length) = ([0; 17], 1);
    while length < masks.len() {
        masks[length] = masks[length - 1] << 8 | 0xff;
        length += 1;
    }
    masks
};

static HASHES: LazyLock<RandomState> = LazyLock::new(RandomState::default);

impl IdKey {
    pub const NONE: IdKey = IdKey(0);

    /// The number must be below [`TEXT_IDS_FROM`].
    #[inline]
    pub fn of_number(number: u64) -> IdKey {
        debug_assert!(number < TEXT_IDS_FROM, "{number} is the id of a text");
        IdKey(number)
    }

    /// # Errors
    /// The text cannot name anything.
    #[inline(always)]
    pub fn of(text: &[u8]) -> Result<IdKey, IdTextError> {
        if let Some(number) = number_of(text) {
            return Ok(IdKey(number));
        }
        checked_text(text)?;
        let hash = ascii::padded(text).map_or_else(|| HASHES.hash_one(text), |short| HASHES.hash_one(short));
        Ok(IdKey::of_hash(hash))
    }

    /// As [`IdKey::of`] for the first `length` bytes of `column`, whose bytes are all printable ASCII. `None`: ask that
    /// function. Texts differ in length at random, so no branch here depends on the length of a short one.
    #[inline(always)]
    pub(crate) fn of_printable(column: &[u8], length: usize) -> Option<IdKey> {
        let bytes = column.first_chunk().filter(|bytes| (1..=bytes.len()).contains(&length) && bytes[0] > b'9')?;
        let short = u128::from_le_bytes(*bytes) & FIRST_BYTES[length];
        Some(IdKey::of_hash(HASHES.hash_one(short)))
    }

    #[inline(always)]
    fn of_hash(hash: u64) -> IdKey {
        IdKey(hash & !OF_CAMPAIGN | TEXT_KEYS_FROM)
    }

    /// The key of a campaign with the same text. It differs from that of an ad, but its id and its mark do not.
    #[inline(always)]
    #[must_use]
    pub fn as_campaign(self) -> IdKey {
        if self.is_of_text() { IdKey(self.0 | OF_CAMPAIGN) } else { self }
    }

    #[inline(always)]
    fn with_memory<R>(self, work: impl FnOnce(&mut Memory) -> R) -> R {
        MEMORIES.with_borrow_mut(|memories| work(&mut memories[usize::from(self.0 & OF_CAMPAIGN != 0)]))
    }

    #[inline]
    pub fn is_of_text(self) -> bool {
        self.0 >= TEXT_KEYS_FROM
    }

    /// `None` for a text.
    #[inline]
    pub fn number(self) -> Option<u64> {
        (!self.is_of_text()).then_some(self.0)
    }

    /// Texts with one id have different marks. The mark of a number is 0.
    pub fn mark(self) -> u32 {
        if self.is_of_text() { self.0 as u32 | 1 } else { 0 }
    }

    /// `None`: this thread does not remember the text.
    #[inline]
    pub fn id(self) -> Option<u64> {
        self.number().or_else(|| self.with_memory(|memory| memory.find(self)))
    }

    /// `text`: the one that the key was made of.
    #[inline]
    pub fn id_of(self, text: &[u8]) -> u64 {
        self.id().unwrap_or_else(|| {
            let id = id_of_text(text);
            self.with_memory(|memory| memory.keep(self, id));
            id
        })
    }

    /// As [`IdKey::id_of`], for a caller that remembers the id itself.
    pub fn id_once(self, text: &[u8]) -> u64 {
        self.number().unwrap_or_else(|| id_of_text(text))
    }
}

/// An id, and a mark by which its text can be compared with another one. The mark is 0 if there is no text. Marks are
/// those of this process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MarkedId {
    pub id: u64,
    pub mark: u32,
}

impl MarkedId {
    /// # Errors
    /// The text cannot name anything.
    pub fn of(text: &[u8]) -> Result<MarkedId, IdTextError> {
        let key = IdKey::of(text)?;
        Ok(MarkedId { id: key.id_of(text), mark: key.mark() })
    }
}

/// What a thread remembers of texts with similar keys: one line of a core's cache.
#[derive(Debug, Clone, Default)]
#[repr(align(64))]
struct Shelf {
    keys: [IdKey; 4],
    ids: [u64; 4],
}

impl Shelf {
    #[inline]
    fn id_of(&self, key: IdKey) -> Option<u64> {
        // The place is unpredictable, so it is computed without a branch.
        let place = (1..4).map(|place| place * usize::from(self.keys[place] == key)).sum::<usize>() % 4;
        (self.keys[place] == key).then_some(self.ids[place])
    }

    fn has_room(&self) -> bool {
        self.keys[3] == IdKey::NONE
    }
}

const _: () = assert!(size_of::<Shelf>() == 64);
const SHELVES_MIN: usize = 1 << 6;
/// A thread remembers four times as many ads, in 4 MiB, and as many campaigns.
const SHELVES_MAX: usize = 1 << 16;

/// No shelves, or a power of two. It is no larger than its texts need, because the processor waits for each page that
/// it has not used lately.
#[derive(Debug)]
struct Memory(Vec<Shelf>);

thread_local! {
    /// The first has the ads, and the second the campaigns, which are fewer.
    static MEMORIES: RefCell<[Memory; 2]> = const { RefCell::new([Memory(Vec::new()), Memory(Vec::new())]) };
}

impl Memory {
    /// The key's own shelf, and one near it that takes the key if that is full.
    #[inline]
    fn shelves_of(&self, key: IdKey) -> [usize; 2] {
        let own = key.0 as usize & self.0.len().wrapping_sub(1);
        [own, own ^ (((key.0 >> u32::BITS) as usize % 8) | 1)]
    }

    #[inline]
    fn find(&self, key: IdKey) -> Option<u64> {
        self.shelves_of(key).into_iter().find_map(|number| self.0.get(number)?.id_of(key))
    }

    /// Where there is no room and no more can be made, the key's own shelf forgets its oldest text.
    #[cold]
    fn keep(&mut self, key: IdKey, id: u64) {
        let shelves = self.shelves_of(key);
        let with_room = shelves.into_iter().find(|number| self.0.get(*number).is_some_and(Shelf::has_room));
        if with_room.is_none() && self.0.len() < SHELVES_MAX {
            self.grow();
            return self.keep(key, id);
        }
        let Shelf { keys, ids } = &mut self.0[with_room.unwrap_or(shelves[0])];
        (*keys, *ids) = ([key, keys[0], keys[1], keys[2]], [id, ids[0], ids[1], ids[2]]);
    }

    fn grow(&mut self) {
        let larger = vec![Shelf::default(); (2 * self.0.len()).max(SHELVES_MIN)];
        for Shelf { keys, ids } in std::mem::replace(&mut self.0, larger) {
            keys.into_iter().zip(ids).filter(|(key, _)| *key != IdKey::NONE).for_each(|(key, id)| self.keep(key, id));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::identity::id_text::{id_of, is_of_text};

    #[test]
    fn texts_of_one_shelf_push_each_other_out_and_come_back_with_their_ids() {
        let texts: Vec<String> = (0..5 * SHELVES_MAX).map(|n| format!("ad_{n}")).collect();
        for text in &texts {
            let key = IdKey::of(text.as_bytes()).unwrap();
            assert_eq!(Ok(key.id_of(text.as_bytes())), id_of(text));
        }
        let known = |text: &&String| IdKey::of(text.as_bytes()).unwrap().id().is_some();
        let (remembered, forgotten): (Vec<&String>, Vec<&String>) = texts.iter().partition(known);
        assert!(remembered.len() <= 4 * SHELVES_MAX && remembered.len() > 3 * SHELVES_MAX, "{}", remembered.len());
        let key = IdKey::of(forgotten[0].as_bytes()).unwrap();
        assert_eq!((key.id(), Ok(key.id_of(forgotten[0].as_bytes()))), (None, id_of(forgotten[0])));
    }

    #[test]
    fn a_memory_grows_with_its_texts_and_forgets_none_meanwhile() {
        let texts: Vec<String> = (0..1_000).map(|n| format!("campaign_{n}")).collect();
        let key_of = |text: &String| IdKey::of(text.as_bytes()).unwrap().as_campaign();
        for text in &texts {
            key_of(text).id_of(text.as_bytes());
            assert_eq!(key_of(text).mark(), IdKey::of(text.as_bytes()).unwrap().mark(), "a text has one mark");
        }
        assert!(texts.iter().all(|text| key_of(text).id() == id_of(text).ok()));
        assert!(key_of(&texts[0]).with_memory(|memory| memory.0.len()) < SHELVES_MAX);
    }

    proptest! {
        #[test]
        fn a_text_has_the_same_key_in_a_column(column in "[ -~]{0,40}", length in 0_usize..20) {
            let key = IdKey::of_printable(column.as_bytes(), length);
            let is_short = column.len() >= 16 && (1..=16).contains(&length) && column.as_bytes()[0] > b'9';
            prop_assert_eq!(key, is_short.then(|| IdKey::of(&column.as_bytes()[..length]).unwrap()));
        }

        #[test]
        fn the_counting_path_finds_the_same_ids(texts in proptest::collection::vec("[0-9a-c_é\u{7f}\u{1f} ]{0,20}", 1..50)) {
            for text in texts.iter().chain(&texts) {
                let key = IdKey::of(text.as_bytes());
                prop_assert_eq!(key.map(|key| key.id_of(text.as_bytes())), id_of(text));
                if let Ok(key) = key {
                    prop_assert_eq!(Ok(key.id_once(text.as_bytes())), id_of(text));
                    prop_assert_eq!(key.id(), id_of(text).ok());
                    prop_assert_eq!(key.is_of_text(), is_of_text(key.id_of(text.as_bytes())));
                    prop_assert_eq!((key.mark() != 0, key.number().is_none()), (key.is_of_text(), key.is_of_text()));
                }
            }
        }
    }
}

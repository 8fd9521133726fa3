//! How this process tells the ads and campaigns of clicks apart. A click needs the id of its text only when it opens a
//! cell, because an id takes a SHA-256 or a look at memory that is not in a core's cache.

use std::cell::RefCell;
use std::hash::BuildHasher;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

use foldhash::quality::RandomState;
use prefetch_index::prefetch_index;

use super::id_text::{IdTextError, TEXT_IDS_FROM, checked_text, id_of_text, number_of};

/// An ad or a campaign. A number is its own key, and a text has a hash of 62 bits. The hash is random in each process,
/// so no client can choose two texts that are taken for one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct IdKey(u64);

/// Keys of texts begin here. Numbers are below [`TEXT_IDS_FROM`].
const TEXT_KEYS_FROM: u64 = 1 << 63;
/// Set in the key of a text if it names a campaign.
const OF_CAMPAIGN: u64 = 1 << 62;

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
        Ok(IdKey(HASHES.hash_one(text) & !OF_CAMPAIGN | TEXT_KEYS_FROM))
    }

    /// As [`IdKey::of`]. The key differs from that of an ad with the same text, but its id and its mark do not.
    #[inline(always)]
    pub fn of_campaign(text: &[u8]) -> Result<IdKey, IdTextError> {
        IdKey::of(text).map(|key| if key.is_of_text() { IdKey(key.0 | OF_CAMPAIGN) } else { key })
    }

    /// Begins to fetch what this thread remembers of the text. Its click may open a cell soon.
    #[inline(always)]
    pub fn prefetch(self) {
        if self.is_of_text() {
            self.with_memory(|memory| prefetch_index(&memory.0, memory.shelves_of(self)[0]));
        }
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
        self.remembered(TextBook::default()).map(|(id, _)| id)
    }

    /// `text`: the one that the key was made of.
    #[inline]
    pub fn id_of(self, text: &[u8]) -> u64 {
        if let Some(number) = self.number() {
            return number;
        }
        self.with_memory(|memory| match memory.find(self) {
            Some((shelf, place)) => shelf.ids[place],
            None => {
                let id = id_of_text(text);
                memory.keep(self, id, TextBook::default());
                id
            }
        })
    }

    /// The id, and whether its text is noted in the book. `None`: this thread does not remember the text.
    #[inline]
    pub fn remembered(self, book: TextBook) -> Option<(u64, bool)> {
        if let Some(number) = self.number() {
            return Some((number, true));
        }
        self.with_memory(|memory| {
            let (shelf, place) = memory.find(self)?;
            Some((shelf.ids[place], shelf.books[place] == book))
        })
    }

    /// Remembers that the book has the text.
    pub fn note_in(self, book: TextBook) {
        self.with_memory(|memory| {
            if let Some((shelf, place)) = memory.find(self) {
                shelf.books[place] = book;
            }
        });
    }
}

/// A collection of texts, by a number that no other one of this process ever has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TextBook(u32);

impl TextBook {
    pub fn next() -> TextBook {
        static NEXT: AtomicU32 = AtomicU32::new(1);
        TextBook(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// What a thread remembers of texts with similar keys: one line of a core's cache.
#[derive(Debug, Clone, Default)]
#[repr(align(64))]
struct Shelf {
    keys: [IdKey; 3],
    ids: [u64; 3],
    /// In which book each text was noted last; the default for none.
    books: [TextBook; 3],
}

impl Shelf {
    #[inline]
    fn place_of(&self, key: IdKey) -> Option<usize> {
        // The place is unpredictable, so it is computed without a branch.
        let place = (usize::from(self.keys[1] == key) + 2 * usize::from(self.keys[2] == key)).min(2);
        (self.keys[place] == key).then_some(place)
    }

    fn has_room(&self) -> bool {
        self.keys[2] == IdKey::NONE
    }
}

const _: () = assert!(size_of::<Shelf>() == 64);
const SHELVES_MIN: usize = 1 << 6;
/// A thread remembers three times as many ads, in 4 MiB, and as many campaigns.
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
    fn find(&mut self, key: IdKey) -> Option<(&mut Shelf, usize)> {
        let [own, spare] = self.shelves_of(key);
        let on = |number: usize| Some((number, self.0.get(number)?.place_of(key)?));
        let (number, place) = on(own).or_else(|| on(spare))?;
        Some((&mut self.0[number], place))
    }

    /// Where there is no room and no more can be made, the key's own shelf forgets its oldest text.
    #[cold]
    fn keep(&mut self, key: IdKey, id: u64, book: TextBook) {
        let shelves = self.shelves_of(key);
        let with_room = shelves.into_iter().find(|number| self.0.get(*number).is_some_and(Shelf::has_room));
        if with_room.is_none() && self.0.len() < SHELVES_MAX {
            self.grow();
            return self.keep(key, id, book);
        }
        let Shelf { keys, ids, books } = &mut self.0[with_room.unwrap_or(shelves[0])];
        (*keys, *ids, *books) = ([key, keys[0], keys[1]], [id, ids[0], ids[1]], [book, books[0], books[1]]);
    }

    fn grow(&mut self) {
        let larger = vec![Shelf::default(); (2 * self.0.len()).max(SHELVES_MIN)];
        for Shelf { keys, ids, books } in std::mem::replace(&mut self.0, larger) {
            (0..3).filter(|at| keys[*at] != IdKey::NONE).for_each(|at| self.keep(keys[at], ids[at], books[at]));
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
        let texts: Vec<String> = (0..4 * SHELVES_MAX).map(|n| format!("ad_{n}")).collect();
        let book = TextBook::next();
        for text in &texts {
            let key = IdKey::of(text.as_bytes()).unwrap();
            assert_eq!(Ok(key.id_of(text.as_bytes())), id_of(text));
            key.note_in(book);
            assert_eq!(key.remembered(book), Some((key.id_of(text.as_bytes()), true)));
            assert_eq!(key.remembered(TextBook::next()), Some((key.id_of(text.as_bytes()), false)), "another book");
        }
        let known = |text: &&String| IdKey::of(text.as_bytes()).unwrap().remembered(book).is_some();
        let (remembered, forgotten): (Vec<&String>, Vec<&String>) = texts.iter().partition(known);
        assert!(remembered.len() <= 3 * SHELVES_MAX && remembered.len() > 2 * SHELVES_MAX, "{}", remembered.len());
        let key = IdKey::of(forgotten[0].as_bytes()).unwrap();
        assert_eq!((key.id(), Ok(key.id_of(forgotten[0].as_bytes()))), (None, id_of(forgotten[0])));
        assert_eq!(key.remembered(book).map(|(_, is_known)| is_known), Some(false), "it has to be noted again");
    }

    #[test]
    fn a_memory_grows_with_its_texts_and_forgets_none_meanwhile() {
        let book = TextBook::next();
        let texts: Vec<String> = (0..1_000).map(|n| format!("campaign_{n}")).collect();
        let key_of = |text: &String| IdKey::of_campaign(text.as_bytes()).unwrap();
        for text in &texts {
            key_of(text).id_of(text.as_bytes());
            key_of(text).note_in(book);
            assert_eq!(key_of(text).mark(), IdKey::of(text.as_bytes()).unwrap().mark(), "a text has one mark");
        }
        assert!(texts.iter().all(|text| key_of(text).remembered(book) == Some((id_of(text).unwrap(), true))));
        assert!(key_of(&texts[0]).with_memory(|memory| memory.0.len()) < SHELVES_MAX);
    }

    proptest! {
        #[test]
        fn the_counting_path_finds_the_same_ids(texts in proptest::collection::vec("[0-9a-c_é\u{7f}\u{1f} ]{0,20}", 1..50)) {
            for text in texts.iter().chain(&texts) {
                let key = IdKey::of(text.as_bytes());
                prop_assert_eq!(key.map(|key| key.id_of(text.as_bytes())), id_of(text));
                if let Ok(key) = key {
                    prop_assert_eq!(key.id(), id_of(text).ok());
                    prop_assert_eq!(key.is_of_text(), is_of_text(key.id_of(text.as_bytes())));
                    prop_assert_eq!((key.mark() != 0, key.number().is_none()), (key.is_of_text(), key.is_of_text()));
                }
            }
        }
    }
}

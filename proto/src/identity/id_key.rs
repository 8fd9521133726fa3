//! How this process tells the ads and campaigns of clicks apart. A click needs the id of its text only when it opens a
//! cell, because an id takes a SHA-256 or a look at memory that is not in a core's cache.

use std::cell::RefCell;
use std::hash::BuildHasher;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

use foldhash::quality::RandomState;
use prefetch_index::prefetch_index;

use super::id_text::{IdTextError, TEXT_IDS_FROM, checked_text, id_of_text, number_of};

/// An ad or a campaign. A number is its own key, and a text has a hash of 63 bits. The hash is random in each process,
/// so no client can choose two texts that are taken for one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct IdKey(u64);

/// Keys of texts begin here. Numbers are below [`TEXT_IDS_FROM`].
const TEXT_KEYS_FROM: u64 = 1 << 63;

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
        let key = IdKey(HASHES.hash_one(text) | TEXT_KEYS_FROM);
        // Its click may open a cell. The shelf arrives in the cache while the rest of the click is read and judged.
        MEMORY.with_borrow(|memory| prefetch_index(&memory.0, key.shelf()));
        Ok(key)
    }

    #[inline]
    fn shelf(self) -> usize {
        self.0 as usize % SHELVES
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
        MEMORY.with_borrow_mut(|memory| match memory.find(self) {
            Some((shelf, place)) => shelf.ids[place],
            None => memory.keep(self, id_of_text(text)),
        })
    }

    /// The id, and whether its text is noted in the book. `None`: this thread does not remember the text.
    #[inline]
    pub fn remembered(self, book: TextBook) -> Option<(u64, bool)> {
        if let Some(number) = self.number() {
            return Some((number, true));
        }
        MEMORY.with_borrow_mut(|memory| {
            let (shelf, place) = memory.find(self)?;
            Some((shelf.ids[place], shelf.books[place] == book.0))
        })
    }

    /// Remembers that the book has the text.
    pub fn note_in(self, book: TextBook) {
        MEMORY.with_borrow_mut(|memory| {
            if let Some((shelf, place)) = memory.find(self) {
                shelf.books[place] = book.0;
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
    keys: [u64; 3],
    ids: [u64; 3],
    /// In which book each text was noted last; 0 for none.
    books: [u32; 3],
}

const _: () = assert!(size_of::<Shelf>() == 64);
/// A thread remembers three times as many texts, in 4 MiB.
const SHELVES: usize = 1 << 16;

#[derive(Debug)]
struct Memory(Vec<Shelf>);

thread_local! {
    static MEMORY: RefCell<Memory> = const { RefCell::new(Memory(Vec::new())) };
}

impl Memory {
    #[inline]
    fn find(&mut self, key: IdKey) -> Option<(&mut Shelf, usize)> {
        let shelf = self.0.get_mut(key.shelf())?;
        // The place is unpredictable, so it is computed without a branch.
        let place = (usize::from(shelf.keys[1] == key.0) + 2 * usize::from(shelf.keys[2] == key.0)).min(2);
        (shelf.keys[place] == key.0).then_some((shelf, place))
    }

    /// Forgets the oldest text of the shelf.
    #[cold]
    fn keep(&mut self, key: IdKey, id: u64) -> u64 {
        if self.0.is_empty() {
            self.0.resize(SHELVES, Shelf::default());
        }
        let Shelf { keys, ids, books } = &mut self.0[key.shelf()];
        keys.rotate_right(1);
        ids.rotate_right(1);
        books.rotate_right(1);
        (keys[0], ids[0], books[0]) = (key.0, id, 0);
        id
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::identity::id_text::{id_of, is_of_text};

    #[test]
    fn texts_of_one_shelf_push_each_other_out_and_come_back_with_their_ids() {
        let texts: Vec<String> = (0..4 * SHELVES).map(|n| format!("ad_{n}")).collect();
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
        assert!(remembered.len() <= 3 * SHELVES && remembered.len() > 2 * SHELVES, "{}", remembered.len());
        let key = IdKey::of(forgotten[0].as_bytes()).unwrap();
        assert_eq!((key.id(), Ok(key.id_of(forgotten[0].as_bytes()))), (None, id_of(forgotten[0])));
        assert_eq!(key.remembered(book).map(|(_, is_known)| is_known), Some(false), "it has to be noted again");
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

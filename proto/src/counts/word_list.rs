//! A short, fixed list of words, in which each click looks up its device type or its ad format.

const SLOTS: usize = 256;

/// Finds a word that is written as in the list by one comparison, and other spellings by a search.
pub(super) struct WordList {
    words: &'static [&'static str],
    /// The place of the word of each slot. Of two words with one slot, the later one is found by the search.
    places: [u8; SLOTS],
}

impl WordList {
    /// Takes 1 to 256 words in lower case, with `_` between their parts.
    pub(super) const fn of(words: &'static [&'static str]) -> WordList {
        assert!(!words.is_empty() && words.len() <= SLOTS, "every slot has the place of some word, in one byte");
        let (mut places, mut place) = ([0; SLOTS], words.len());
        while place > 0 {
            place -= 1;
            places[slot_of(words[place].as_bytes())] = place as u8;
        }
        WordList { words, places }
    }

    #[inline]
    pub(super) fn place_of(&self, text: &[u8]) -> Option<u32> {
        let place = self.places[slot_of(text)];
        if is_equal(self.words[usize::from(place)].as_bytes(), text) { Some(place.into()) } else { self.search(text) }
    }

    #[inline(never)]
    fn search(&self, text: &[u8]) -> Option<u32> {
        (0..).zip(self.words).find_map(|(place, word)| is_word(word, text).then_some(place))
    }
}

/// As `word == text`, without a call for words of the usual lengths.
#[inline(always)]
fn is_equal(word: &[u8], text: &[u8]) -> bool {
    if word.len() == text.len() && (2..=8).contains(&text.len()) {
        // The pairs overlap in a shorter word, so that no branch depends on its length.
        let pairs =
            |bytes: &[u8]| [0, 2, 4, 6].map(|at: usize| bytes[at.min(text.len() - 2)..].first_chunk::<2>().copied());
        return pairs(word).into_iter().zip(pairs(text)).fold(true, |so_far, (ours, theirs)| so_far & (ours == theirs));
    }
    word == text
}

#[inline]
const fn slot_of(text: &[u8]) -> usize {
    match text {
        [first, .., last] => (*first as usize * 31 + *last as usize * 7 + text.len()) % SLOTS,
        _ => 0,
    }
}

/// `Rich-Media` and `rich media` are the same word as `rich_media`.
pub(super) fn is_word(word: &str, text: &[u8]) -> bool {
    let folded = |byte: &u8| if matches!(byte, b'-' | b' ') { b'_' } else { byte.to_ascii_lowercase() };
    word.len() == text.len() && text.iter().map(folded).eq(word.bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_that_share_a_slot_are_told_apart() {
        let list = WordList::of(&["text", "tent", "in_feed"]);
        let places = ["text", "tent", "test", "In-Feed", "t", ""].map(|text| list.place_of(text.as_bytes()));
        assert_eq!(places, [Some(0), Some(1), None, Some(2), None, None]);
    }
}

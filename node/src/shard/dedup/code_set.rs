//! The codes of minted ids: a compressed bitmap, and a small plain one for the highest codes.
//!
//! Ids arrive nearly in the order of their minting. So most of them set a bit of the plain bitmap, and need no search.

use roaring::RoaringBitmap;

/// The plain bitmap has room for the codes of about a second.
const WORDS: usize = 16;
const BLOCK_CODES: u32 = WORDS as u32 * u64::BITS;

#[derive(Debug, Default)]
pub(super) struct CodeSet {
    /// The codes below `block_from`.
    lower: RoaringBitmap,
    /// A multiple of [`BLOCK_CODES`]. No code lies beyond the block that begins here.
    block_from: u32,
    block: [u64; WORDS],
}

impl CodeSet {
    /// Returns whether the code is new.
    #[inline]
    pub(super) fn insert(&mut self, code: u32) -> bool {
        match code.checked_sub(self.block_from) {
            None => return self.lower.insert(code),
            Some(BLOCK_CODES..) => self.move_block_to(code),
            Some(_) => {}
        }
        let (word, bit) = place_of(code);
        let is_new = self.block[word] & bit == 0;
        self.block[word] |= bit;
        is_new
    }

    #[inline(never)]
    fn move_block_to(&mut self, code: u32) {
        let mut codes = Vec::with_capacity(self.in_block() as usize);
        for (number, mut word) in (0..).zip(std::mem::take(&mut self.block)) {
            while word != 0 {
                codes.push(self.block_from + number * u64::BITS + word.trailing_zeros());
                word &= word - 1;
            }
        }
        let moved = self.lower.append(codes);
        assert!(moved.is_ok(), "the codes of the block are above all others");
        self.block_from = code - code % BLOCK_CODES;
    }

    pub(super) fn contains(&self, code: u32) -> bool {
        let (word, bit) = place_of(code);
        match code.checked_sub(self.block_from) {
            None => self.lower.contains(code),
            Some(above) => above < BLOCK_CODES && self.block[word] & bit != 0,
        }
    }

    fn in_block(&self) -> u32 {
        self.block.iter().map(|word| word.count_ones()).sum()
    }

    pub(super) fn len(&self) -> u64 {
        self.lower.len() + u64::from(self.in_block())
    }

    pub(super) fn bytes(&self) -> usize {
        self.lower.serialized_size() + size_of_val(&self.block)
    }
}

/// The word and the bit of a code in its block.
#[inline]
fn place_of(code: u32) -> (usize, u64) {
    ((code / u64::BITS) as usize % WORDS, 1 << (code % u64::BITS))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_answers_as_a_plain_set_does(delays in prop::collection::vec(prop_oneof![0..4_u32, 0..300_u32], 0..500)) {
            // The codes cross several blocks, and the end of a container of the compressed bitmap.
            let (mut codes, mut plain) = (CodeSet::default(), BTreeSet::new());
            for code in (7_200..).zip(delays).map(|(newest, delay)| (newest - delay) * 9) {
                prop_assert_eq!(codes.contains(code), plain.contains(&code));
                prop_assert_eq!(codes.insert(code), plain.insert(code));
            }
            prop_assert_eq!(codes.len(), plain.len() as u64);
            prop_assert!(plain.into_iter().all(|code| codes.contains(code)));
        }
    }
}

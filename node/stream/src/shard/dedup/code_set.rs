//! The codes of minted ids: plain bitmaps where codes are dense, and a compressed one for the others.
//!
//! Ids arrive nearly in the order of their minting. So most of them set a bit of the highest block, and need no search.

use roaring::RoaringBitmap;

/// A block has room for the codes of about a second.
const WORDS: usize = 16;
const BLOCK_CODES: u32 = WORDS as u32 * u64::BITS;
/// Minimum number of codes for a dense block. From this size on, a block takes no more than the compressed bitmap's two
/// bytes per code.
const DENSE_CODES_MIN: u32 = size_of::<Block>() as u32 / 2;

#[derive(Debug, Clone, Copy, Default)]
struct Block {
    /// The block's number. Its codes begin at this multiple of [`BLOCK_CODES`].
    number: u32,
    words: [u64; WORDS],
}

impl Block {
    #[inline]
    fn insert(&mut self, code: u32) -> bool {
        let (word, bit) = place_of(code);
        let is_new = self.words[word] & bit == 0;
        self.words[word] |= bit;
        is_new
    }

    fn contains(&self, code: u32) -> bool {
        let (word, bit) = place_of(code);
        self.words[word] & bit != 0
    }

    fn len(&self) -> u32 {
        self.words.iter().map(|word| word.count_ones()).sum()
    }

    fn codes(&self) -> Vec<u32> {
        let mut codes = Vec::with_capacity(self.len() as usize);
        for (number, mut word) in (0..).zip(self.words) {
            while word != 0 {
                codes.push(self.number * BLOCK_CODES + number * u64::BITS + word.trailing_zeros());
                word &= word - 1;
            }
        }
        codes
    }
}

#[derive(Debug, Default)]
pub(super) struct CodeSet {
    /// The block with the highest codes.
    highest: Block,
    /// The earlier dense blocks, in ascending order.
    dense: Vec<Block>,
    /// The codes of all other blocks.
    sparse: RoaringBitmap,
}

impl CodeSet {
    /// Returns whether the code is new.
    #[inline]
    pub(super) fn insert(&mut self, code: u32) -> bool {
        if code / BLOCK_CODES == self.highest.number { self.highest.insert(code) } else { self.insert_elsewhere(code) }
    }

    #[inline(never)]
    fn insert_elsewhere(&mut self, code: u32) -> bool {
        let number = code / BLOCK_CODES;
        if number < self.highest.number {
            return match self.dense_block(number) {
                Some(at) => self.dense[at].insert(code),
                None => self.sparse.insert(code),
            };
        }
        let passed = std::mem::replace(&mut self.highest, Block { number, ..Block::default() });
        if passed.len() >= DENSE_CODES_MIN {
            // Grow by a quarter, because doubling would exceed the bound on memory per id.
            if self.dense.len() == self.dense.capacity() {
                self.dense.reserve_exact(self.dense.len() / 4 + 1);
            }
            self.dense.push(passed);
        } else {
            let moved = self.sparse.append(passed.codes());
            assert!(moved.is_ok(), "the codes of the highest block are above all others");
        }
        self.highest.insert(code)
    }

    fn dense_block(&self, number: u32) -> Option<usize> {
        self.dense.binary_search_by_key(&number, |block| block.number).ok()
    }

    pub(super) fn contains(&self, code: u32) -> bool {
        let number = code / BLOCK_CODES;
        if number >= self.highest.number {
            return number == self.highest.number && self.highest.contains(code);
        }
        self.dense_block(number).map_or_else(|| self.sparse.contains(code), |at| self.dense[at].contains(code))
    }

    pub(super) fn len(&self) -> u64 {
        self.sparse.len() + self.dense.iter().chain([&self.highest]).map(|block| u64::from(block.len())).sum::<u64>()
    }

    pub(super) fn bytes(&self) -> usize {
        self.sparse.serialized_size() + (self.dense.capacity() + 1) * size_of::<Block>()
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
        fn it_answers_as_a_plain_set_does(
            delays in prop::collection::vec(prop_oneof![0..4_u32, 0..300_u32], 0..900), step in 1..12_u32,
        ) {
            // The codes cross dense and sparse blocks, and the end of a container of the compressed bitmap.
            let (mut codes, mut plain) = (CodeSet::default(), BTreeSet::new());
            for code in (64_800 / step..).zip(delays).map(|(newest, delay)| (newest - delay) * step) {
                prop_assert_eq!(codes.contains(code), plain.contains(&code));
                prop_assert_eq!(codes.insert(code), plain.insert(code));
            }
            prop_assert_eq!(codes.len(), plain.len() as u64);
            prop_assert!(plain.into_iter().all(|code| codes.contains(code)));
        }
    }
}

//! A set of small numbers, one bit for each. It also sorts numbers that lie close together, without comparing them.

const BITS_AT_ONCE: usize = 8;

#[derive(Debug, Default)]
pub struct NumberSet(Vec<u64>);

impl NumberSet {
    /// With room for the numbers below `end`. It grows for others.
    pub fn with_room(end: usize) -> NumberSet {
        NumberSet(vec![0; end.div_ceil(64)])
    }

    #[inline(always)]
    pub fn contains(&self, number: u32) -> bool {
        self.0.get(number as usize / 64).is_some_and(|word| word >> (number % 64) & 1 == 1)
    }

    #[inline(always)]
    pub fn insert(&mut self, number: u32) {
        let word = number as usize / 64;
        if word >= self.0.len() {
            self.0.resize(word + 1, 0);
        }
        self.0[word] |= 1 << (number % 64);
    }

    /// In rising order.
    pub fn numbers(&self) -> Vec<u32> {
        let length = self.0.iter().map(|word| word.count_ones() as usize).sum();
        let (mut numbers, mut at) = (vec![0; length + BITS_AT_ONCE], 0);
        for (first, mut word) in (0_u32..).step_by(64).zip(self.0.iter().copied()) {
            let end = at + word.count_ones() as usize;
            // It is unpredictable how many bits a word has. What is written beyond them is overwritten or cut off.
            while word != 0 {
                for number in &mut numbers[at..at + BITS_AT_ONCE] {
                    *number = first.wrapping_add(word.trailing_zeros());
                    word &= word.wrapping_sub(1);
                }
                at += BITS_AT_ONCE;
            }
            at = end;
        }
        numbers.truncate(length);
        numbers
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_has_each_number_once_and_in_order(numbers in proptest::collection::vec(0_u32..300, 0..900), room in 0_usize..400) {
            let mut set = NumberSet::with_room(room);
            numbers.iter().for_each(|number| set.insert(*number));
            let expected: BTreeSet<u32> = numbers.into_iter().collect();
            prop_assert!((0..500).all(|number| set.contains(number) == expected.contains(&number)));
            prop_assert!(set.numbers().into_iter().eq(expected));
        }
    }
}

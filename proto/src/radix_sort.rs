//! Sorts by an integer without comparisons, whose outcome the processor cannot predict. A checkpoint sorts the cells
//! and the seen ids of every minute, and their keys differ in few of their bits.

/// One pass sorts by at most so many bits.
pub const DIGIT_BITS: u32 = 10;
const DIGITS: usize = 1 << DIGIT_BITS;
/// Fewer items are sorted faster by comparing them.
const ITEMS_MIN: usize = 500;

/// Items with equal keys may change their order.
pub fn sort_by_key<T: Copy>(items: &mut [T], key_of: impl Fn(T) -> u64) {
    if items.len() < ITEMS_MIN || u32::try_from(items.len()).is_err() {
        return items.sort_unstable_by_key(|item| key_of(*item));
    }
    let first = key_of(items[0]);
    let mut unsorted_bits = items.iter().fold(0, |bits, item| bits | (key_of(*item) ^ first));
    let mut spare = items.to_vec();
    let (mut from, mut to, mut is_in_spare) = (items, spare.as_mut_slice(), false);
    while unsorted_bits != 0 {
        let shift = unsorted_bits.trailing_zeros();
        // The passes that are needed share the bits evenly, because few digits stay in a core's cache.
        let bits = u64::BITS - (unsorted_bits >> shift).leading_zeros();
        let digits =
            1_usize << if bits > 2 * DIGIT_BITS { DIGIT_BITS } else { bits.div_ceil(bits.div_ceil(DIGIT_BITS)) };
        unsorted_bits &= !((digits as u64 - 1) << shift);
        let digit_of = |item: T| ((key_of(item) >> shift) as usize & (digits - 1)) % DIGITS;
        let mut next = [0_u32; DIGITS];
        from.iter().for_each(|item| next[digit_of(*item)] += 1);
        next[..digits].iter_mut().fold(0, |begin, size| begin + std::mem::replace(size, begin));
        for item in from.iter() {
            let place = &mut next[digit_of(*item)];
            to[*place as usize] = *item;
            *place += 1;
        }
        (from, to, is_in_spare) = (to, from, !is_in_spare);
    }
    if is_in_spare {
        to.copy_from_slice(from);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_sorts_as_the_standard_library_does(
            keys in proptest::collection::vec(any::<u64>(), 0..3 * ITEMS_MIN),
            mask in prop_oneof![Just(0), Just(1 << 63 | 1), Just(0x3ff), any::<u64>()],
        ) {
            let mut keys: Vec<u64> = keys.iter().map(|key| key & mask).collect();
            let mut sorted = keys.clone();
            sort_by_key(&mut sorted, |key| key);
            keys.sort_unstable();
            prop_assert_eq!(sorted, keys);
        }
    }
}

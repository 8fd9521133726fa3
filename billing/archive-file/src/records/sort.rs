//! Sorts the index of a buffer: a radix sort that begins at the highest bit in which the keys differ.

/// The key of a record, and where the record begins.
pub(super) type Entry = (u64, usize);

/// Up to this many entries are sorted by comparison instead.
const FEW: usize = 48;
/// Maximum bits per radix digit, chosen so that the counters of one pass fit into the L1 cache.
const DIGIT_BITS_MAX: u32 = 10;

/// Sorts the entries by key. Entries with the same key must already be in order.
pub(super) fn sort(entries: &mut [Entry]) {
    if !entries.is_sorted() {
        sort_with(entries, &mut Vec::new());
    }
}

fn sort_with(entries: &mut [Entry], unsorted: &mut Vec<Entry>) {
    if entries.len() <= FEW {
        return entries.sort_unstable();
    }
    let differing = entries.iter().fold(0, |bits, (key, _)| bits | (key ^ entries[0].0));
    let Some(highest_bit) = differing.checked_ilog2() else { return };
    let bits = entries.len().ilog2().min(DIGIT_BITS_MAX);
    let digit_of = |key: u64| (key >> (highest_bit + 1).saturating_sub(bits)) as usize & ((1 << bits) - 1);
    let mut next = vec![0; 1 << bits];
    entries.iter().for_each(|(key, _)| next[digit_of(*key)] += 1);
    next.iter_mut().fold(0, |start, count| start + std::mem::replace(count, start));
    unsorted.clear();
    unsorted.extend_from_slice(entries);
    for entry in unsorted.iter() {
        let place = &mut next[digit_of(entry.0)];
        entries[*place] = *entry;
        *place += 1;
    }
    let mut start = 0;
    for end in next {
        if end - start > 1 {
            sort_with(&mut entries[start..end], unsorted);
        }
        start = end;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn even_skewed_and_repeated_keys_sort_as_by_comparison() {
        let keys: [fn(u64) -> u64; 3] = [|even| even, |even| even >> (even % 64), |even| even % 7];
        for key in keys {
            let entry = |place: usize| (key((place as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15)), place);
            let mut entries = Vec::from_iter((0..100_000).map(entry));
            let mut expected = entries.clone();
            expected.sort_unstable();
            sort(&mut entries);
            assert!(entries == expected);
        }
    }
}

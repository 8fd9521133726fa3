//! Divides all keys into ranges whose records fit into a task.

use std::collections::BTreeSet;

use super::buffer::Extent;

/// Adds the first key of each range to `starts`. The key space is halved until each range has at most about
/// `bytes_max`, or only one key. So a few more records rarely move a border. A piece's records are assumed to be spread
/// evenly between its first and last key.
pub fn range_starts(pieces: Vec<&Extent>, bytes_max: u64, starts: &mut BTreeSet<u64>) {
    let mut ranges = vec![(0, u64::MAX, pieces)];
    while let Some((first, last, mut pieces)) = ranges.pop() {
        pieces.retain(|piece| piece.first_key <= last && piece.last_key >= first);
        let within = |piece: &&Extent| {
            if first <= piece.first_key && piece.last_key <= last {
                return piece.planned_bytes().into();
            }
            let keys = u128::from(piece.last_key.min(last) - piece.first_key.max(first)) + 1;
            u128::from(piece.planned_bytes()) * keys / (u128::from(piece.last_key - piece.first_key) + 1)
        };
        starts.insert(first);
        if first < last && pieces.iter().map(within).sum::<u128>() > bytes_max.into() {
            let middle = first.midpoint(last);
            ranges.extend([(first, middle, pieces.clone()), (middle + 1, last, pieces)]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn starts(pieces: &[(u64, u64, u64)], bytes_max: u64) -> BTreeSet<u64> {
        let extent = |&(first_key, last_key, bytes)| Extent { first_key, last_key, bytes, ..Extent::default() };
        let (extents, mut starts) = (Vec::from_iter(pieces.iter().map(extent)), BTreeSet::new());
        range_starts(extents.iter().collect(), bytes_max, &mut starts);
        starts
    }

    #[test]
    fn even_keys_make_even_ranges_and_a_hot_key_gets_its_own() {
        assert_eq!(starts(&[(0, u64::MAX, 1_000)], 300), BTreeSet::from([0, 1 << 62, 2 << 62, 3 << 62]));
        assert_eq!(starts(&[(0, u64::MAX, 1_010)], 300), starts(&[(0, u64::MAX, 1_000)], 300));
        assert!(starts(&[(0, u64::MAX, 100), (77, 77, 900)], 300).is_superset(&BTreeSet::from([77, 78])));
    }
}

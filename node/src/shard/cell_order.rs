//! Sorts the cells of a minute for a checkpoint. No I/O.
//!
//! The id of a cell has 160 bits, and sorting integers takes a quarter of the time of sorting such ids. So each cell
//! gets an integer of the leading bits of its campaign, ad and dimensions, and of its own number. Small numbers fit
//! whole. The ids of texts are hashes, whose leading bits rarely agree; where they do, the whole ids decide afterwards.

use clicktally_proto::counts::cell_counts::CellId;
use clicktally_proto::radix_sort::{self, DIGIT_BITS};

/// A part of more bits is a hash, and so many of its leading bits tell nearly all values apart.
const NUMBER_BITS_MAX: u32 = 48;
const HASH_BITS_KEPT: u32 = 2 * DIGIT_BITS;

/// The bits in which one part of the ids differs, as far as they have room in the integer.
#[derive(Debug, Clone, Copy)]
struct Part {
    smallest: u64,
    kept_bits: u32,
    dropped_bits: u32,
}

/// The numbers `0..cells` in the order of their ids. Ids are below 2^63.
pub(super) fn sorted_numbers(cells: u32, id_of: impl Fn(u32) -> CellId) -> Vec<u32> {
    let values_of = |number| {
        let id = id_of(number);
        [id.campaign_id, id.ad_id, id.dimensions.number().into()]
    };
    let number_bits = bits_of(cells.into());
    let parts = parts_within(u64::BITS - 1 - number_bits, (0..cells).map(values_of));
    let key_of = |number| {
        let join = |key: u64, (part, value): (&Part, u64)| {
            key << part.kept_bits | (value - part.smallest) >> part.dropped_bits
        };
        parts.iter().zip(values_of(number)).fold(0, join) << number_bits | u64::from(number)
    };
    let number_of = |key: u64| (key & ((1 << number_bits) - 1)) as u32;
    let mut keys: Vec<u64> = (0..cells).map(key_of).collect();
    radix_sort::sort_by_key(&mut keys, |key| key >> number_bits);

    if let Some(shortened) = parts.iter().position(|part| part.dropped_bits > 0) {
        // The order is certain only between keys that differ up to the first part that lost bits.
        let later_bits = number_bits + parts[shortened + 1..].iter().map(|part| part.kept_bits).sum::<u32>();
        let mut next = 1;
        while next < keys.len() {
            if id_of(number_of(keys[next - 1])).is_before(id_of(number_of(keys[next]))) {
                next += 1;
                continue;
            }
            let head = keys[next] >> later_bits;
            let from = keys.partition_point(|key| key >> later_bits < head);
            next = keys.partition_point(|key| key >> later_bits <= head);
            keys[from..next].sort_unstable_by_key(|key| id_of(number_of(*key)));
        }
    }
    keys.into_iter().map(number_of).collect()
}

/// Shortens the widest part until all fit into `room_bits`.
fn parts_within(room_bits: u32, ids: impl Iterator<Item = [u64; 3]>) -> [Part; 3] {
    let mut ranges = [(u64::MAX, 0); 3];
    for values in ids {
        for ((smallest, largest), value) in ranges.iter_mut().zip(values) {
            (*smallest, *largest) = (value.min(*smallest), value.max(*largest));
        }
    }
    let mut parts = ranges.map(|(smallest, largest)| {
        let bits = bits_of(largest.saturating_sub(smallest));
        let kept_bits = if bits > NUMBER_BITS_MAX { HASH_BITS_KEPT } else { bits };
        Part { smallest, kept_bits, dropped_bits: bits - kept_bits }
    });
    for _ in room_bits..parts.iter().map(|part| part.kept_bits).sum() {
        if let Some(widest) = parts.iter_mut().max_by_key(|part| part.kept_bits) {
            widest.kept_bits -= 1;
            widest.dropped_bits += 1;
        }
    }
    parts
}

fn bits_of(value: u64) -> u32 {
    u64::BITS - value.leading_zeros()
}

#[cfg(test)]
mod tests {
    use clicktally_proto::counts::dimensions::Dimensions;
    use proptest::prelude::*;

    use super::*;

    /// Small numbers, hashes, and ids that differ in their last bits only.
    fn id() -> impl Strategy<Value = u64> {
        prop_oneof![1_u64..4, 1_u64..1 << 63, (1_u64 << 62)..(1 << 62) + 3]
    }

    proptest! {
        #[test]
        fn the_order_is_that_of_the_whole_ids(
            ids in proptest::collection::vec((id(), id(), prop_oneof![0_u32..3, 0_u32..3_000_000_000]), 0..1_500),
            masks in proptest::array::uniform2(prop_oneof![Just(0), Just(7), Just(u64::MAX)]),
        ) {
            let of = |&(campaign, ad, dimensions): &(u64, u64, u32)| CellId {
                campaign_id: campaign & masks[0],
                ad_id: ad & masks[1],
                dimensions: Dimensions::from_number(dimensions).unwrap(),
            };
            let mut ids: Vec<CellId> = ids.iter().map(of).collect();
            let numbers = sorted_numbers(ids.len() as u32, |number| ids[number as usize]);
            let sorted: Vec<CellId> = numbers.into_iter().map(|number| ids[number as usize]).collect();
            ids.sort();
            prop_assert_eq!(sorted, ids);
        }
    }
}

//! Sorts the ads of a checkpoint. No I/O.
//!
//! The ids of an ad and its campaign have 128 bits, and smaller integers sort much faster. So each ad gets an integer
//! of the leading bits of both, and of its own number. Small numbers fit whole. The ids of texts are hashes, whose
//! leading bits rarely agree; where they do, the whole ids decide afterwards.

use clicktally_proto::counts::cell_counts::joined;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::radix_sort::{self, DIGIT_BITS};

/// An id range of more bits is treated as a hash. Its leading `HASH_BITS_KEPT` bits then distinguish nearly all values.
const NUMBER_BITS_MAX: u32 = 48;
const HASH_BITS_KEPT: u32 = 2 * DIGIT_BITS;

/// The bits in which one part of the ids differs, as far as they have room in the integer.
#[derive(Debug, Clone, Copy)]
struct Part {
    smallest: u64,
    kept_bits: u32,
    dropped_bits: u32,
}

/// The indexes of `ids` in the order of their values. Ids are below 2^63.
pub(super) fn sorted_numbers(ids: &[(CampaignId, AdId)]) -> Vec<u32> {
    let ads = ids.len() as u32;
    let values_of = |number: u32| <[u64; 2]>::from(ids[number as usize]);
    let id_of = |number: u32| joined(ids[number as usize]);
    let number_bits = bits_of(ads.into());
    let parts = parts_within(u64::BITS - 1 - number_bits, (0..ads).map(values_of));
    let key_of = |number| {
        let join = |key: u64, (part, value): (&Part, u64)| {
            key << part.kept_bits | (value - part.smallest) >> part.dropped_bits
        };
        parts.iter().zip(values_of(number)).fold(0, join) << number_bits | u64::from(number)
    };
    let number_of = |key: u64| (key & ((1 << number_bits) - 1)) as u32;
    let mut keys: Vec<u64> = (0..ads).map(key_of).collect();
    radix_sort::sort_by_key(&mut keys, |key| key >> number_bits);

    if let Some(shortened) = parts.iter().position(|part| part.dropped_bits > 0) {
        // The order is certain only between keys that differ up to the first part that lost bits.
        let later_bits = number_bits + parts[shortened + 1..].iter().map(|part| part.kept_bits).sum::<u32>();
        let mut next = 1;
        while next < keys.len() {
            if id_of(number_of(keys[next - 1])) < id_of(number_of(keys[next])) {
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
fn parts_within(room_bits: u32, ids: impl Iterator<Item = [u64; 2]>) -> [Part; 2] {
    let mut ranges = [(u64::MAX, 0); 2];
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
    use proptest::prelude::*;

    use super::*;

    /// Small numbers, hashes, and ids that differ in their last bits only.
    fn id() -> impl Strategy<Value = u64> {
        prop_oneof![1_u64..4, 1_u64..1 << 63, (1_u64 << 62)..(1 << 62) + 3]
    }

    proptest! {
        #[test]
        fn the_order_is_that_of_the_whole_ids(
            ids in proptest::collection::vec((id(), id()), 0..1_500),
            masks in proptest::array::uniform2(prop_oneof![Just(0), Just(7), Just(u64::MAX)]),
        ) {
            let mut ids: Vec<_> = ids.iter().map(|(campaign, ad)| (campaign & masks[0], ad & masks[1])).collect();
            let sorted: Vec<_> = sorted_numbers(&ids).into_iter().map(|number| ids[number as usize]).collect();
            ids.sort();
            prop_assert_eq!(sorted, ids);
        }
    }
}

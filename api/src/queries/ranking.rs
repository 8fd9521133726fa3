//! Sums the clicks of some minutes by ad, and chooses the ads with the most. Pure.

use std::collections::HashMap;

use clicktally_proto::identity::ids::AdId;

pub(super) fn add(clicks: &mut HashMap<AdId, u64>, ad_id: AdId, more: u64) {
    let sum = clicks.entry(ad_id).or_default();
    *sum = sum.saturating_add(more);
}

/// Most clicks first. Equal counts are ordered by id, so that the same state always gives the same answer.
pub(super) fn rank(clicks: HashMap<AdId, u64>, k: usize) -> Vec<(AdId, u64)> {
    let mut ads: Vec<(AdId, u64)> = clicks.into_iter().filter(|(_, clicks)| *clicks > 0).collect();
    let order = |a: &(AdId, u64), b: &(AdId, u64)| b.1.cmp(&a.1).then(a.0.cmp(&b.0));
    if ads.len() > k {
        ads.select_nth_unstable_by(k, order);
        ads.truncate(k);
    }
    ads.sort_unstable_by(order);
    ads
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_selection_equals_sorting_everything(
            clicks in proptest::collection::hash_map(0_u64..500, 0_u64..20, 0..200), k in 1_usize..50,
        ) {
            let mut expected: Vec<(u64, u64)> = clicks.iter().map(|(ad, n)| (*ad, *n)).filter(|(_, n)| *n > 0).collect();
            expected.sort_by_key(|(ad, n)| (std::cmp::Reverse(*n), *ad));
            expected.truncate(k);
            prop_assert_eq!(rank(clicks, k), expected);
        }
    }
}

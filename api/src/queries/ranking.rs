//! Sums the clicks of some minutes by ad, and chooses the ads with the most. Pure.

use std::collections::HashMap;

use clicktally_database::reports;
use clicktally_proto::counts::dimensions::DimensionFilter;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::identity::shard_key::Partitioner;

use super::group_view::GroupView;
use super::minute_range::MinuteRange;

/// `shows`: whether the answer may count a campaign.
pub(super) fn held_by_ad(
    views: &[GroupView],
    filter: DimensionFilter,
    shows: impl Fn(CampaignId) -> bool,
) -> HashMap<AdId, u64> {
    let mut clicks: HashMap<AdId, u64> = HashMap::new();
    let cells = views.iter().flat_map(|view| view.windows.values()).flat_map(|window| window.cells());
    for (id, cell) in cells.filter(|(id, _)| filter.matches(id.dimensions) && shows(id.campaign_id)) {
        add(&mut clicks, id.ad_id, cell.clicks());
    }
    clicks
}

pub(super) fn add(clicks: &mut HashMap<AdId, u64>, ad_id: AdId, more: u64) {
    let sum = clicks.entry(ad_id).or_default();
    *sum = sum.saturating_add(more);
}

/// The minutes that have left the memory of some group: it is ahead of the slowest group, or short of room.
pub(super) fn gone_minutes(range: MinuteRange, views: &[GroupView]) -> Vec<Minute> {
    range.minutes().filter(|minute| !views.iter().all(|view| view.covers(*minute))).collect()
}

/// Adds the rows of groups that hold the minute no more. The other rows are already counted from memory.
pub(super) fn add_gone(
    clicks: &mut HashMap<AdId, u64>,
    views: &[GroupView],
    partitioner: Partitioner,
    rows: &[reports::MinuteClicks],
) {
    for row in rows {
        let view = views.get(usize::from(partitioner.group(row.campaign_id).0));
        if view.is_some_and(|view| !view.covers(row.minute)) {
            add(clicks, row.ad_id, row.clicks);
        }
    }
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
    use clicktally_proto::identity::shard_key::GroupId;
    use proptest::prelude::*;

    use super::*;
    use crate::queries::minute_source::tests::view;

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

    #[test]
    fn a_group_that_is_ahead_is_asked_of_postgresql_and_no_click_is_summed_twice() {
        let partitioner = Partitioner::new(2);
        let of_group = |group: u16| (1..).find(|id| partitioner.group(*id) == GroupId(group)).unwrap();
        let (ahead, behind) = (of_group(0), of_group(1));
        let views = [view(1_100, &[]), view(1_002, &[1_000])];
        let range = MinuteRange { from: Minute(1_000), to: Minute(1_002) };
        let gone = gone_minutes(range, &views);
        assert_eq!(gone, [Minute(1_000), Minute(1_001)]);
        let row = |minute, campaign_id, ad_id, clicks| reports::MinuteClicks {
            minute: Minute(minute),
            campaign_id,
            ad_id,
            clicks,
        };
        let rows =
            [row(1_000, ahead, 7, 5), row(1_001, ahead, 7, 2), row(1_000, behind, 7, 9), row(1_000, ahead, 8, 1)];
        let mut clicks = held_by_ad(&views, DimensionFilter::default(), |_| true);
        add_gone(&mut clicks, &views, partitioner, &rows);
        assert_eq!(clicks, HashMap::from([(7, 7), (8, 1)]), "group 1 still holds its minutes in memory");
    }
}

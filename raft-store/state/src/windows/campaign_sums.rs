//! What the cells of each campaign in a run add up to. A report of whole campaigns needs no more, so it merges no runs.
//!
//! A run never changes, so it keeps the sums of its large campaigns once a reader has asked for one. They are not part
//! of replicated state, and are not charged: a sum takes less than a twentieth of what its cells are charged.

use std::ops::Range;
use std::sync::OnceLock;

use clicktally_proto::identity::ids::{AdId, CampaignId};

use crate::windows::cell::Cell;

/// Number of cells in a run from which a campaign's sum is cached. Fewer cells are summed in a few microseconds.
const LARGE_CELLS_MIN: usize = 1_024;

#[derive(Default)]
pub(super) struct CampaignSums {
    /// The sums of the large campaigns, sorted by campaign.
    of_large: OnceLock<Vec<(CampaignId, Cell)>>,
}

/// Runs are equal whether or not they were read.
impl PartialEq for CampaignSums {
    fn eq(&self, _: &CampaignSums) -> bool {
        true
    }
}

impl Eq for CampaignSums {}

impl CampaignSums {
    /// `ids`: those of the run. `sum` adds up the cells with these numbers. `wanted`: `None` for all campaigns.
    pub(super) fn of<'a>(
        &'a self,
        ids: &'a [(CampaignId, AdId)],
        wanted: Option<CampaignId>,
        sum: impl Fn(Range<usize>) -> Cell + 'a,
    ) -> impl Iterator<Item = (CampaignId, Cell)> + 'a {
        let numbers = wanted.map_or(0..ids.len(), |wanted| cells_of_campaign(ids, wanted));
        campaigns(&ids[..numbers.end], numbers.start).map(move |(campaign_id, numbers)| {
            if numbers.len() < LARGE_CELLS_MIN {
                return (campaign_id, sum(numbers));
            }
            let kept = self.of_large.get_or_init(|| {
                let large = campaigns(ids, 0).filter(|(_, numbers)| numbers.len() >= LARGE_CELLS_MIN);
                large.map(|(id, numbers)| (id, sum(numbers))).collect()
            });
            kept[kept.partition_point(|(id, _)| *id < campaign_id)].clone()
        })
    }
}

/// The numbers of the cells of one campaign, which the order of a run keeps together.
pub(super) fn cells_of_campaign(ids: &[(CampaignId, AdId)], campaign_id: CampaignId) -> Range<usize> {
    ids.partition_point(|id| id.0 < campaign_id)..ids.partition_point(|id| id.0 <= campaign_id)
}

/// Each campaign from the cell `first` on, with the numbers of its cells.
fn campaigns(ids: &[(CampaignId, AdId)], mut first: usize) -> impl Iterator<Item = (CampaignId, Range<usize>)> {
    std::iter::from_fn(move || {
        let rest = &ids[first..];
        let campaign_id = rest.first()?.0;
        let is_own = |id: &(CampaignId, AdId)| id.0 == campaign_id;
        let walked = rest.iter().take(LARGE_CELLS_MIN).take_while(|id| is_own(id)).count();
        let own = if walked < LARGE_CELLS_MIN { walked } else { rest.partition_point(is_own) };
        first += own;
        Some((campaign_id, first - own..first))
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell as Counter;

    use super::*;

    #[test]
    fn large_campaigns_are_added_up_once_and_small_ones_each_time() {
        let sizes = [(2, LARGE_CELLS_MIN), (3, LARGE_CELLS_MIN - 1), (5, 3 * LARGE_CELLS_MIN), (8, 1)];
        let ids: Vec<(CampaignId, AdId)> =
            sizes.iter().flat_map(|&(id, cells)| (0..cells as u64).map(move |ad| (id, ad))).collect();
        let (sums, added) = (CampaignSums::default(), Counter::new(0));
        // The campaigns with the number of their cells, and how many cells were added up for that.
        let read = |wanted| {
            let count = |numbers: Range<usize>| {
                added.set(added.get() + numbers.len());
                Cell { changed_at: numbers.len() as u64, ..Cell::default() }
            };
            let found = sums.of(&ids, wanted, count).map(|(id, sum)| (id, sum.changed_at as usize));
            (found.collect::<Vec<_>>(), added.take())
        };
        assert_eq!(read(Some(3)), (vec![sizes[1]], LARGE_CELLS_MIN - 1));
        assert_eq!(read(Some(5)), (vec![sizes[2]], 4 * LARGE_CELLS_MIN));
        assert_eq!(read(None), (sizes.to_vec(), LARGE_CELLS_MIN));
        for absent in [1, 4, 9] {
            assert_eq!(read(Some(absent)), (vec![], 0));
        }
    }
}

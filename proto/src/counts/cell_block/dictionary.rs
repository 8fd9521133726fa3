//! The ads of a checkpoint, by which its cells can name their ad in one byte.

use crate::counts::window_cells::WindowCells;
use crate::identity::ids::{AdId, CampaignId};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AdDictionary {
    /// Sorted, each at most once.
    pub ads: Vec<(CampaignId, AdId)>,
    /// The place in `ads` of each cell, window after window.
    pub places: Vec<u32>,
}

impl AdDictionary {
    /// Sorts the ids of all cells. A shard has its dictionary without that.
    pub fn of(windows: &[WindowCells]) -> AdDictionary {
        let ids = || windows.iter().flat_map(|window| &window.ids);
        let mut ads: Vec<(CampaignId, AdId)> = ids().copied().collect();
        ads.sort_unstable();
        ads.dedup();
        let places = ids().map(|ids| ads.partition_point(|ad| ad < ids) as u32).collect();
        AdDictionary { ads, places }
    }
}

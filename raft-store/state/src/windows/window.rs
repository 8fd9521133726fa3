//! One minute of event time over all shards of a group: its cells, and whether it has fired or is final.
//!
//! Readers and snapshots share the cells ([`CellRuns`]), because a copy of a window copies pointers only.

use clicktally_proto::counts::cell_counts::{CellId, CellKey};
use clicktally_proto::counts::window_count::{WindowCount, WindowState};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use crate::windows::cell::Cell;
use crate::windows::cell_run::CellRun;
use crate::windows::cell_runs::{CellRuns, MergeAllowance};

/// The encoded form leaves out the cells. A snapshot has them in chunks of their own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    #[serde(skip)]
    pub(crate) cells: CellRuns,
    pub(crate) fired_at: Option<u64>,
    pub(crate) final_at: Option<u64>,
    /// The index of the newest log entry that changed a cell.
    pub(crate) changed_at: u64,
}

impl Window {
    pub fn state(&self) -> WindowState {
        match (self.final_at, self.fired_at) {
            (Some(_), _) => WindowState::Final,
            (None, Some(fired_at)) if self.changed_at > fired_at => WindowState::Corrected,
            (None, Some(_)) => WindowState::Fired,
            (None, None) => WindowState::Unspecified,
        }
    }

    /// The revision under which this window was last to be published; `None` while it is open.
    pub fn newest_revision(&self) -> Option<u64> {
        let fired_at = self.fired_at?;
        Some(fired_at.max(self.changed_at).max(self.final_at.unwrap_or(0)))
    }

    /// The cells in the order of their ids. Merges the runs, which takes time in proportion to their size. Call it
    /// outside the lock.
    pub fn cells(&self) -> impl Iterator<Item = (CellId, Cell)> + use<> {
        self.cells.cells()
    }

    /// The cells of one ad in all its campaigns. Compares every id, and merges only the cells of this ad.
    pub fn cells_of_ad(&self, ad_id: AdId) -> impl Iterator<Item = (CellId, Cell)> + use<> {
        self.cells.of_ad(ad_id)
    }

    /// The cells of one ad in one campaign.
    pub fn cells_of(&self, campaign_id: CampaignId, ad_id: AdId) -> impl Iterator<Item = (CellId, Cell)> + use<> {
        self.cells.of((campaign_id, ad_id))
    }

    /// The cells of one campaign. Other campaigns' cells are neither read nor merged.
    pub fn cells_of_campaign(&self, campaign_id: CampaignId) -> impl Iterator<Item = (CellId, Cell)> + use<> {
        self.cells.of_campaign(campaign_id)
    }

    /// Partial sums for each campaign, which add up to the sum of its cells. A `wanted` of `None` selects all
    /// campaigns. The first call may scan all cells, so call it outside the lock. Later calls are fast even for a large
    /// campaign.
    pub fn partial_sums(&self, wanted: Option<CampaignId>) -> impl Iterator<Item = (CampaignId, Cell)> {
        self.cells.partial_sums(wanted)
    }

    /// What the clicks of a campaign cost in this minute. Looks at no other campaign's cells, so it takes microseconds
    /// however large the window is.
    pub fn spend_of_campaign(&self, campaign_id: CampaignId) -> Micros {
        self.cells.spend_of_campaign(campaign_id)
    }

    /// Adds what one checkpoint counted of this minute.
    pub(crate) fn add(&mut self, run: CellRun, allowance: &mut MergeAllowance) {
        self.changed_at = run.newest();
        self.cells.push(run, allowance);
    }

    /// Rows whose revision is above `published`; none while the window is open.
    pub fn rows_after(&self, minute: Minute, published: u64) -> impl Iterator<Item = WindowCount> + use<> {
        let (fired_at, final_at) = (self.fired_at, self.final_at);
        // An open window has no rows, so its runs are not merged.
        let cells = fired_at.map(|fired_at| {
            // If the window has fired or become final since `published`, every cell has a new revision.
            let is_all_new = fired_at.max(final_at.unwrap_or(0)) > published;
            if is_all_new { self.cells.cells() } else { self.cells.changed_after(published) }
        });
        let cells = cells.into_iter().flatten();
        cells.filter_map(move |(id, cell)| {
            let fired_at = fired_at?;
            let state = match final_at {
                Some(_) => WindowState::Final,
                None if cell.changed_at() > fired_at => WindowState::Corrected,
                None => WindowState::Fired,
            };
            let revision = cell.changed_at().max(fired_at).max(final_at.unwrap_or(0));
            (revision > published).then(|| WindowCount {
                spend_micros: cell.spend_micros(),
                revision,
                state: state.into(),
                ..WindowCount::of(CellKey { minute, id }, cell.counts())
            })
        })
    }
}

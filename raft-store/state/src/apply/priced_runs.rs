//! Checks the cells of a checkpoint, and finds what they cost at the prices in force. Nothing changes here.

use clicktally_proto::command::Rejection;
use clicktally_proto::counts::cell_block::{CellBlock, DamagedCells};
use clicktally_proto::counts::dimensions::{Dimension, OTHER};
use clicktally_proto::counts::window_cells::WindowCells;
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Micros, price_of};
use clicktally_proto::signed_price::{SignedCell, click_price};

use crate::group_state::GroupState;
use crate::windows::cell_run::CellRun;

/// What a checkpoint adds to one minute.
pub(super) struct PricedRun {
    pub(super) minute: Minute,
    pub(super) run: CellRun,
    /// Clicks and spend of each campaign in the run. Campaigns that are not in the catalogue are omitted.
    pub(super) campaigns: Vec<CampaignSpend>,
}

pub(super) struct CampaignSpend {
    pub(super) campaign_id: CampaignId,
    pub(super) clicks: u64,
    pub(super) spend_micros: Micros,
}

impl GroupState {
    /// The runs of the entry at `index`, in order of time.
    pub(super) fn priced_runs(
        &self,
        index: u64,
        block: CellBlock,
        mut signed: &[SignedCell],
    ) -> Result<Vec<PricedRun>, Rejection> {
        let misfit = || Rejection::Undecodable("signed prices of clicks that the checkpoint does not have".to_owned());
        let damaged = |damage: DamagedCells| Rejection::Undecodable(damage.to_string());
        let mut runs = Vec::new();
        for window in block.into_windows().map_err(damaged)? {
            let (mut cells, mut packed) = window.map_err(damaged)?;
            let minute = cells.minute;
            if self.event_time().is_final(minute, self.watermark_ms()) {
                return Err(Rejection::FinalWindow);
            }
            if is_broken("overflow-lost") && signed.is_empty() {
                let all = cells.clicks.iter_mut().zip(&cells.dimensions);
                all.filter(|(_, of)| of.text(Dimension::Country) == OTHER).for_each(|(clicks, _)| *clicks = 0);
                packed = None;
            }
            let own;
            (own, signed) = signed.split_at(signed.iter().take_while(|signed| signed.minute == minute).count());
            if !are_of_its_clicks(own, &cells) {
                return Err(misfit());
            }
            let (spend_micros, campaigns) = self.spend_of(&cells, own);
            runs.push(PricedRun { minute, run: CellRun::of_checkpoint(index, cells, packed, spend_micros), campaigns });
        }
        if signed.is_empty() { Ok(runs) } else { Err(misfit()) }
    }

    /// Returns the spend of each cell and the spend of each campaign. Both are empty if no campaign has terms.
    fn spend_of(&self, cells: &WindowCells, mut signed: &[SignedCell]) -> (Vec<Micros>, Vec<CampaignSpend>) {
        let (mut spend_micros, mut campaigns, mut end) = (Vec::new(), Vec::new(), 0);
        for ids in cells.ids.chunk_by(|a, b| a.0 == b.0) {
            let (campaign_id, numbers) = (ids[0].0, end..end + ids.len());
            end = numbers.end;
            let own;
            (own, signed) = signed.split_at(signed.iter().take_while(|signed| signed.cell < end).count());
            let Some(price_micros) = self.catalogue.known_price_micros(campaign_id) else { continue };
            spend_micros.resize(cells.len(), 0);
            let clicks = &cells.clicks[numbers.clone()];
            for (spend_micros, clicks) in spend_micros[numbers.clone()].iter_mut().zip(clicks) {
                *spend_micros = cost(*clicks, price_micros);
            }
            for of_cell in own.chunk_by(|a, b| a.cell == b.cell) {
                let cell = of_cell[0].cell;
                spend_micros[cell] = signed_cost(cells.clicks[cell], of_cell, price_micros);
            }
            campaigns.push(CampaignSpend {
                campaign_id,
                clicks: clicks.iter().copied().fold(0, u64::saturating_add),
                spend_micros: spend_micros[numbers].iter().copied().fold(0, Micros::saturating_add),
            });
        }
        assert!(signed.is_empty(), "every signed price is of a cell of this window");
        (spend_micros, campaigns)
    }
}

/// Whether the signed prices are sorted by cell, and no cell has more signed clicks than counted clicks.
fn are_of_its_clicks(signed: &[SignedCell], cells: &WindowCells) -> bool {
    let fits = |of_cell: &[SignedCell]| {
        let counted = cells.clicks.get(of_cell[0].cell).copied();
        counted.and_then(|counted| of_cell.iter().try_fold(counted, |left, of| left.checked_sub(of.clicks))).is_some()
    };
    signed.is_sorted_by_key(|signed| signed.cell) && signed.chunk_by(|a, b| a.cell == b.cell).all(fits)
}

/// A price that overflows saturates: the budget lane pauses, which is the safe side.
fn cost(clicks: u64, price_micros: Micros) -> Micros {
    price_of(clicks, price_micros).unwrap_or(Micros::MAX)
}

/// What the clicks of a cell cost, some of which have signed prices.
fn signed_cost(clicks: u64, signed: &[SignedCell], campaign_micros: Micros) -> Micros {
    let unsigned = clicks - signed.iter().map(|signed| signed.clicks).sum::<u64>();
    let parts = signed.iter().map(|signed| (signed.clicks, Some(signed.price))).chain([(unsigned, None)]);
    parts.map(|(clicks, signed)| cost(clicks, click_price(signed, campaign_micros))).fold(0, Micros::saturating_add)
}

//! Checks the cells of a checkpoint, and finds what they cost by the terms of their minute. Nothing changes here.

use std::ops::Range;

use clicktally_proto::account::{LineTerms, Run};
use clicktally_proto::command::Rejection;
use clicktally_proto::counts::cell_block::{CellBlock, DamagedCells};
use clicktally_proto::counts::dimensions::{Dimension, OTHER};
use clicktally_proto::counts::window_cells::WindowCells;
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Micros, price_of};
use clicktally_proto::signed_price::{SignedCell, SignedPrice, click_price};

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
    pub(super) terms: LineTerms,
    /// The same clicks in the order of the bill.
    pub(super) runs: Vec<Run>,
    pub(super) has_signed_prices: bool,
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
            let Some((price_micros, terms)) = self.terms_of(campaign_id, cells.minute, None) else { continue };
            spend_micros.resize(cells.len(), 0);
            let clicks = &cells.clicks[numbers.clone()];
            for (spend_micros, clicks) in spend_micros[numbers.clone()].iter_mut().zip(clicks) {
                *spend_micros = cost(*clicks, price_micros);
            }
            for of_cell in own.chunk_by(|a, b| a.cell == b.cell) {
                let cell = of_cell[0].cell;
                spend_micros[cell] = signed_cost(cells.clicks[cell], of_cell, price_micros);
            }
            let clicks = clicks.iter().copied().fold(0, u64::saturating_add);
            let has_signed_prices = own.iter().any(|signed| signed.price.micros() < price_micros);
            let is_by_ad = has_signed_prices || self.accounts.get(campaign_id).is_some_and(|own| own.has_signed_prices);
            let runs = if is_by_ad {
                runs_by_ad(cells, numbers.clone(), own, price_micros)
            } else {
                vec![Run::of(cells.minute, ids[0].1, price_micros, clicks)]
            };
            let spend_micros = spend_micros[numbers].iter().copied().fold(0, Micros::saturating_add);
            campaigns.push(CampaignSpend { campaign_id, clicks, spend_micros, terms, runs, has_signed_prices });
        }
        assert!(signed.is_empty(), "every signed price is of a cell of this window");
        (spend_micros, campaigns)
    }
}

/// A run for each price of each of these cells. `signed`: the signed prices of those cells.
fn runs_by_ad(
    cells: &WindowCells,
    numbers: Range<usize>,
    mut signed: &[SignedCell],
    campaign_micros: Micros,
) -> Vec<Run> {
    let mut runs = Vec::new();
    for cell in numbers {
        let own;
        (own, signed) = signed.split_at(signed.iter().take_while(|signed| signed.cell == cell).count());
        let run =
            |(clicks, price)| Run::of(cells.minute, cells.ids[cell].1, click_price(price, campaign_micros), clicks);
        runs.extend(by_price(cells.clicks[cell], own).map(run));
    }
    runs
}

/// The clicks of a cell by their signed price.
fn by_price(clicks: u64, signed: &[SignedCell]) -> impl Iterator<Item = (u64, Option<SignedPrice>)> {
    let unsigned = clicks - signed.iter().map(|signed| signed.clicks).sum::<u64>();
    signed.iter().map(|signed| (signed.clicks, Some(signed.price))).chain([(unsigned, None)])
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
    let parts = by_price(clicks, signed);
    parts.map(|(clicks, signed)| cost(clicks, click_price(signed, campaign_micros))).fold(0, Micros::saturating_add)
}

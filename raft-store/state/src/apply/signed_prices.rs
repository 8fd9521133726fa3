//! What the cells of a checkpoint cost in which some clicks have signed prices.

use clicktally_proto::command::Rejection;
use clicktally_proto::counts::window_cells::WindowCells;
use clicktally_proto::money::{Micros, price_of};
use clicktally_proto::signed_price::{SignedCell, click_price};

use crate::group_state::GroupState;

/// Refuses prices for clicks that the checkpoint does not have. `windows` are in order.
pub(super) fn check_signed(windows: &[WindowCells], signed: &[SignedCell]) -> Result<(), Rejection> {
    let place = |signed: &SignedCell| (signed.minute, signed.cell);
    let fits = |of_cell: &[SignedCell]| {
        let window = windows.binary_search_by_key(&of_cell[0].minute, |window| window.minute).ok();
        let counted = window.and_then(|window| windows[window].clicks.get(of_cell[0].cell));
        counted
            .is_some_and(|counted| of_cell.iter().try_fold(*counted, |left, of| left.checked_sub(of.clicks)).is_some())
    };
    if signed.is_sorted_by_key(place) && signed.chunk_by(|a, b| place(a) == place(b)).all(fits) {
        return Ok(());
    }
    Err(Rejection::Undecodable("signed prices of clicks that the checkpoint does not have".to_owned()))
}

impl GroupState {
    /// Replaces the spend of those cells that have signed prices. `signed` has passed [`check_signed`].
    pub(super) fn apply_signed_prices(&self, cells: &WindowCells, signed: &[SignedCell], spend_micros: &mut [Micros]) {
        let begin = signed.partition_point(|signed| signed.minute < cells.minute);
        let end = signed.partition_point(|signed| signed.minute <= cells.minute);
        for of_cell in signed[begin..end].chunk_by(|a, b| a.cell == b.cell) {
            let cell = of_cell[0].cell;
            let campaign_micros = self.catalogue.price_micros(cells.ids[cell].0);
            let unsigned = cells.clicks[cell] - of_cell.iter().map(|signed| signed.clicks).sum::<u64>();
            let parts = of_cell.iter().map(|signed| (signed.clicks, Some(signed.price))).chain([(unsigned, None)]);
            let cost = |(clicks, signed)| price_of(clicks, click_price(signed, campaign_micros)).unwrap_or(Micros::MAX);
            spend_micros[cell] = parts.map(cost).fold(0, Micros::saturating_add);
        }
    }
}

//! Allocates a campaign's unbilled and given-away amounts to its report rows (docs/decisions/089-billed-amounts.md).
//! Pure.
//!
//! Spend is billed in order of time, until the amount that was billed up to the next renewal of the budget is used up.
//! The last row takes what remains, so the sums are exact even if reports and the batch count different clicks.

use clicktally_database::reports::CampaignBill;
use clicktally_database::reports::files::AdRow;
use clicktally_proto::counts::dimensions::Dimension;
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Micros;

/// Whether the row takes part in the allocation.
pub(super) fn is_charged(row: &AdRow) -> bool {
    row.clicks > 0 || row.spend_micros > 0
}

/// Sets the amounts of the rows that a campaign has in some consecutive minutes. `elsewhere`: the spend of each other
/// minute of its day that has charged rows, in order.
pub fn allocate(bill: &CampaignBill, rows: &mut [AdRow], elsewhere: &[(Minute, Micros)]) {
    let mut rows = Vec::from_iter(rows.iter_mut().filter(|row| is_charged(row)));
    let spends = rows.iter().map(|row| row.spend_micros).chain(elsewhere.iter().map(|(_, micros)| *micros));
    let unbilled = spends.map(i128::from).sum::<i128>() - i128::from(bill.billed_micros);
    let given_away = i128::from(bill.given_away_micros);
    if rows.is_empty() || unbilled == 0 && given_away == 0 {
        return;
    }
    rows.sort_by_key(|row| (row.begins, row.ad_id));
    for of_ad in rows.chunk_by_mut(|one, next| (one.begins, one.ad_id) == (next.begins, next.ad_id)) {
        of_ad.sort_by_cached_key(|row| Dimension::ALL.map(|dimension| row.dimensions.text(dimension)));
    }

    let (mut spent, mut excess) = (0, 0);
    // Returns both amounts of the day up to and including this spend.
    let mut spend = |minute: Minute, micros: Micros| {
        let next_renewal = bill.renewals.get(bill.renewals.partition_point(|(moment, _)| *moment <= minute));
        spent += i128::from(micros);
        excess = (spent - i128::from(next_renewal.map_or(bill.billed_micros, |(_, billed)| *billed))).max(excess);
        [unbilled, unbilled.min(given_away)].map(|total| total.min(excess).max(0))
    };
    let (earlier, later) = elsewhere.split_at(elsewhere.partition_point(|(minute, _)| *minute < rows[0].begins));
    let mut so_far = earlier.iter().fold([0, 0], |_, (minute, micros)| spend(*minute, *micros));
    let last = later.is_empty().then(|| rows.len() - 1);
    for (index, row) in rows.into_iter().enumerate() {
        let with_row = if Some(index) == last { [unbilled, given_away] } else { spend(row.begins, row.spend_micros) };
        [row.unbilled_micros, row.given_away_micros] =
            [0, 1].map(|amount| Micros::try_from(with_row[amount] - so_far[amount]).unwrap_or(Micros::MAX));
        so_far = with_row;
    }
}

/// The row that shows the bill of a campaign without a charged row, as after an import. It is ad 0 at midnight.
pub(super) fn placeholder(bill: &CampaignBill, midnight: Minute) -> Option<AdRow> {
    let empty = AdRow { campaign_id: bill.campaign_id, begins: midnight, ..AdRow::default() }.emptied();
    let row = AdRow { unbilled_micros: -bill.billed_micros, given_away_micros: bill.given_away_micros, ..empty };
    Some(row).filter(AdRow::has_amounts)
}

//! The cells of the batch as rows of `reports.ad_minute`.

use std::collections::BTreeMap;

use clicktally_database::billing::StagedCell;
use clicktally_database::reports::RecountedWindow;
use clicktally_proto::counts::window_count::WindowCount;
use clicktally_proto::money::Micros;
use clicktally_proto::signed_price::click_price;

use crate::bill::TermsTimeline;

/// The cells of one row follow each other, and differ in their terms or prices.
pub(super) fn rows_of(
    cells: &[StagedCell],
    terms: &TermsTimeline,
    texts: &BTreeMap<u64, String>,
) -> Vec<RecountedWindow> {
    let text_of = |id| texts.get(&id).cloned().unwrap_or_default();
    let row = |cells: &[StagedCell]| {
        let mut sum = cells[0].clone();
        cells[1..].iter().for_each(|cell| sum.merge(cell));
        let StagedCell { key, counts, sophisticated_clicks, has_erased_users, .. } = sum;
        let window = WindowCount {
            spend_micros: cells.iter().map(|cell| spend_of(cell, terms)).fold(0, Micros::saturating_add),
            ad_text: text_of(key.id.ad_id),
            campaign_text: text_of(key.id.campaign_id),
            ..WindowCount::of(key, &counts)
        };
        RecountedWindow { window, sophisticated_clicks, has_erased_users }
    };
    cells.chunk_by(|one, next| one.key == next.key).map(row).collect()
}

/// Saturates, as the amounts of the stream do. Clicks without terms cost nothing.
fn spend_of(cell: &StagedCell, terms: &TermsTimeline) -> Micros {
    let agreed = terms.get(cell.key.id.campaign_id.cast_signed(), cell.terms_revision);
    let price_micros = agreed.map_or(0, |agreed| click_price(cell.signed_price, agreed.cost_per_click_micros));
    price_micros.saturating_mul(Micros::try_from(cell.counts.clicks).unwrap_or(Micros::MAX))
}

//! Clicks, which come cell after cell, as rows of `reports.ad_minute`.

use arrow::array::AsArray;
use arrow::datatypes::{Int64Type, UInt32Type, UInt64Type};
use arrow::record_batch::RecordBatch;
use clicktally_database::reports::RecountedWindow;
use clicktally_proto::counts::cell_counts::{CellId, CellKey, Counts};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_mark::UserMark;
use clicktally_proto::counts::window_count::{WindowCount, WindowState};
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Micros;

use crate::batch::{column, mistyped, numbers, texts};
use crate::error::BillingError;

/// Holds one cell at a time.
#[derive(Debug, Default)]
pub(super) struct CellCounter {
    open: Option<OpenCell>,
}

#[derive(Debug)]
struct OpenCell {
    key: CellKey,
    counts: Counts,
    sophisticated_clicks: u64,
    has_erased_users: bool,
    spend_micros: Micros,
    ad_text: String,
    campaign_text: String,
}

impl CellCounter {
    /// Counts clicks, and returns the cells that they end.
    pub(super) fn add(&mut self, clicks: &RecordBatch) -> Result<Vec<RecountedWindow>, BillingError> {
        let (minutes, dimensions) =
            (numbers::<UInt32Type>(clicks, "minute")?, numbers::<UInt32Type>(clicks, "dimensions")?);
        let (ads, campaigns) = (numbers::<UInt64Type>(clicks, "ad_id")?, numbers::<UInt64Type>(clicks, "campaign_id")?);
        let prices = numbers::<Int64Type>(clicks, "price_micros")?;
        let costs = numbers::<Int64Type>(clicks, "cost_per_click_micros")?;
        let (users, ad_texts, campaign_texts) =
            (texts(clicks, "user_id")?, texts(clicks, "ad_text")?, texts(clicks, "campaign_text")?);
        let flags = |name| column(clicks, name)?.as_boolean_opt().ok_or_else(|| mistyped(name));
        let (are_valid, are_sophisticated) = (flags("is_valid")?, flags("is_sophisticated")?);
        let are_erased = flags("is_erased")?;

        let mut ended = Vec::new();
        for row in 0..clicks.num_rows() {
            let dimensions = Dimensions::from_number(dimensions.value(row)).ok_or_else(|| mistyped("dimensions"))?;
            let id = CellId { campaign_id: campaigns.value(row), ad_id: ads.value(row), dimensions };
            let key = CellKey { minute: Minute(minutes.value(row)), id };
            if self.open.as_ref().is_some_and(|open| open.key != key) {
                ended.extend(self.end());
            }
            let cell = self.open.get_or_insert_with(|| OpenCell {
                key,
                counts: Counts::default(),
                sophisticated_clicks: 0,
                has_erased_users: false,
                spend_micros: 0,
                ad_text: ad_texts.value(row).to_owned(),
                campaign_text: campaign_texts.value(row).to_owned(),
            });
            if !are_valid.value(row) {
                cell.counts.invalid_clicks += 1;
                cell.sophisticated_clicks += u64::from(are_sophisticated.value(row));
                continue;
            }
            cell.spend_micros = cell.spend_micros.saturating_add(prices.value(row));
            cell.counts.clicks += 1;
            cell.has_erased_users |= are_erased.value(row);
            cell.counts.costs.add(costs.value(row));
            if let Some(user) = UserMark::of(users.value(row).as_bytes()) {
                cell.counts.users.insert(user);
            }
        }
        Ok(ended)
    }

    /// The cell that is open.
    pub(super) fn end(&mut self) -> Option<RecountedWindow> {
        let OpenCell { key, counts, sophisticated_clicks, has_erased_users, spend_micros, ad_text, campaign_text } =
            self.open.take()?;
        let state = WindowState::Final.into();
        let window = WindowCount { spend_micros, state, ad_text, campaign_text, ..WindowCount::of(key, &counts) };
        Some(RecountedWindow { window, sophisticated_clicks, has_erased_users })
    }
}

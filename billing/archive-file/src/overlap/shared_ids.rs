//! Rows that have the event id of another click, as when each day's export counts from 1, or a link was passed on.

use std::collections::HashMap;

use clicktally_proto::click::record::Click;
use clicktally_proto::identity::ids::ClickId;

use super::likeness::{ClickTraits, compared, has_own_event_id};
use crate::rows::ArchivedClick;

/// With one more, all are forgotten. They take about 150 MB.
const IDS_MAX: usize = 1_500_000;

/// The first click of each identity.
#[derive(Debug, Default)]
pub struct FirstClicks(HashMap<u64, ClickTraits>);

impl FirstClicks {
    /// The ids that another click may have too. Call it before each batch of rows, and [`FirstClicks::note`] the stored
    /// clicks with these ids.
    pub fn begin(&mut self, rows: &[Click]) -> Vec<u64> {
        if self.0.len() + rows.len() > IDS_MAX {
            self.0.clear();
        }
        rows.iter().filter(|row| has_own_event_id(&row.event_id)).map(|row| row.click_id).collect()
    }

    pub fn note(&mut self, click: &ArchivedClick<'_>) {
        self.0.entry(click.click_id).or_insert_with(|| ClickTraits::of(click));
    }

    /// Gives the row an identity of its own if another click has its event id, and returns whether it did. From then on
    /// it is a row without an event id, which a repeat of the import names alike.
    pub fn separate(&mut self, row: &mut Click) -> bool {
        if !has_own_event_id(&row.event_id) {
            return false;
        }
        let own = ClickTraits::of(&compared(row));
        let is_further = own.is_further_click(self.0.entry(row.click_id).or_insert(own));
        if is_further {
            // So few bits tell the visitors of one moment apart, and identify no person.
            let visitor = (own.user ^ own.address) & 0xfff;
            row.event_id = format!("row-{}-{:x}-{visitor:x}-{:x}", row.event_time_ms, row.ad_id, row.click_id);
            row.click_id = ClickId::foreign(&row.source, row.campaign_id, &row.event_id).0;
        }
        is_further
    }
}

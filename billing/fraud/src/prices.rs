//! What the bill charges for a click that a review has ruled on.

use clicktally_database::billing::{TermsInterval, TermsTimeline};
use clicktally_proto::event_time::UnixMillis;
use serde::{Deserialize, Serialize};

use crate::ruled::Ruled;

#[derive(Serialize, Deserialize)]
pub(crate) struct Prices {
    /// The intervals of terms, sorted by campaign.
    intervals: Vec<TermsInterval>,
}

impl Prices {
    pub(crate) fn of(terms: &TermsTimeline) -> Prices {
        Prices { intervals: terms.intervals() }
    }

    /// The terms of the click's campaign at this time. The bill goes by the click's event time.
    pub(crate) fn terms_at(&self, click: &Ruled, time_ms: UnixMillis) -> Option<&TermsInterval> {
        let campaign_id = click.campaign_id.cast_signed();
        let first = self.intervals.partition_point(|interval| interval.campaign_id < campaign_id);
        let mut intervals = self.intervals[first..].iter().take_while(|interval| interval.campaign_id == campaign_id);
        intervals.find(|interval| interval.holds(time_ms, click.arrival_ms))
    }
}

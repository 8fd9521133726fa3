//! Counts the records of a file that arrived after the end of their day. The nightly run decides by these counts
//! whether running a final day again can be deferred.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::identity::ids::CampaignId;

/// Maximum number of late days per file, which bounds the cost of a sender with random times. Further days get no
/// count, so their runs are not deferred.
const DAYS_MAX: usize = 64;

#[derive(Debug, Default)]
pub struct LateDay {
    pub records: u64,
    /// Whether any of the records is a verdict that does not come from the live scorer.
    pub has_decision: bool,
    /// The campaigns of the clicks.
    pub campaigns: BTreeSet<CampaignId>,
}

/// A file's late records, by the start of their UTC day.
#[derive(Debug, Default)]
pub struct LateDays(pub BTreeMap<UnixMillis, LateDay>);

impl LateDays {
    /// Counts a record if it is late, and then returns its day.
    pub(crate) fn count(&mut self, event_time_ms: UnixMillis, arrival_ms: UnixMillis) -> Option<&mut LateDay> {
        let day_ms = event_time_ms - event_time_ms % DAY_MS;
        if arrival_ms.saturating_sub(day_ms) < DAY_MS || (self.0.len() == DAYS_MAX && !self.0.contains_key(&day_ms)) {
            return None;
        }
        let day = self.0.entry(day_ms).or_default();
        day.records += 1;
        Some(day)
    }
}

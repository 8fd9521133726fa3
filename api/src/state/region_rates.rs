//! Estimates the clicks that only a secondary region holds. During a cut, the primary knows only its previous rate.

use std::collections::BTreeMap;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::region::RegionProgress;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A rate covers between one and two such spans of the region's time.
const SPAN_MS: u64 = 60_000;
/// A shorter span gives no rate.
const SPAN_MIN_MS: u64 = 5_000;

/// How much of a secondary region the primary has read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Delivered {
    pub complete_to_ms: u64,
    pub clicks: u64,
}

impl Delivered {
    pub fn of(region: &RegionProgress) -> Delivered {
        Delivered { complete_to_ms: region.complete_to_ms, clicks: region.clicks }
    }
}

/// An older and a newer sample of each region.
#[derive(Debug, Default)]
pub struct RegionRates(Mutex<BTreeMap<String, [Delivered; 2]>>);

impl RegionRates {
    pub fn sample(&self, region: &RegionProgress) {
        let now = Delivered::of(region);
        let mut all = self.0.lock();
        let samples = all.entry(region.name.clone()).or_default();
        let newer = samples[1];
        if newer.complete_to_ms == 0 || now.complete_to_ms < newer.complete_to_ms || now.clicks < newer.clicks {
            *samples = [now; 2];
        } else if now.complete_to_ms - newer.complete_to_ms >= SPAN_MS {
            *samples = [newer, now];
        }
    }

    /// The region's latest rate times its lag. `None` without a rate, as for a region that does not count its clicks.
    pub fn clicks_at_risk(&self, region: &RegionProgress, now_ms: UnixMillis) -> Option<u64> {
        let [older, _] = *self.0.lock().get(&region.name)?;
        let span_ms = region.complete_to_ms.checked_sub(older.complete_to_ms)?;
        let clicks = region.clicks.checked_sub(older.clicks)?;
        let is_known = older.complete_to_ms > 0 && span_ms >= SPAN_MIN_MS && region.clicks > 0;
        is_known.then(|| clicks.saturating_mul(region.lag_ms(now_ms)) / span_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clicks_at_risk_grow_through_a_cut_at_the_latest_rate() {
        let rates = RegionRates::default();
        let at_risk = |complete_to_s: u64, clicks, now_s: u64| {
            let region = RegionProgress { complete_to_ms: complete_to_s * 1_000, clicks, ..RegionProgress::default() };
            rates.sample(&region);
            rates.clicks_at_risk(&region, now_s * 1_000)
        };
        assert_eq!([at_risk(0, 0, 99), at_risk(100, 9_000, 101), at_risk(104, 9_004, 105)], [None; 3]);
        assert_eq!(at_risk(160, 9_060, 162), Some(2));
        assert_eq!(at_risk(220, 9_660, 222), Some(20));
        assert_eq!(at_risk(220, 9_660, 1_220), Some(10_000));
        assert_eq!(at_risk(1_300, 5, 1_301), None, "the region was built again");
    }
}

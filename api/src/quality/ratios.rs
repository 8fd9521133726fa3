//! The ratios of a source, from its counts. Each is a share of the received clicks, accepted or refused.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use clicktally_database::quality::{ACCEPTED, QualityCount, RECEIVED};
use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};
use serde::Serialize;
use utoipa::ToSchema;

use super::findings::Measure;

/// The current minute and the five before it.
pub fn live_span(now_ms: UnixMillis) -> Range<UnixMillis> {
    let minute_ms = now_ms - now_ms % WINDOW_MS;
    minute_ms.saturating_sub(5 * WINDOW_MS)..minute_ms + WINDOW_MS
}

#[derive(Debug, Serialize, ToSchema)]
pub struct Quality {
    /// Accepted and refused clicks. An unreadable body counts as one.
    pub received_clicks: u64,
    /// Stored clicks, with duplicates.
    pub accepted_clicks: u64,
    /// The share with every required field, a campaign that exists, and no value that was left out.
    pub completeness: QualityRatio,
    /// The share that was accepted.
    pub validity: QualityRatio,
    /// The share that is dated within five minutes of its arrival.
    pub timeliness: QualityRatio,
    /// The share that repeats a recent click. For a busy source, repeats at another node are estimated.
    pub duplicates: QualityRatio,
    /// The share whose `user_id` is neither a placeholder, such as `null` or an unfilled macro, nor shared by a crowd. A missing
    /// one is no fault. A tracker's click also fails if a proxy hides its visitor's address.
    pub identity: QualityRatio,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct QualityRatio {
    /// From 0 to 1.
    pub ratio: f64,
    /// The lowest acceptable ratio; for duplicates the highest.
    pub threshold: f64,
    /// Whether the ratio is beyond its threshold.
    pub alert: bool,
    pub failed_clicks: u64,
    /// The most common cause, such as `missing_ad_id` or `clock_ahead`. Null if no click failed.
    pub cause: Option<String>,
    /// The failed clicks by cause.
    pub causes: BTreeMap<String, u64>,
}

impl Quality {
    /// Sums the counts of one source. Without clicks, nothing has failed.
    pub fn of(counts: &[QualityCount]) -> Quality {
        let total = |measure: &str| -> u64 {
            counts.iter().filter(|count| count.measure == measure).map(|count| count.clicks).sum()
        };
        let received_clicks = total(RECEIVED);
        let [completeness, validity, timeliness, duplicates, identity] =
            Measure::ALL.map(|measure| ratio_of(measure, counts, received_clicks.max(1)));
        Quality {
            received_clicks,
            accepted_clicks: total(ACCEPTED),
            completeness,
            validity,
            timeliness,
            duplicates,
            identity,
        }
    }

    /// In the order of [`Measure::ALL`].
    pub fn ratios(&self) -> [&QualityRatio; 5] {
        [&self.completeness, &self.validity, &self.timeliness, &self.duplicates, &self.identity]
    }
}

fn ratio_of(measure: Measure, counts: &[QualityCount], received: u64) -> QualityRatio {
    let mut causes: BTreeMap<String, u64> = BTreeMap::new();
    for count in counts.iter().filter(|count| count.measure == measure.as_str()) {
        *causes.entry(count.cause.clone()).or_default() += count.clicks;
    }
    // An estimate of duplicates can be too high.
    let failed_clicks = causes.values().sum::<u64>().min(received);
    // deploy/monitoring/alerts.yml has the same thresholds.
    let failed_percent_max = match measure {
        Measure::Completeness | Measure::Duplicates | Measure::Identity => 1,
        Measure::Validity => 2,
        Measure::Timeliness => 5,
    };
    let share = |failed: u64, all: u64| {
        let part = if measure == Measure::Duplicates { failed } else { all - failed };
        part as f64 / all as f64
    };
    QualityRatio {
        ratio: share(failed_clicks, received),
        threshold: share(failed_percent_max, 100),
        alert: failed_clicks * 100 > failed_percent_max * received,
        failed_clicks,
        cause: causes.iter().min_by_key(|(_, clicks)| Reverse(**clicks)).map(|(cause, _)| cause.clone()),
        causes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(measure: &str, cause: &str, clicks: u64) -> QualityCount {
        QualityCount { begins_ms: 0, source: String::new(), measure: measure.into(), cause: cause.into(), clicks }
    }

    #[test]
    fn a_ratio_alerts_beyond_its_threshold_and_not_at_it() {
        for (index, (failed, threshold)) in
            [(10, 0.99), (20, 0.98), (50, 0.95), (10, 0.01), (10, 0.99)].into_iter().enumerate()
        {
            let with =
                |failed| Quality::of(&[count(RECEIVED, "", 1_000), count(Measure::ALL[index].as_str(), "x", failed)]);
            let (at, beyond) = (with(failed), with(failed + 1));
            assert_eq!((at.ratios()[index].ratio, at.ratios()[index].threshold), (threshold, threshold));
            assert!(at.ratios().iter().all(|ratio| !ratio.alert));
            assert_eq!(beyond.ratios().map(|ratio| ratio.alert), [0, 1, 2, 3, 4].map(|other| other == index));
        }
    }

    #[test]
    fn the_most_common_cause_is_that_of_all_days_together() {
        let late = |cause, clicks| count("timeliness", cause, clicks);
        let quality = Quality::of(&[count(RECEIVED, "", 10), late("late", 2), late("clock_ahead", 3), late("late", 2)]);
        assert_eq!((quality.timeliness.cause.as_deref(), quality.timeliness.ratio), (Some("late"), 0.3));
        assert_eq!(quality.validity.cause, None);
        assert_eq!(Quality::of(&[]).ratios().map(|ratio| ratio.ratio), [1.0, 1.0, 1.0, 0.0, 1.0]);
    }
}

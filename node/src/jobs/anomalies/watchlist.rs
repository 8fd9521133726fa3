//! The detectors of all series, and which counts they may take as evidence. Pure.
//!
//! * During an outage of ours, and shortly after it, nothing is judged or learned.
//! * A campaign that we hold back can have a spike, but no drop.
//! * A drop of the cluster or a source raises no alarm if held campaigns account for half of it.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_anomaly::{Change, Detector, Episode, HISTORY_S, HOUR_S, INTERVAL_S, Kind, Reading};
use clicktally_database::anomalies::Series;
use clicktally_database::anomalies::counts::Counts;
use clicktally_proto::identity::ids::CampaignId;

/// The length of an interval.
pub const STEP_S: i64 = INTERVAL_S as i64;
/// After an outage, senders deliver their backlog and ad servers start again.
pub(super) const RECOVERY_S: i64 = 15 * 60;
/// Holds are sampled, and clicks take a while to return after one.
const HOLD_MARGIN_S: i64 = 10 * 60;
/// A campaign's usual clicks follow its last hour. While it is held, they fade over some days.
const USUAL_STEPS: f64 = 12.0;
const USUAL_STEPS_HELD: f64 = 2_000.0;
/// The zeros of a longer pause are not learned. Otherwise its end would be a spike.
const PAUSE_LEARNED_S: i64 = 24 * HOUR_S;

struct Watched {
    detector: Detector,
    /// Clicks of an interval in which it is not held.
    usual: f64,
    /// Or its first interval, if it has had no click since.
    last_click_s: Option<i64>,
}

#[derive(Default)]
pub struct Watchlist {
    series: BTreeMap<Series, Watched>,
    /// When each campaign was last seen held.
    held_s: BTreeMap<CampaignId, i64>,
    /// The holds before this time are not known, so every series counts as held.
    holds_since_s: i64,
    /// The open episodes of series that have no detector yet.
    open: BTreeMap<Series, Vec<Episode>>,
}

impl Watchlist {
    /// `open`: oldest first.
    pub fn resuming(open: Vec<(Series, Episode)>, holds_since_s: i64) -> Watchlist {
        let mut list = Watchlist { holds_since_s, ..Watchlist::default() };
        open.into_iter().for_each(|(series, episode)| list.open.entry(series).or_default().push(episode));
        list
    }

    pub(super) fn len(&self) -> usize {
        self.series.len()
    }

    pub(super) fn has(&self, series: &Series) -> bool {
        self.series.contains_key(series)
    }

    /// These campaigns are held back at `now_s`.
    pub fn note_held(&mut self, campaigns: Vec<CampaignId>, now_s: i64) {
        self.held_s.extend(campaigns.into_iter().map(|campaign| (campaign, now_s)));
    }

    /// `hours`: those before `before_s` that have clicks, ascending. A series begins with its first click.
    pub fn add(&mut self, series: Series, hours: &[(i64, u64)], before_s: i64, outages: &BTreeSet<i64>) {
        let mut detector = Detector::new(INTERVAL_S);
        let first_s = hours.first().map_or(before_s, |(hour_s, _)| *hour_s);
        let (mut rest, mut sum, mut clicked_s) = (hours.iter().peekable(), 0.0, first_s);
        for hour_s in (first_s..before_s).step_by(HOUR_S as usize) {
            let clicks = rest.next_if(|(begins_s, _)| *begins_s == hour_s).map_or(0, |(_, clicks)| *clicks);
            sum += clicks as f64;
            clicked_s = if clicks > 0 { hour_s } else { clicked_s };
            if hour_s - clicked_s <= PAUSE_LEARNED_S && outages.range(hour_s..hour_s + HOUR_S).next().is_none() {
                detector.learn_hour(hour_s, clicks);
            }
        }
        for episode in self.open.remove(&series).unwrap_or_default() {
            detector.resume(episode);
        }
        let usual = sum / ((before_s - first_s) / STEP_S).max(1) as f64;
        self.series.insert(series, Watched { detector, usual, last_click_s: None });
    }

    /// Judges one interval, and returns the episodes that it has begun or extended.
    pub fn judge(&mut self, begins_s: i64, counts: &Counts, outages: &BTreeSet<i64>) -> Vec<(Series, Episode)> {
        let is_outage = outages.range(begins_s - RECOVERY_S..begins_s + STEP_S).next().is_some();
        let is_replay = begins_s < self.holds_since_s;
        self.held_s.retain(|_, held_s| *held_s + HOLD_MARGIN_S >= begins_s);
        let (mut changed, mut usual, mut withheld) = (Vec::new(), 0.0, 0.0);
        // In reverse, campaigns come first, so their sums are complete for the sources and the cluster.
        for (series, watched) in self.series.iter_mut().rev() {
            let clicks = counts.get(series).copied().unwrap_or(0);
            if clicks > 0 || watched.last_click_s.is_none() {
                watched.last_click_s = Some(begins_s);
            }
            let change = match series {
                _ if is_outage => watched.detector.push(begins_s, Reading::Unknown),
                Series::Campaign(campaign) => {
                    let is_held = is_replay || self.held_s.contains_key(campaign);
                    usual += watched.usual;
                    withheld += if is_held { (watched.usual - clicks as f64).max(0.0) } else { 0.0 };
                    watched.push_campaign(begins_s, clicks, is_held)
                }
                _ if is_replay => watched.detector.push(begins_s, Reading::Throttled(clicks)),
                _ => watched.push_sum(begins_s, clicks, withheld / f64::max(usual, 1.0)),
            };
            if let Some(Change::Began(episode) | Change::Grew(episode)) = change {
                changed.push((series.clone(), episode));
            }
        }
        self.series.retain(|_, watched| watched.last_click_s.is_some_and(|last_s| begins_s - last_s < HISTORY_S));
        changed
    }
}

impl Watched {
    fn push_campaign(&mut self, begins_s: i64, clicks: u64, is_held: bool) -> Option<Change> {
        self.usual += (clicks as f64 - self.usual) / if is_held { USUAL_STEPS_HELD } else { USUAL_STEPS };
        let is_long_silent = self.last_click_s.is_some_and(|last_s| begins_s - last_s > PAUSE_LEARNED_S);
        let reading = match (is_held, is_long_silent) {
            (false, _) => Reading::Count(clicks),
            (true, false) => Reading::Throttled(clicks),
            (true, true) => Reading::Unknown,
        };
        self.detector.push(begins_s, reading)
    }

    /// `withheld_share`: the part of the cluster's usual clicks that held campaigns lack.
    fn push_sum(&mut self, begins_s: i64, clicks: u64, withheld_share: f64) -> Option<Change> {
        let before = self.detector.clone();
        match self.detector.push(begins_s, Reading::Count(clicks)) {
            Some(Change::Began(Episode { kind: Kind::Drop, expected, observed, .. }))
                if 2.0 * withheld_share * expected >= expected - observed as f64 =>
            {
                self.detector = before;
                self.detector.push(begins_s, Reading::Throttled(clicks))
            }
            change => change,
        }
    }
}

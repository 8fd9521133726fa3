//! The state of one series: both rules, and the open episodes.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::episode::{Change, Episode, OpenEpisodes};
use crate::seasonal_rule::SeasonalRule;
use crate::spike_rule::SpikeRule;
use crate::thresholds::HOUR_S;

/// What is known of one interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reading {
    Count(u64),
    /// A budget paused or paced the campaign. The count can be a spike, but is no drop and predicts no later day.
    Throttled(u64),
    /// The clicks were not counted. The interval is neither judged nor learned.
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Detector {
    interval_s: u32,
    /// The beginning of the latest interval.
    latest_s: Option<i64>,
    /// The latest counts that follow each other without a gap, for up to an hour.
    last_hour: VecDeque<u64>,
    spikes: SpikeRule,
    seasonal: SeasonalRule,
    episodes: OpenEpisodes,
}

impl Detector {
    /// # Panics
    /// The interval is 0 or longer than an hour.
    pub fn new(interval_s: u32) -> Detector {
        assert!((1..=HOUR_S).contains(&i64::from(interval_s)), "an interval of {interval_s} s");
        Detector {
            interval_s,
            latest_s: None,
            last_hour: VecDeque::new(),
            spikes: SpikeRule::new(),
            seasonal: SeasonalRule::new(),
            episodes: OpenEpisodes::default(),
        }
    }

    /// Judges and learns the interval from `begins_s` on. It is ignored unless it is later than the previous one.
    /// Skipped intervals are unknown.
    pub fn push(&mut self, begins_s: i64, reading: Reading) -> Option<Change> {
        if self.latest_s.is_some_and(|latest_s| begins_s <= latest_s) {
            return None;
        }
        let interval_s = i64::from(self.interval_s);
        // The times in a file may be a little irregular.
        let follows = self.next_s().is_some_and(|next_s| begins_s - next_s <= interval_s / 2);
        if !follows || !matches!(reading, Reading::Count(_)) {
            self.last_hour.clear();
        }
        self.latest_s = Some(begins_s);
        let found = match reading {
            Reading::Count(clicks) => {
                let of_the_hour = self.push_seasonal(begins_s, clicks);
                self.spikes.push(begins_s, self.interval_s, clicks).or(of_the_hour)
            }
            Reading::Throttled(clicks) => self.spikes.push(begins_s, self.interval_s, clicks),
            Reading::Unknown => None,
        };
        match found {
            Some(found) => self.episodes.add(found, begins_s),
            None => self.episodes.end(begins_s + interval_s),
        }
    }

    /// Learns a past hour from its sum, and raises no alarm. It is ignored unless it is later than the previous interval.
    pub fn learn_hour(&mut self, begins_s: i64, clicks: u64) {
        if self.latest_s.is_some_and(|latest_s| begins_s <= latest_s) {
            return;
        }
        self.latest_s = Some(begins_s + HOUR_S - i64::from(self.interval_s));
        let mean = clicks as f64 * f64::from(self.interval_s) / HOUR_S as f64;
        self.spikes.learn_hour(begins_s, mean);
        self.seasonal.push(begins_s + HOUR_S, HOUR_S as u32, HOUR_S, clicks);
        self.seasonal.season.learn(begins_s, HOUR_S, clicks as f64);
        // Spread evenly, so that the next interval completes an hour.
        let intervals = self.intervals_an_hour() as u64;
        self.last_hour.clear();
        self.last_hour.extend((0..intervals).map(|place| clicks / intervals + u64::from(place < clicks % intervals)));
    }

    /// Continues an episode that was open before [`Detector::learn_hour`], so that it raises no second alarm. Pass
    /// the oldest first.
    pub fn resume(&mut self, episode: Episode) {
        self.episodes.open(episode);
    }

    /// The beginning of the interval after the latest one.
    pub fn next_s(&self) -> Option<i64> {
        self.latest_s.map(|latest_s| latest_s + i64::from(self.interval_s))
    }

    /// Whether 24 hours are known. No alarm comes before.
    pub fn has_baseline(&self) -> bool {
        self.spikes.has_baseline()
    }

    /// Whether enough days are known to find drops: three, if nothing was throttled or unknown.
    pub fn has_season(&self) -> bool {
        self.seasonal.has_baseline()
    }

    /// The newest open episode.
    pub fn episode(&self) -> Option<&Episode> {
        self.episodes.newest()
    }

    fn push_seasonal(&mut self, begins_s: i64, clicks: u64) -> Option<Episode> {
        let (intervals, interval_s) = (self.intervals_an_hour(), i64::from(self.interval_s));
        if self.last_hour.len() == intervals {
            self.last_hour.pop_front();
        }
        self.last_hour.push_back(clicks);
        let found = if self.last_hour.len() == intervals {
            let sum = self.last_hour.iter().copied().fold(0, u64::saturating_add);
            self.seasonal.push(begins_s + interval_s, intervals as u32 * self.interval_s, interval_s, sum)
        } else {
            None
        };
        self.seasonal.season.learn(begins_s, interval_s, clicks as f64);
        found
    }

    fn intervals_an_hour(&self) -> usize {
        (HOUR_S / i64::from(self.interval_s)) as usize
    }
}

//! An episode: anomalous intervals of one kind with less than six quiet hours between them.

pub use clicktally_proto::anomaly::{Episode, Kind, Severity};
use serde::{Deserialize, Serialize};

use crate::thresholds::QUIET_S;

pub(crate) fn begin(start_s: i64, span_s: u32, expected: f64, observed: u64, z: f64) -> Episode {
    let kind = if observed as f64 > expected { Kind::Spike } else { Kind::Drop };
    let severity = Severity::of(expected, observed);
    Episode { kind, severity, start_s, last_s: start_s + i64::from(span_s), span_s, expected, observed, z }
}

/// The newest spike and the newest drop of a series, while they are open.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct OpenEpisodes(Vec<Episode>);

impl OpenEpisodes {
    pub(crate) fn open(&mut self, episode: Episode) {
        self.0.retain(|open| open.kind != episode.kind);
        self.0.push(episode);
    }

    pub(crate) fn newest(&self) -> Option<&Episode> {
        self.0.last()
    }

    /// Takes the finding of the interval from `now_s` on.
    pub(crate) fn add(&mut self, found: Episode, now_s: i64) -> Option<Change> {
        self.0.retain(|open| now_s < open.last_s + QUIET_S);
        let other_last_s = self.0.iter().find(|open| open.kind != found.kind).map(|other| other.last_s);
        if let Some(own) = self.0.iter_mut().find(|open| open.kind == found.kind) {
            // The hour of a stop empties gradually. A finding that overlaps the first one is the same event.
            let is_worse = found.severity > own.severity && found.start_s >= own.start_s + i64::from(own.span_s);
            let has_returned = other_last_s > Some(own.last_s) && found.start_s > own.last_s;
            if !is_worse && !has_returned {
                (own.last_s, own.severity) = (own.last_s.max(found.last_s), own.severity.max(found.severity));
                return Some(Change::Grew(*own));
            }
        }
        // Its start identifies an episode. So an hour that includes the start of another one waits for a later hour.
        self.0.iter().all(|open| open.start_s < found.start_s).then(|| {
            self.open(found);
            Change::Began(found)
        })
    }

    /// Ends an episode that has been quiet for long enough.
    pub(crate) fn end(&mut self, now_s: i64) -> Option<Change> {
        let place = self.0.iter().position(|open| now_s >= open.last_s + QUIET_S)?;
        Some(Change::Ended(self.0.remove(place)))
    }
}

/// What an interval did to the episodes of its series.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// An alarm. An earlier episode of the same kind grows no more.
    Began(Episode),
    /// `last_s` has changed, and perhaps `severity`. A rise in severity is an alarm too.
    Grew(Episode),
    Ended(Episode),
}

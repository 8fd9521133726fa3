//! An episode: anomalous intervals with less than six quiet hours between them.

pub use clicktally_proto::anomaly::{Episode, Kind, Severity};
use serde::{Deserialize, Serialize};

use crate::thresholds::CRITICAL_FACTOR;

pub(crate) fn begin(start_s: i64, span_s: u32, expected: f64, observed: u64, z: f64) -> Episode {
    let clicks = observed as f64;
    let kind = if clicks > expected { Kind::Spike } else { Kind::Drop };
    let is_critical = clicks.max(expected) >= CRITICAL_FACTOR * clicks.min(expected);
    let severity = if is_critical { Severity::Critical } else { Severity::Warning };
    Episode { kind, severity, start_s, last_s: start_s + i64::from(span_s), span_s, expected, observed, z }
}

/// A finding of the other kind prolongs the episode too: traffic often overshoots when it returns.
pub(crate) fn prolong(episode: &mut Episode, later: Episode) {
    episode.last_s = episode.last_s.max(later.last_s);
    if later.kind == episode.kind {
        episode.severity = episode.severity.max(later.severity);
    }
}

/// What an interval did to the episode of its series.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// The episode's one alarm. It also ends an episode that a gap in the intervals has left open.
    Began(Episode),
    /// `last_s` has changed, and perhaps `severity`.
    Grew(Episode),
    Ended(Episode),
}

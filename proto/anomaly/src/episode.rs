//! An episode: anomalous intervals with less than six quiet hours between them.

use serde::{Deserialize, Serialize};

use crate::thresholds::CRITICAL_FACTOR;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Spike,
    Drop,
}

impl Kind {
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Spike => "spike",
            Kind::Drop => "drop",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Warning,
    /// At least five times the expected clicks, or at most a fifth of them.
    Critical,
}

impl Severity {
    pub fn as_str(self) -> &'static str {
        match self {
            Severity::Warning => "warning",
            Severity::Critical => "critical",
        }
    }
}

/// All fields but `severity` and `last_s` describe the first finding: `observed` clicks in
/// `[start_s, start_s + span_s)`, where `expected` were normal.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Episode {
    pub kind: Kind,
    /// The highest so far.
    pub severity: Severity,
    pub start_s: i64,
    /// The end of the last anomalous interval.
    pub last_s: i64,
    /// One interval, or an hour.
    pub span_s: u32,
    pub expected: f64,
    pub observed: u64,
    pub z: f64,
}

impl Episode {
    pub(crate) fn new(start_s: i64, span_s: u32, expected: f64, observed: u64, z: f64) -> Episode {
        let clicks = observed as f64;
        let kind = if clicks > expected { Kind::Spike } else { Kind::Drop };
        let is_critical = clicks.max(expected) >= CRITICAL_FACTOR * clicks.min(expected);
        let severity = if is_critical { Severity::Critical } else { Severity::Warning };
        Episode { kind, severity, start_s, last_s: start_s + i64::from(span_s), span_s, expected, observed, z }
    }

    /// A finding of the other kind prolongs the episode too: traffic often overshoots when it returns.
    pub(crate) fn join(&mut self, later: Episode) {
        self.last_s = self.last_s.max(later.last_s);
        if later.kind == self.kind {
            self.severity = self.severity.max(later.severity);
        }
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

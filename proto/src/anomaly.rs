//! An episode of anomalous traffic, as it is stored and shown. `clicktally-anomaly` has the rule that finds it.

use serde::{Deserialize, Serialize};

/// An episode ends after so many seconds without an anomaly.
pub const QUIET_S: i64 = 6 * 3_600;
/// A detector remembers so many seconds.
pub const HISTORY_S: i64 = 14 * 86_400;
/// So many times the expected count, or this fraction of it, is critical.
pub const CRITICAL_FACTOR: f64 = 5.0;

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
    pub fn of(expected: f64, observed: u64) -> Severity {
        let clicks = observed as f64;
        if clicks.max(expected) >= CRITICAL_FACTOR * clicks.min(expected) {
            Severity::Critical
        } else {
            Severity::Warning
        }
    }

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
    /// Whether it began as a warning, and has become critical.
    pub fn has_escalated(&self) -> bool {
        self.severity > Severity::of(self.expected, self.observed)
    }
}

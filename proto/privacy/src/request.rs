//! An erasure or an opt-out, without its subjects.

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::text::time::format_time;
use serde::{Deserialize, Serialize};

use crate::matched::Matched;

/// The hashes of one request are one value in PostgreSQL, and one file in the archive.
pub const SUBJECTS_MAX: usize = 1_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RequestKind {
    /// Concerns stored and later clicks.
    Erasure,
    /// Concerns later clicks.
    OptOut,
}

impl RequestKind {
    pub fn as_str(self) -> &'static str {
        match self {
            RequestKind::Erasure => "erasure",
            RequestKind::OptOut => "opt_out",
        }
    }
}

/// The archive stores it as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub id: String,
    pub kind: RequestKind,
    pub requested_at_ms: UnixMillis,
    /// How many there are.
    pub subjects: u64,
    /// The archive may still hold a subject. A restore opens every erasure again.
    pub is_open: bool,
    pub erased_at_ms: Option<UnixMillis>,
    /// When Kafka has deleted its records. `None`: its retention has no limit, or is not known.
    pub last_copy_gone_at_ms: Option<UnixMillis>,
    pub receipt: Option<String>,
    /// The public key that verifies the receipt.
    pub receipt_key: Option<String>,
    /// `None`: it is not counted yet, or an earlier release has closed it.
    pub matched: Option<Matched>,
}

impl Request {
    pub fn state(&self) -> &'static str {
        match self.kind {
            RequestKind::OptOut => "in_force",
            RequestKind::Erasure if self.is_open => "hidden",
            RequestKind::Erasure => "erased",
        }
    }

    /// The day in UTC.
    pub fn last_copy_gone_on(&self) -> Option<String> {
        self.last_copy_gone_at_ms.map(|time_ms| format_time(time_ms).chars().take_while(|c| *c != 'T').collect())
    }

    /// What a receipt states.
    pub fn receipt_text(&self, erased_at_ms: UnixMillis) -> String {
        let matched = self.matched.as_ref().map_or_else(String::new, |matched| {
            format!("matched_records {}\nunmatched_subjects {}\n", matched.records, matched.unmatched_subjects)
        });
        format!(
            "clicktally erasure receipt\nid {}\nsubjects {}\nrequested_at {}\nerased_at {}\nlast_copy_gone_on {}\n{matched}",
            self.id,
            self.subjects,
            format_time(self.requested_at_ms),
            format_time(erased_at_ms),
            self.last_copy_gone_on().as_deref().unwrap_or("unknown"),
        )
    }
}

/// Whether a subject with `clicks` of `all` clicks is more likely a placeholder or a proxy than a person. In a small
/// archive a person may well have a large share.
pub fn is_broad(clicks: u64, all: u64) -> bool {
    (clicks >= 100 && clicks > all / 2) || (clicks >= 1_000 && clicks > all / 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_broad_with_many_clicks_and_a_large_share() {
        let broad = |(clicks, all)| is_broad(clicks, all);
        assert_eq!([(100, 199), (1_000, 19_999)].map(broad), [true; 2]);
        assert_eq!([(0, 0), (99, 99), (100, 200), (999, 2_000), (1_000, 20_000)].map(broad), [false; 5]);
    }
}

//! What an examination of a click found: the record of the topic `verdicts` (`schema/verdict.proto`).

use prost::Message;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::event_time::UnixMillis;
use crate::fault::is_broken;
use crate::limits::{REASON_BYTES_MAX, WHO_BYTES_MAX};

/// The classes of the Media Rating Council.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum TrafficClass {
    Unspecified = 0,
    Valid = 1,
    /// Found by rules and lists.
    GeneralInvalid = 2,
    /// Found by analysis.
    SophisticatedInvalid = 3,
}

impl TrafficClass {
    /// What a verdict can say.
    pub const ALL: [TrafficClass; 3] =
        [TrafficClass::Valid, TrafficClass::GeneralInvalid, TrafficClass::SophisticatedInvalid];

    /// The form in requests and in the archive.
    pub fn as_str(self) -> &'static str {
        match self {
            TrafficClass::Unspecified => "",
            TrafficClass::Valid => "valid",
            TrafficClass::GeneralInvalid => "givt",
            TrafficClass::SophisticatedInvalid => "sivt",
        }
    }
}

/// A later tier knows more, and overrules the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, prost::Enumeration)]
#[repr(i32)]
pub enum VerdictTier {
    Unspecified = 0,
    /// Seconds after the click.
    Scoring = 1,
    /// By a person, or by a model that saw the whole day.
    Review = 2,
}

impl VerdictTier {
    /// What a verdict can have.
    pub const ALL: [VerdictTier; 2] = [VerdictTier::Scoring, VerdictTier::Review];

    /// The form in requests and in the archive.
    pub fn as_str(self) -> &'static str {
        match self {
            VerdictTier::Unspecified => "",
            VerdictTier::Scoring => "scoring",
            VerdictTier::Review => "review",
        }
    }
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Verdict {
    #[prost(uint64, tag = "1")]
    pub click_id: u64,
    /// When the click happened. It names the day whose bill changes.
    #[prost(uint64, tag = "2")]
    pub event_time_ms: UnixMillis,
    #[prost(enumeration = "TrafficClass", tag = "3")]
    pub traffic: i32,
    #[prost(enumeration = "VerdictTier", tag = "4")]
    pub tier: i32,
    #[prost(uint64, tag = "5")]
    pub decided_at_ms: UnixMillis,
    #[prost(string, tag = "6")]
    pub reason: String,
    /// Who decided, such as a model with its version.
    #[prost(string, tag = "7")]
    pub judge: String,
}

/// Why a record is no verdict.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MalformedVerdict {
    #[error("the record is not a Protobuf message of the type Verdict")]
    Undecodable,
    #[error("the verdict lacks {0}, or has a value that this version does not know")]
    Missing(&'static str),
    #[error("{field} has more than {limit} bytes")]
    TooLong { field: &'static str, limit: usize },
}

impl Verdict {
    /// Reads a record of the topic.
    ///
    /// # Errors
    /// Names what is wrong. Such a record is archived as it is, and counts for nothing.
    pub fn read(record: &[u8]) -> Result<Verdict, MalformedVerdict> {
        let verdict = Verdict::decode(record).map_err(|_| MalformedVerdict::Undecodable)?;
        verdict.check()?;
        Ok(verdict)
    }

    /// # Errors
    /// Names what is wrong.
    pub fn check(&self) -> Result<(), MalformedVerdict> {
        let is_given = [
            ("click_id", self.click_id != 0),
            ("event_time_ms", self.event_time_ms != 0),
            ("traffic", TrafficClass::ALL.contains(&self.traffic())),
            ("tier", VerdictTier::ALL.contains(&self.tier())),
        ];
        if let Some((field, _)) = is_given.into_iter().find(|(_, is_given)| !is_given) {
            return Err(MalformedVerdict::Missing(field));
        }
        for (field, text, limit) in [("reason", &self.reason, REASON_BYTES_MAX), ("judge", &self.judge, WHO_BYTES_MAX)]
        {
            if text.len() > limit {
                return Err(MalformedVerdict::TooLong { field, limit });
            }
        }
        Ok(())
    }

    /// The verdict on a click that ranks highest counts. If two rank alike, the later one in the log does.
    pub fn rank(tier: VerdictTier, decided_at_ms: UnixMillis) -> (VerdictTier, UnixMillis) {
        let tier = if is_broken("verdict-tier-ignored") { VerdictTier::Unspecified } else { tier };
        (tier, decided_at_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict() -> Verdict {
        Verdict {
            click_id: 7,
            event_time_ms: 1_700_000_000_000,
            traffic: TrafficClass::GeneralInvalid.into(),
            tier: VerdictTier::Scoring.into(),
            decided_at_ms: 1_700_000_009_000,
            reason: "a data centre".to_owned(),
            judge: "lists 2026-12".to_owned(),
        }
    }

    #[test]
    fn what_is_missing_or_wrong_is_named() {
        let read = |verdict: Verdict| Verdict::read(&verdict.encode_to_vec());
        assert_eq!(read(verdict()), Ok(verdict()));
        assert_eq!(read(Verdict { click_id: 0, ..verdict() }), Err(MalformedVerdict::Missing("click_id")));
        assert_eq!(read(Verdict { traffic: 9, ..verdict() }), Err(MalformedVerdict::Missing("traffic")));
        assert_eq!(read(Verdict { tier: 0, ..verdict() }), Err(MalformedVerdict::Missing("tier")));
        let long = Verdict { judge: "x".repeat(WHO_BYTES_MAX + 1), ..verdict() };
        assert_eq!(read(long), Err(MalformedVerdict::TooLong { field: "judge", limit: WHO_BYTES_MAX }));
        assert_eq!(Verdict::read(b"\xff"), Err(MalformedVerdict::Undecodable));
        assert_eq!(Verdict::read(b""), Err(MalformedVerdict::Missing("click_id")));
    }

    #[test]
    fn a_review_overrules_every_score_and_a_newer_verdict_an_older_one() {
        let rank = Verdict::rank;
        assert!(rank(VerdictTier::Review, 1) > rank(VerdictTier::Scoring, 9));
        assert!(rank(VerdictTier::Scoring, 9) > rank(VerdictTier::Scoring, 8));
    }
}

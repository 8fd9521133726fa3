//! What an examination of a click found: the record of the topic `verdicts` (`schema/verdict.proto`).

use std::cmp::Ordering;

use prost::Message;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::charge::{Charge, ChargeNote};
use crate::event_time::{EventTimeRules, UnixMillis};
use crate::fault::is_broken;
use crate::identity::log_id::LogId;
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
    /// An observed mark: `GeneralInvalid` if it were enforced.
    SuspectedGeneral = 4,
    /// An observed mark: `SophisticatedInvalid` if it were enforced.
    SuspectedSophisticated = 5,
}

impl TrafficClass {
    /// The classes that decide whether a click is billed.
    pub const ALL: [TrafficClass; 3] =
        [TrafficClass::Valid, TrafficClass::GeneralInvalid, TrafficClass::SophisticatedInvalid];

    /// The observed marks. They change no money, and never outrank a class of [`TrafficClass::ALL`].
    pub const OBSERVED: [TrafficClass; 2] = [TrafficClass::SuspectedGeneral, TrafficClass::SuspectedSophisticated];

    pub fn is_observed(self) -> bool {
        TrafficClass::OBSERVED.contains(&self)
    }

    /// The mark that observes this class. Other classes stay as they are.
    #[must_use]
    pub fn observed(self) -> TrafficClass {
        match self {
            TrafficClass::GeneralInvalid => TrafficClass::SuspectedGeneral,
            TrafficClass::SophisticatedInvalid => TrafficClass::SuspectedSophisticated,
            other => other,
        }
    }

    /// The class that this mark observes. Other classes stay as they are.
    #[must_use]
    pub fn enforced(self) -> TrafficClass {
        match self {
            TrafficClass::SuspectedGeneral => TrafficClass::GeneralInvalid,
            TrafficClass::SuspectedSophisticated => TrafficClass::SophisticatedInvalid,
            other => other,
        }
    }

    /// The inverse of [`TrafficClass::as_str`], including the observed marks.
    pub fn parse(name: &str) -> Option<TrafficClass> {
        TrafficClass::ALL.into_iter().chain(TrafficClass::OBSERVED).find(|class| class.as_str() == name)
    }

    /// The form in requests and in the archive.
    pub fn as_str(self) -> &'static str {
        match self {
            TrafficClass::Unspecified => "",
            TrafficClass::Valid => "valid",
            TrafficClass::GeneralInvalid => "givt",
            TrafficClass::SophisticatedInvalid => "sivt",
            TrafficClass::SuspectedGeneral => "suspected_givt",
            TrafficClass::SuspectedSophisticated => "suspected_sivt",
        }
    }
}

/// A later tier knows more, and overrules the ones before it.
///
/// Tiers compare by [`VerdictTier::precedence`], not by their numbers. Snapshots store the position of a variant, so append only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, prost::Enumeration)]
#[repr(i32)]
pub enum VerdictTier {
    Unspecified = 0,
    /// Seconds after the click.
    Scoring = 1,
    /// By a person. It overrules every model.
    Review = 2,
    /// By a model or a rule that saw the whole day.
    Nightly = 3,
}

impl Ord for VerdictTier {
    fn cmp(&self, other: &VerdictTier) -> Ordering {
        self.precedence().cmp(&other.precedence())
    }
}

impl PartialOrd for VerdictTier {
    fn partial_cmp(&self, other: &VerdictTier) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl VerdictTier {
    /// What a verdict can have, lowest first.
    pub const ALL: [VerdictTier; 3] = [VerdictTier::Scoring, VerdictTier::Nightly, VerdictTier::Review];

    /// From 0 to 3. The higher tier overrules the lower.
    pub fn precedence(self) -> u8 {
        match self {
            VerdictTier::Unspecified => 0,
            VerdictTier::Scoring => 1,
            VerdictTier::Nightly => 2,
            VerdictTier::Review => 3,
        }
    }

    /// The inverse of [`VerdictTier::as_str`].
    pub fn parse(name: &str) -> Option<VerdictTier> {
        VerdictTier::ALL.into_iter().find(|tier| tier.as_str() == name)
    }

    /// The form in requests and in the archive.
    pub fn as_str(self) -> &'static str {
        match self {
            VerdictTier::Unspecified => "",
            VerdictTier::Scoring => "scoring",
            VerdictTier::Review => "review",
            VerdictTier::Nightly => "nightly",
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
    /// The campaign of the click, or 0 if the judge does not name it.
    #[prost(uint64, tag = "8")]
    pub campaign_id: u64,
    /// The partition of the raw log that has the click.
    #[prost(uint32, optional, tag = "9")]
    pub shard: Option<u32>,
    /// The offset of the click's record in that partition.
    #[prost(uint64, optional, tag = "10")]
    pub offset: Option<u64>,
    /// Only a scorer sets it, for a click that the stream certainly charges.
    #[prost(message, optional, tag = "11")]
    pub charge: Option<ChargeNote>,
    /// A nightly review or a rescore has already archived this verdict, so archivers skip the record.
    #[prost(bool, tag = "12")]
    pub is_copy: bool,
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
            ("traffic", self.traffic() != TrafficClass::Unspecified),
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

    /// Whether this is only a mark of the mode `observe`. Budgets and bills must skip it before they rank verdicts.
    pub fn is_observed(&self) -> bool {
        self.traffic().is_observed()
    }

    /// The shard and the offset of the click's record, if the verdict names both.
    pub fn position(&self) -> Option<(u32, u64)> {
        self.shard.zip(self.offset)
    }

    /// The note fits no verdict on another click. `topic`: the raw topic that has the click. `rules`: those by which
    /// it is counted.
    pub fn note_of(&self, charge: Charge, topic: Option<LogId>, rules: &EventTimeRules) -> ChargeNote {
        charge.note([self.click_id, self.event_time_ms, self.campaign_id, self.offset.unwrap_or(0)], topic, rules)
    }

    /// The verdict on a click that ranks highest counts. If two rank alike, the later one in the log does.
    /// Observed marks have no rank.
    pub fn rank(tier: VerdictTier, decided_at_ms: UnixMillis) -> (VerdictTier, UnixMillis) {
        let tier = if is_broken("verdict-tier-ignored") { VerdictTier::Unspecified } else { tier };
        let is_raised = tier == VerdictTier::Nightly && is_broken("model-overrules-person");
        (if is_raised { VerdictTier::Review } else { tier }, decided_at_ms)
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
            campaign_id: 3,
            shard: Some(0),
            offset: Some(0),
            charge: Some(ChargeNote { ad_id: 9, price_micros: 0, fingerprint: 1, dimensions: 2 }),
            is_copy: false,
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
        assert!(rank(VerdictTier::Review, 1) > rank(VerdictTier::Nightly, 9));
        assert!(rank(VerdictTier::Nightly, 1) > rank(VerdictTier::Scoring, 9));
        assert!(rank(VerdictTier::Scoring, 9) > rank(VerdictTier::Scoring, 8));
    }

    #[test]
    fn an_observed_mark_is_a_verdict_and_keeps_its_position_on_the_wire() {
        for class in TrafficClass::OBSERVED {
            let read = Verdict::read(&Verdict { traffic: class.into(), ..verdict() }.encode_to_vec()).unwrap();
            assert!(read.is_observed());
            assert_eq!(read.position(), Some((0, 0)));
            assert_eq!(TrafficClass::parse(class.as_str()), Some(class.enforced().observed()));
        }
        assert!(!verdict().is_observed());
    }
}

//! Which verdict a review writes on a click, given all that is known of it. Pure.

use clicktally_archive_file::rows::ArchivedVerdict;
use clicktally_archive_file::{RankedVerdict, Verdicts};
use clicktally_fraud::judges::is_scorer_judge;
use clicktally_fraud::reason::Reason;
use clicktally_fraud::settings::Mode;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

pub const NIGHTLY_JUDGE: &str = "clicktally nightly run";
pub const RESCORE_JUDGE: &str = "clicktally rescore";

/// The parts of a verdict's `reason` and `judge` that a review needs.
#[derive(Debug, Clone, Copy)]
pub struct Grounds {
    /// True if this product's review or scorer wrote the verdict. A rescore cannot repeat the work of other judges, so
    /// it keeps their verdicts.
    is_own: bool,
    reason: Option<Reason>,
}

impl Grounds {
    pub fn of(verdict: &ArchivedVerdict<'_>) -> Grounds {
        let reason = Reason::parse(verdict.reason);
        let is_scorer = is_scorer_judge(verdict.judge) && reason.is_some();
        Grounds { is_own: is_scorer || [NIGHTLY_JUDGE, RESCORE_JUDGE].contains(&verdict.judge), reason }
    }

    pub fn number(self) -> u8 {
        Reason::number_of(self.reason) << 1 | u8::from(self.is_own)
    }

    pub fn of_number(number: u8) -> Grounds {
        Grounds { is_own: number & 1 == 1, reason: Reason::of_number(number >> 1) }
    }
}

/// This review's finding against a click.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Found {
    pub reason: Reason,
    /// True if only the observing model made the finding.
    pub is_candidate: bool,
}

impl Found {
    /// Whether the finding takes its click off the bill.
    pub fn counts(self, mode: Mode) -> bool {
        mode == Mode::Enforce && !self.is_candidate
    }

    pub fn number_of(found: Option<Found>) -> u64 {
        found.map_or(0, |found| u64::from(Reason::number_of(Some(found.reason))) << 1 | u64::from(found.is_candidate))
    }

    pub fn of_number(number: u8) -> Option<Found> {
        Reason::of_number(number >> 1).map(|reason| Found { reason, is_candidate: number & 1 == 1 })
    }
}

/// How a click was classified at capture.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Captured {
    Valid,
    Invalid(Reason),
    /// A list denied the click, and no longer does.
    Delisted(Reason),
}

/// What a review writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ruling {
    Keep,
    /// An observed mark, which changes no money.
    Mark(Found),
    Invalid(Found),
    Valid,
}

/// All that is known of one click.
#[derive(Debug, Clone, Copy)]
pub struct Case {
    pub found: Option<Found>,
    in_force: Option<(RankedVerdict, Grounds)>,
    /// The click has an observed mark.
    pub is_marked: bool,
    /// The reason of the click's observed mark in the archive.
    pub marked_for: Option<Reason>,
}

impl Case {
    /// The case of a click from its verdicts, before any new finding.
    pub fn of(verdicts: &Verdicts<Grounds>, click_id: u64, campaign_id: u64, shard: ShardId) -> Case {
        let in_force = verdicts.in_force(click_id, campaign_id, shard).copied();
        let mark = verdicts.observed(click_id, campaign_id, shard);
        Case {
            found: None,
            in_force,
            is_marked: mark.is_some(),
            marked_for: mark.and_then(|(_, grounds)| grounds.reason),
        }
    }

    /// Whether the click has a verdict from any judge, including an observe-only mark.
    pub fn has_verdict(&self) -> bool {
        self.in_force.is_some() || self.is_marked
    }

    /// The reason of the verdict in force. `None` if there is no such verdict, or its reason is free text.
    pub fn reason(&self) -> Option<Reason> {
        self.in_force.and_then(|(_, grounds)| grounds.reason)
    }

    /// Whether a click with neither user id nor address may become valid again. Usually it may not, because the
    /// evidence against it may have been erased. The exception is a model's verdict on a click that was not erased: an
    /// earlier release's model may have marked it for fields that it never had.
    pub fn clears_anonymous(&self, is_erased: bool) -> bool {
        !is_erased && self.reason() == Some(Reason::Model)
    }

    /// Decides the ruling. With `may_clear`, a click without a finding becomes valid again, if this product had taken
    /// it off the bill.
    pub fn rule(&self, captured: Captured, mode: Mode, may_clear: bool) -> Ruling {
        if self.is_reviewed() {
            return Ruling::Keep;
        }
        let counts = |found: Found| found.counts(mode);
        if !self.is_invalid(captured) {
            return match self.found {
                Some(found) if counts(found) => Ruling::Invalid(found),
                Some(found) if !self.is_marked => Ruling::Mark(found),
                _ => Ruling::Keep,
            };
        }
        let is_cleared = !self.found.is_some_and(counts)
            && !matches!(captured, Captured::Invalid(_))
            && self.in_force.is_none_or(|(_, grounds)| grounds.is_own);
        if is_cleared && may_clear && mode == Mode::Enforce { Ruling::Valid } else { Ruling::Keep }
    }

    /// What the rates show after the ruling: the reason, and whether the click is off the bill.
    pub fn mark(&self, captured: Captured, ruling: Ruling) -> Option<(Reason, bool)> {
        let found = self.found.map(|found| found.reason);
        let at_capture = match captured {
            Captured::Valid => None,
            Captured::Invalid(reason) | Captured::Delisted(reason) => Some(reason),
        };
        match ruling {
            Ruling::Invalid(found) => Some((found.reason, true)),
            Ruling::Keep if self.is_invalid(captured) => {
                self.reason().or(at_capture).or(found).map(|reason| (reason, true))
            }
            _ if self.is_reviewed() => None,
            _ => found.map(|reason| (reason, false)),
        }
    }

    /// A decision time at which a new nightly verdict outranks the previous one, even if that was dated by a clock that
    /// ran ahead.
    pub fn next_decision_ms(&self, now_ms: UnixMillis) -> UnixMillis {
        let of_tier = self.in_force.filter(|(verdict, _)| verdict.tier == VerdictTier::Nightly);
        of_tier.map_or(now_ms, |(verdict, _)| now_ms.max(verdict.decided_at_ms.saturating_add(1)))
    }

    fn is_reviewed(&self) -> bool {
        self.in_force.is_some_and(|(verdict, _)| verdict.tier == VerdictTier::Review)
    }

    fn is_invalid(&self, captured: Captured) -> bool {
        self.in_force.map_or(captured != Captured::Valid, |(verdict, _)| verdict.traffic != TrafficClass::Valid)
    }
}

//! Which verdict a review writes on a click, given all that is known of it. Pure.

use clicktally_fraud::judges::is_scorer_judge;
use clicktally_fraud::reason::Reason;
use clicktally_fraud::settings::Mode;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};

use super::day_files::ArchivedVerdict;

pub(super) const NIGHTLY_JUDGE: &str = "clicktally nightly run";
pub(super) const RESCORE_JUDGE: &str = "clicktally rescore";

/// A review or a scorer of this product wrote the verdict. A rescore cannot repeat the work of others, so it keeps theirs.
fn is_own_verdict(verdict: &ArchivedVerdict<'_>) -> bool {
    let is_scorer = is_scorer_judge(verdict.judge) && Reason::parse(verdict.reason).is_some();
    is_scorer || [NIGHTLY_JUDGE, RESCORE_JUDGE].contains(&verdict.judge)
}

/// What this review has against a click.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) reason: Reason,
    /// Only the observing model found it.
    pub(super) is_candidate: bool,
}

#[derive(Debug, Clone, Copy)]
struct InForce {
    tier: VerdictTier,
    decided_at_ms: UnixMillis,
    /// Grows in the order of the log, and breaks ties.
    sequence: u64,
    is_invalid: bool,
    is_own: bool,
    reason: Option<Reason>,
}

/// What capture has against a click.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Captured {
    Valid,
    Invalid(Reason),
    /// A list denied the click, and no longer does.
    Delisted(Reason),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ruling {
    Keep,
    /// An observed mark, which changes no money.
    Mark(Found),
    Invalid(Found),
    Valid,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Case {
    pub(super) found: Option<Found>,
    in_force: Option<InForce>,
    /// The click has an observed mark.
    pub(super) is_marked: bool,
}

impl Case {
    /// Takes a verdict on the click. `sequence` grows in the order of the log.
    pub(super) fn note(&mut self, verdict: &ArchivedVerdict<'_>, sequence: u64) {
        let ArchivedVerdict { tier, decided_at_ms, traffic, .. } = *verdict;
        let (is_own, reason) = (is_own_verdict(verdict), Reason::parse(verdict.reason));
        let (is_invalid, is_marked) = (traffic != TrafficClass::Valid, traffic.is_observed());
        let in_force = (!is_marked).then_some(InForce { tier, decided_at_ms, sequence, is_invalid, is_own, reason });
        self.add_verdicts(&Case { in_force, is_marked, ..Case::default() });
    }

    /// Takes the verdicts that another case has noted.
    pub(super) fn add_verdicts(&mut self, other: &Case) {
        let rank = |verdict: &InForce| (Verdict::rank(verdict.tier, verdict.decided_at_ms), verdict.sequence);
        self.in_force = self.in_force.into_iter().chain(other.in_force).max_by_key(rank);
        self.is_marked |= other.is_marked;
    }

    /// `may_clear`: a click without a finding becomes valid again, if this product had taken it off the bill.
    pub(super) fn rule(&self, captured: Captured, mode: Mode, may_clear: bool) -> Ruling {
        if self.is_reviewed() {
            return Ruling::Keep;
        }
        let counts = |found: Found| mode == Mode::Enforce && !found.is_candidate;
        if !self.is_invalid(captured) {
            return match self.found {
                Some(found) if counts(found) => Ruling::Invalid(found),
                Some(found) if !self.is_marked => Ruling::Mark(found),
                _ => Ruling::Keep,
            };
        }
        let is_cleared = !self.found.is_some_and(counts)
            && !matches!(captured, Captured::Invalid(_))
            && self.in_force.is_none_or(|verdict| verdict.is_own);
        if is_cleared && may_clear && mode == Mode::Enforce { Ruling::Valid } else { Ruling::Keep }
    }

    /// What the rates show after the ruling: the reason, and whether the click is off the bill.
    pub(super) fn mark(&self, captured: Captured, ruling: Ruling) -> Option<(Reason, bool)> {
        let found = self.found.map(|found| found.reason);
        let at_capture = match captured {
            Captured::Valid => None,
            Captured::Invalid(reason) | Captured::Delisted(reason) => Some(reason),
        };
        match ruling {
            Ruling::Invalid(found) => Some((found.reason, true)),
            Ruling::Keep if self.is_invalid(captured) => {
                self.in_force.and_then(|verdict| verdict.reason).or(at_capture).or(found).map(|reason| (reason, true))
            }
            _ if self.is_reviewed() => None,
            _ => found.map(|reason| (reason, false)),
        }
    }

    /// A time at which a new verdict outranks an earlier one of its tier, although a clock was ahead.
    pub(super) fn next_decision_ms(&self, now_ms: UnixMillis) -> UnixMillis {
        let of_tier = self.in_force.filter(|verdict| verdict.tier == VerdictTier::Nightly);
        of_tier.map_or(now_ms, |verdict| now_ms.max(verdict.decided_at_ms.saturating_add(1)))
    }

    fn is_reviewed(&self) -> bool {
        self.in_force.is_some_and(|verdict| verdict.tier == VerdictTier::Review)
    }

    fn is_invalid(&self, captured: Captured) -> bool {
        self.in_force.map_or(captured != Captured::Valid, |verdict| verdict.is_invalid)
    }
}

#[cfg(test)]
mod tests {
    use TrafficClass::{GeneralInvalid, SuspectedGeneral, Valid};
    use VerdictTier::{Nightly, Review, Scoring};

    use super::super::day_files::NamedClick;
    use super::*;

    const FOUND: Found = Found { reason: Reason::SlowDrip, is_candidate: false };
    const CANDIDATE: Found = Found { reason: Reason::Model, is_candidate: true };

    fn case(found: Option<Found>, verdicts: &[(TrafficClass, VerdictTier, &str)]) -> Case {
        let mut case = Case { found, ..Case::default() };
        for (sequence, &(traffic, tier, judge)) in (0..).zip(verdicts) {
            let (click, reason) = (NamedClick::default(), "velocity");
            let verdict = ArchivedVerdict { click, event_time_ms: 1, decided_at_ms: 9, traffic, tier, reason, judge };
            case.note(&verdict, sequence);
        }
        case
    }

    #[test]
    fn a_verdict_is_written_once_and_never_over_a_person() {
        let rule = |case: Case, mode| case.rule(Captured::Valid, mode, false);
        let marked = [(SuspectedGeneral, Scoring, "scorer")];
        assert_eq!(rule(case(Some(FOUND), &[]), Mode::Observe), Ruling::Mark(FOUND));
        assert_eq!(rule(case(Some(CANDIDATE), &[]), Mode::Enforce), Ruling::Mark(CANDIDATE));
        assert_eq!(rule(case(Some(FOUND), &marked), Mode::Observe), Ruling::Keep);
        assert_eq!(rule(case(Some(FOUND), &marked), Mode::Enforce), Ruling::Invalid(FOUND));
        assert_eq!(rule(case(Some(FOUND), &[(GeneralInvalid, Scoring, "vendor")]), Mode::Enforce), Ruling::Keep);
        let reviewed = [(Valid, Review, "ann"), (Valid, Nightly, NIGHTLY_JUDGE)];
        assert_eq!(rule(case(Some(FOUND), &reviewed), Mode::Enforce), Ruling::Keep);
        assert_eq!(case(None, &reviewed[1..]).next_decision_ms(5), 10);
    }

    #[test]
    fn only_an_enforcing_rescore_clears_and_only_what_this_product_can_judge_again() {
        let own = [(GeneralInvalid, Scoring, "scorer")];
        let rescore = |case: Case, captured| case.rule(captured, Mode::Enforce, true);
        assert_eq!(rescore(case(None, &own), Captured::Valid), Ruling::Valid);
        assert_eq!(rescore(case(Some(CANDIDATE), &own), Captured::Valid), Ruling::Valid);
        assert_eq!(rescore(case(None, &[]), Captured::Delisted(Reason::DeniedUser)), Ruling::Valid);
        assert_eq!(rescore(case(Some(FOUND), &[]), Captured::Delisted(Reason::DeniedUser)), Ruling::Keep);
        assert_eq!(rescore(case(None, &own), Captured::Invalid(Reason::Robot)), Ruling::Keep);
        assert_eq!(rescore(case(None, &[(GeneralInvalid, Scoring, "vendor")]), Captured::Valid), Ruling::Keep);
        assert_eq!(case(None, &own).rule(Captured::Valid, Mode::Observe, true), Ruling::Keep);
        assert_eq!(case(None, &own).rule(Captured::Valid, Mode::Enforce, false), Ruling::Keep);
    }
}

//! Which verdict a review writes on a click, given all that is known of it.

use clicktally_archive_file::rows::ArchivedVerdict;
use clicktally_archive_file::{RankedVerdict, Verdicts};
use clicktally_billing_fraud::ruling::{Captured, Case, Found, Grounds, NIGHTLY_JUDGE, Ruling};
use clicktally_fraud::reason::Reason;
use clicktally_fraud::settings::Mode;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::TrafficClass::{GeneralInvalid, SuspectedGeneral, Valid};
use clicktally_proto::verdict::VerdictTier::{Nightly, Review, Scoring};
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};

const FOUND: Found = Found { reason: Reason::SlowDrip, is_candidate: false };
const CANDIDATE: Found = Found { reason: Reason::Model, is_candidate: true };

fn case(found: Option<Found>, verdicts: &[(TrafficClass, VerdictTier, &str)]) -> Case {
    case_for("velocity", found, verdicts)
}

fn case_for(reason: &str, found: Option<Found>, verdicts: &[(TrafficClass, VerdictTier, &str)]) -> Case {
    let mut known = Verdicts::default();
    for (sequence, &(traffic, tier, judge)) in (0..).zip(verdicts) {
        let verdict = Verdict { decided_at_ms: 9, traffic: traffic.into(), tier: tier.into(), ..Verdict::default() };
        let verdict =
            ArchivedVerdict { ranked: RankedVerdict::of(&verdict, sequence), reason, judge, click_offset: None };
        known.note_with(verdict.ranked, Grounds::of(&verdict));
    }
    let mut case = Case::of(&known, 0, 1, ShardId(0));
    case.found = found;
    case
}

#[test]
fn an_anonymous_click_is_cleared_only_of_a_model_and_never_after_an_erasure() {
    let by_rule = case(None, &[(GeneralInvalid, Nightly, NIGHTLY_JUDGE)]);
    let by_model = case_for(Reason::Model.as_str(), None, &[(GeneralInvalid, Nightly, NIGHTLY_JUDGE)]);
    assert!(by_model.clears_anonymous(false));
    assert!(!by_model.clears_anonymous(true) && !by_rule.clears_anonymous(false));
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

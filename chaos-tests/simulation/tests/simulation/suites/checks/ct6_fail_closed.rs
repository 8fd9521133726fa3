use clicktally_chaos::checks::ct6_fail_closed::{
    Allowed, AnswerSight, Heard, Shown, check, check_ad_server, check_cut_off,
};

#[test]
fn an_ad_server_that_goes_on_without_a_node_is_seen() {
    let heard = Heard { serve_permille: 1_000, age_ms: 999, valid_for_ms: 1_000, grace_ms: 2_000 };
    let serves = |serve_permille, heard| check_ad_server(&Shown { campaign: 1, serve_permille, heard }).is_none();
    assert!(serves(1_000, Some(heard)) && serves(0, None) && !serves(1, None));
    let over = Some(Heard { age_ms: 1_000, ..heard });
    assert!(serves(500, over) && !serves(501, over));
    let used_up = Some(Heard { age_ms: 3_000, ..heard });
    assert!(serves(0, used_up) && !serves(1, used_up));
}

#[test]
fn a_yes_from_a_replica_that_is_stale_or_behind_or_off_is_seen() {
    let fresh = AnswerSight {
        node: 1,
        staleness_ms: Some(2_000),
        committed_then: 7,
        applied: 7,
        uncounted_for_ms: 9,
        clock_off_ms: 5,
    };
    let allowed = Allowed { staleness_ms: 2_000, uncounted_ms: 9, clock_off_ms: 5 };
    assert_eq!(check(&fresh, &allowed), []);
    assert!(check_cut_off(&fresh, &[1_000, 5_000], 3).is_none() && check_cut_off(&fresh, &[1_001], 3).is_some());
    assert_eq!(check(&fresh, &Allowed { uncounted_ms: 8, ..allowed }).len(), 1);
    assert_eq!(check(&fresh, &Allowed { clock_off_ms: 4, ..allowed }).len(), 1);
    assert_eq!(check(&AnswerSight { staleness_ms: None, ..fresh }, &allowed).len(), 1);
    assert_eq!(check(&AnswerSight { staleness_ms: Some(2_001), ..fresh }, &allowed).len(), 1);
    assert_eq!(check(&AnswerSight { applied: 6, ..fresh }, &allowed).len(), 1);
}

use clicktally_chaos::checks::ct20_older_builds_go_on::check;

#[test]
fn only_whoever_is_set_back_or_away_may_be_stopped() {
    assert!(check(1, false).is_some());
    assert_eq!(check(1, true), None);
}

use clicktally_chaos::checks::ct18_whole_disks_are_let_in::{check, check_let_in};

#[test]
fn only_a_whole_disk_may_not_be_refused() {
    assert_eq!(check(1, None, false), None);
    assert_eq!(check(1, Some("its log ends at 7"), true), None);
    assert!(check(1, Some("its log ends at 7"), false).is_some());
}

#[test]
fn whoever_has_forgotten_what_a_leader_remembers_may_not_be_let_in() {
    assert_eq!(check_let_in(1, Some(7), None), None);
    assert_eq!(check_let_in(1, Some(7), Some(7)), None);
    assert!(check_let_in(1, Some(6), Some(7)).is_some() && check_let_in(1, None, Some(7)).is_some());
}

use clicktally_chaos::checks::ct17_answers_hold::{FreshRead, check_fresh, check_promise};

#[test]
fn a_stale_read_and_a_lost_write_are_seen() {
    let read = FreshRead { node: 1, committed_before: 7, applied: 7 };
    assert_eq!(check_fresh(&read), None);
    assert!(check_fresh(&FreshRead { applied: 6, ..read }).is_some());
    assert_eq!(check_promise("a budget", 5, Some(6)), None);
    assert!(check_promise("a budget", 5, Some(4)).is_some() && check_promise("a budget", 5, None).is_some());
}

use std::time::Duration;

use clicktally_chaos::budget_watch::{Isolation, Yes, is_wrong};

#[test]
fn a_node_without_the_others_may_say_yes_for_two_seconds_and_no_longer() {
    let seconds = Duration::from_secs;
    let isolation = Isolation { node: 2, is_cut_off: true, from: seconds(10), to: seconds(20) };
    let yes = |node, asked_at| Yes { node, asked_at: seconds(asked_at), asked_ms: 0, valid_for: seconds(1) };
    let is_wrong = |node, asked_at| is_wrong(&yes(node, asked_at), &isolation);
    assert_eq!([11, 12, 19, 20].map(|asked_at| is_wrong(2, asked_at)), [false, true, true, false]);
    assert!(!is_wrong(1, 15));
}

use clicktally_chaos::checks::ct5_budget::{Answer, check_answer, check_pause, check_spend};

#[test]
fn a_click_charged_twice_or_not_at_all_is_seen() {
    assert_eq!((check_spend(1, 50, 0, 50), check_spend(1, 50, 20, 30)), (None, None));
    assert!(check_spend(1, 50, 0, 60).is_some() && check_spend(1, 50, 0, 40).is_some());
    assert!(check_spend(1, 50, 20, 50).is_some());
}

#[test]
fn a_yes_that_holds_too_long_or_risks_too_much_is_seen() {
    let answer = Answer {
        campaign: 1,
        answered_at_ms: 5_000,
        expires_at_ms: 6_000,
        budget_micros: 100,
        cost_per_click_micros: 1,
        tolerance_micros: 10,
        spend_micros: 40,
        daily_budget_micros: None,
        left_today_micros: None,
        leased_micros: 10,
        velocity_micros_per_s: 20,
        blind_ms: 2_000,
    };
    assert_eq!(check_answer(&answer), []);
    assert_eq!(check_answer(&Answer { expires_at_ms: 6_001, velocity_micros_per_s: 0, ..answer }).len(), 1);
    assert_eq!(check_answer(&Answer { left_today_micros: Some(10), velocity_micros_per_s: 0, ..answer }).len(), 1);
    assert_eq!(check_answer(&Answer { spend_micros: 90, velocity_micros_per_s: 0, ..answer }).len(), 1);
    assert_eq!(check_answer(&Answer { velocity_micros_per_s: 21, ..answer }).len(), 1);
    let quiet = Answer { velocity_micros_per_s: 0, ..answer };
    assert_eq!(check_answer(&quiet), []);
    assert_eq!(check_answer(&Answer { cost_per_click_micros: 61, ..quiet }).len(), 1);
    // 3,000 at risk in two seconds and the life of the answer.
    let large = Answer { budget_micros: 3_600_000, spend_micros: 3_597_000, ..quiet };
    assert_eq!(check_answer(&large), []);
    assert_eq!(check_answer(&Answer { spend_micros: 3_597_001, ..large }).len(), 1);

    let daily = Answer { daily_budget_micros: Some(3_600), left_today_micros: Some(100), ..large };
    assert_eq!(check_answer(&daily), []);
    assert!(check_pause(&daily).is_some() && check_pause(&large).is_none());
}

use clicktally_chaos::checks::ct9_differences_explained::{Found, check};

#[test]
fn a_false_alarm_and_a_mistake_that_is_passed_over_are_seen() {
    let quiet = Found { day: "d".to_owned(), unexplained: 0, pages: false, is_faultless: true, must_page: false };
    assert_eq!(check(&quiet), []);
    assert_eq!(check(&Found { unexplained: 1, ..quiet.clone() }).len(), 1);
    let wrong = Found { is_faultless: false, must_page: true, ..quiet };
    assert_eq!(check(&wrong).len(), 1);
    assert_eq!(check(&Found { pages: true, unexplained: 3, ..wrong }), []);
}

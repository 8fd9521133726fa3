use clicktally_chaos::checks::ct1_conservation::{check, unexplained};
use clicktally_chaos::oracle::Counts;

#[test]
fn a_lost_and_a_doubled_click_do_not_cancel_out() {
    let expected = Counts::from([((1, 1), 10), ((1, 2), 10)]);
    let counted = Counts::from([((1, 1), 9), ((1, 2), 11)]);
    assert_eq!(check(&expected, &counted).len(), 2);
    assert_eq!(unexplained(&expected, &counted), 2);
    assert_eq!(unexplained(&expected, &Counts::from([((9, 9), 3)])), 23);
    assert!(check(&expected, &expected.clone()).is_empty());
}

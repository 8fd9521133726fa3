use std::collections::BTreeSet;

use clicktally_chaos::terms_watch::SetPrices;

#[test]
fn only_a_price_without_an_answer_may_be_there_or_not() {
    let prices = SetPrices { sent: 3, acknowledged: BTreeSet::from([1, 3]) };
    let holds = |found: &[i64]| prices.compare(&found.iter().copied().collect()).is_ok();
    assert_eq!([holds(&[1, 3]), holds(&[1, 2, 3]), holds(&[1, 2]), holds(&[1, 3, 4])], [true, true, false, false]);
}

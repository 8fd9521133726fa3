use std::collections::BTreeMap;

use clicktally_chaos::checks::ct12_users_and_costs::check;
use clicktally_chaos::database::{AdMinute, ShownCosts};
use clicktally_chaos::oracle::Measures;

fn row(users: Option<i64>, cost_sum_micros: i64, cost_count: i64) -> AdMinute {
    let (minute, ad_id, campaign_id) = (7, 8, 9);
    AdMinute { minute, ad_id, campaign_id, unique_users: users, cost_sum_micros, cost_count, ..AdMinute::default() }
}

#[test]
fn an_estimate_out_of_bounds_a_missing_one_and_a_lost_cost_are_seen() {
    let exact =
        BTreeMap::from([((7, 8, 9, String::new()), Measures { users: 1_000, cost_sum_micros: 500, cost_count: 3 })]);
    assert!(check(&exact, &[row(Some(1_080), 500, 3)]).is_empty());
    for wrong in [row(Some(1_090), 500, 3), row(Some(900), 500, 3), row(None, 500, 3), row(Some(1_000), 499, 3)] {
        assert_eq!(check(&exact, &[wrong]).len(), 1);
    }
    for (average, violations) in [(Some(166), 0), (Some(167), 1), (None, 1)] {
        let reported = AdMinute { shown_costs: ShownCosts::Average(average), ..row(Some(1_000), 0, 0) };
        assert_eq!(check(&exact, &[reported]).len(), violations, "{average:?}");
    }
    assert_eq!(check(&exact, &[]).len(), 2, "a row that is not there");
    assert_eq!(check(&BTreeMap::new(), &[row(Some(3), 1, 1)]).len(), 2, "a row without clicks");
}

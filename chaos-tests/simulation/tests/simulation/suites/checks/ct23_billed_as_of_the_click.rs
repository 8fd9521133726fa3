use std::collections::BTreeMap;

use clicktally_chaos::checks::ct23_billed_as_of_the_click::{Billed, check};

#[test]
fn a_click_at_another_price_or_billed_twice_is_seen() {
    let side = |revision, clicks, amount_micros| {
        BTreeMap::from([((1, revision), Billed { clicks, amount_micros }), ((2, 9), Billed::default())])
    };
    assert_eq!(check("d", &side(1, 3, 30), &side(1, 3, 30)), []);
    assert_eq!(check("d", &side(1, 3, 30), &side(1, 3, 33)).len(), 1);
    assert_eq!(check("d", &side(1, 3, 30), &side(2, 3, 30)).len(), 2);
}

//! A day's bill as one hash, with the files it was computed from.

use std::collections::BTreeMap;

use clicktally_billing::batch::bill_hash;
use clicktally_billing::bill::{BilledByCampaign, BilledElsewhere, TermsTimeline, bill};
use clicktally_database::billing::Usage;
use clicktally_database::catalog::Terms;
use clicktally_proto::money::Currency;

fn hash(manifest: &str, clicks: u64, (price, budget): (i64, i64), elsewhere: &BilledByCampaign) -> String {
    let terms = TermsTimeline::new([Terms {
        campaign_id: 1,
        revision: 1,
        advertiser_id: 7,
        name: "spring".to_owned(),
        currency: Currency::USD,
        cost_per_click_micros: price,
        budget_micros: budget,
        effective_from_ms: 0,
        delivery: None,
        is_stopped: false,
        counts_whole_day: true,
    }]);
    let usage =
        Usage { campaign_id: 1, terms_revision: 1, signed_price: None, local_day: None, clicks, invalid_clicks: 0 };
    bill_hash(manifest, &bill(&[usage], &terms, elsewhere).unwrap().billed, &terms)
}

fn billed_before(earlier_micros: i64) -> BilledElsewhere {
    BilledElsewhere { earlier_micros, ..BilledElsewhere::default() }
}

#[test]
fn everything_that_changes_a_bill_changes_its_hash_and_nothing_else_does() {
    let none = BTreeMap::new();
    let elsewhere = |micros| BTreeMap::from([((1, Currency::USD), billed_before(micros))]);
    let same = hash("m", 10, (1, 100), &none);
    assert_eq!(hash("m", 10, (1, 100), &elsewhere(90)), same, "other days leave enough of the budget");
    for other in [
        hash("n", 10, (1, 100), &none),
        hash("m", 11, (1, 100), &none),
        hash("m", 10, (2, 100), &none),
        hash("m", 10, (1, 9), &none),
        hash("m", 10, (1, 100), &elsewhere(91)),
    ] {
        assert_ne!(other, same);
    }
}

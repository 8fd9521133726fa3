//! A day's bill as one hash, with the files it was computed from.

use std::collections::BTreeMap;

use clicktally_billing::batch::bill_hash;
use clicktally_billing::bill::{BilledByCampaign, TermsTimeline, bill};

use super::bill::{earlier, terms, usage};

fn hash(manifest: &str, clicks: u64, (price, budget): (i64, i64), elsewhere: &BilledByCampaign) -> String {
    let terms = TermsTimeline::new([terms(1, price, budget)]);
    bill_hash(manifest, &bill(&[usage(1, clicks)], &terms, elsewhere).unwrap().billed, &terms)
}

#[test]
fn everything_that_changes_a_bill_changes_its_hash_and_nothing_else_does() {
    let none = BTreeMap::new();
    let same = hash("m", 10, (1, 100), &none);
    assert_eq!(hash("m", 10, (1, 100), &earlier(90)), same, "other days leave enough of the budget");
    for other in [
        hash("n", 10, (1, 100), &none),
        hash("m", 11, (1, 100), &none),
        hash("m", 10, (2, 100), &none),
        hash("m", 10, (1, 9), &none),
        hash("m", 10, (1, 100), &earlier(91)),
    ] {
        assert_ne!(other, same);
    }
}

//! What a past period would have cost at other terms.

use clicktally_billing::repricing::{OtherTerms, lacks_signed_prices, repriced};
use clicktally_database::billing::PastUsage;
use clicktally_proto::money::Currency;

#[test]
fn a_lower_price_pays_for_more_clicks_of_the_same_budget() {
    let day = |clicks, billed_clicks: u64| PastUsage {
        campaign_id: 7,
        currency: Currency::USD,
        price_micros: 100,
        signed_price: None,
        clicks,
        billed_clicks,
        amount_micros: 100 * billed_clicks.cast_signed(),
        budget_micros: 1_500,
        billed_before_micros: 500,
    };
    let usage = [day(8, 8), day(8, 2)];
    let at = |cost_per_click_micros, budget_micros| {
        let other = OtherTerms { campaign_id: "7".to_owned(), cost_per_click_micros, budget_micros };
        let found = repriced(&usage, &other).unwrap();
        (found.would_bill_clicks, found.difference)
    };
    assert_eq!(at(None, None), (10, "0.000000 USD".to_owned()), "the same terms give the same bill");
    assert_eq!(at(Some(50), None), (16, "-0.000200 USD".to_owned()));
    assert_eq!(at(Some(0), None), (16, "-0.001000 USD".to_owned()));
    assert_eq!(at(None, Some(2_100)), (16, "0.000600 USD".to_owned()));
    assert_eq!(at(Some(200), Some(400)), (0, "-0.001000 USD".to_owned()));

    let other = OtherTerms { campaign_id: "7".to_owned(), cost_per_click_micros: Some(50), budget_micros: None };
    assert!(!lacks_signed_prices(&usage, &other));
    assert!(lacks_signed_prices(&[PastUsage { price_micros: 0, ..day(8, 8) }], &other));
}

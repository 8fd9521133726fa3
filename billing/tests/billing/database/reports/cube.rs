//! The sums of an hour or a day over all campaigns, by dimensions.

use clicktally_database::reports::rules::report_counts::{ReportCounts, ReportKey};
use clicktally_database::reports::sums::cube::Cube;

#[test]
fn a_row_has_one_currency_and_names_a_campaign_that_paid_in_it() {
    let mut cube = Cube::default();
    for (campaign_id, spend_micros, currency) in
        [(1, 0, Some("JPY")), (2, 5, Some("EUR")), (3, 7, Some("USD")), (4, 6, Some("EUR")), (5, 1, None), (6, 2, None)]
    {
        let counts = ReportCounts { clicks: 1, spend_micros, ..ReportCounts::default() };
        cube.add(&ReportKey { campaign_id, ad_id: 9, ..ReportKey::default() }, &counts, currency);
    }
    let rows: Vec<_> = cube.take().iter().map(|(key, sum)| (key.campaign_id, sum.clicks, sum.spend_micros)).collect();
    assert_eq!(rows, [(1, 1, 0), (2, 2, 11), (3, 1, 7), (5, 1, 1), (6, 1, 2)]);
    assert_eq!(cube.take(), []);
}

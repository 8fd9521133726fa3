use std::collections::BTreeMap;

use clicktally_chaos_tests::demo::steady;
use clicktally_chaos_tests::oracle::Counts;
use clicktally_proto::identity::id_text::id_of;

#[test]
fn the_grid_has_the_steady_ads_alone_by_the_names_that_the_load_gives_them() {
    let id = |ad: &str| id_of(ad).unwrap();
    let counted = Counts::from([((id("ad_900001"), 8), 1_000), ((id("ad_900001"), 7), 999), ((id("ad_7"), 7), 5)]);
    let grid = steady(&counted, 2).unwrap();
    let expected = [("ad_900001".to_owned(), vec![999, 1_000]), ("ad_900002".to_owned(), vec![])];
    assert_eq!(grid, BTreeMap::from(expected));
}

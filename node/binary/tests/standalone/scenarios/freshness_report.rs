use std::time::Duration;

use clicktally_chaos_tests::freshness::report::{Percentiles, percentiles};

#[test]
fn percentiles_are_times_that_were_measured() {
    let times = (1..=200).rev().map(Duration::from_millis).collect();
    assert_eq!(percentiles(times), Percentiles { p50_ms: 100, p99_ms: 198, max_ms: 200 });
    let one = percentiles(vec![Duration::from_millis(7)]);
    assert_eq!((one.p50_ms, one.p99_ms), (7, 7));
}

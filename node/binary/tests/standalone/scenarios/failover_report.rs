use clicktally_chaos_tests::failover::report::{KindReport, Run, Spread};

#[test]
fn the_median_is_the_slower_of_the_two_in_the_middle() {
    let run = |recovered_ms| Run { victim: 1, shards: 5, undisturbed_ms: 1, moved_ms: 2, recovered_ms };
    let report = KindReport::new("kill -9", [9, 3, 7, 5].map(run).to_vec()).unwrap();
    assert_eq!(report.all, Spread { min_ms: 3, median_ms: 7, max_ms: 9 });
    assert_eq!(report.moved.max_ms, 2);
    assert!(KindReport::new("kill -9", Vec::new()).is_err());
}

use clicktally_chaos_report::percentiles::Percentiles;
use clicktally_chaos_report::record::RecoveryGoal;

#[test]
fn percentiles_are_times_that_were_measured() {
    let times: Vec<u64> = (1..=200).rev().collect();
    assert_eq!(Percentiles::of(&times), Some(Percentiles { median_ms: 100, p99_ms: 198 }));
    assert_eq!(Percentiles::of(&[7, 5]), Some(Percentiles { median_ms: 5, p99_ms: 7 }));
    assert_eq!(Percentiles::of(&[]), None);
}

#[test]
fn both_goals_must_be_met() {
    let goal = |median_goal_ms, p99_goal_ms| RecoveryGoal {
        name: String::new(),
        median_goal_ms,
        p99_goal_ms,
        measured_ms: Vec::new(),
    };
    let times = Percentiles { median_ms: 2_000, p99_ms: 5_000 };
    assert!(times.meet(&goal(Some(2_000), 5_000)) && times.meet(&goal(None, 5_000)));
    assert!(!times.meet(&goal(Some(1_999), 5_000)) && !times.meet(&goal(Some(2_000), 4_999)));
}

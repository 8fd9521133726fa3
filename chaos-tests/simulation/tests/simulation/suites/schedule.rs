use clicktally_chaos::schedule::{PlannedFault, lane, plan, stops_all_counting};
use clicktally_chaos::suite::Suite;
use clicktally_chaos_report::FaultKind;
use proptest::prelude::*;

fn overlap(one: &PlannedFault, other: &PlannedFault) -> bool {
    one.begin_ms < other.end_ms && other.begin_ms < one.end_ms
}

proptest! {
    #[test]
    fn every_seed_gives_a_whole_schedule_that_leaves_a_majority(seed in any::<u64>(), number in 0..Suite::ALL.len(), more_s in 0_u64..600) {
        let suite = &Suite::ALL[number];
        let length_ms = (suite.length_s + more_s) * 1_000;
        let planned = plan(suite, seed, length_ms);
        prop_assert_eq!(&planned, &plan(suite, seed, length_ms));
        for kind in suite.faults {
            prop_assert!(planned.iter().any(|fault| fault.kind == *kind), "{} lacks {}", suite.name, kind.name());
        }
        let upgrades = planned.iter().filter(|fault| fault.kind == FaultKind::Upgrade).count();
        prop_assert!(!suite.needs_former_build || upgrades >= 5, "{upgrades} steps are too few for a rollback and three nodes");
        for (number, fault) in planned.iter().enumerate() {
            let is_in_time = fault.end_ms < length_ms || number < suite.faults.len();
            prop_assert!(fault.begin_ms < fault.end_ms && is_in_time, "{fault:?} is not undone in time");
            for later in planned[number + 1..].iter().filter(|later| overlap(fault, later)) {
                prop_assert!(fault.begin_ms <= later.begin_ms);
                prop_assert!(lane(fault.kind) != lane(later.kind), "{fault:?} and {later:?}");
                prop_assert!(!stops_all_counting(fault.kind) && !stops_all_counting(later.kind), "{fault:?} and {later:?}");
            }
        }
    }
}

#[test]
fn faults_overlap_and_another_seed_gives_another_schedule() {
    let suite = Suite::of_name("smoke").unwrap();
    let planned = plan(suite, 1, suite.length_s * 1_000);
    assert!(planned.windows(2).any(|pair| overlap(&pair[0], &pair[1])));
    assert_ne!(planned, plan(suite, 2, suite.length_s * 1_000));
}

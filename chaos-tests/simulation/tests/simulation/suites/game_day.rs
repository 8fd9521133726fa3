use clicktally_chaos::game_day::each_once;
use clicktally_chaos::suite::Suite;
use clicktally_chaos_report::FaultKind;

#[test]
fn an_operator_meets_each_fault_of_a_suite_once() {
    for suite in Suite::ALL {
        let met: Vec<FaultKind> = each_once(suite, 7).iter().map(|fault| fault.kind).collect();
        assert!(met.len() == suite.faults.len() && suite.faults.iter().all(|kind| met.contains(kind)), "{met:?}");
    }
}

use clicktally_chaos_report::record::FaultOutcome;

#[test]
fn a_recovery_that_began_before_the_healing_ends_so_much_earlier() {
    let after_healing = |measured_from_ms| {
        FaultOutcome::Recovered { began_ms: 10, healed_ms: 20, recovered_after_ms: 7, measured_from_ms }
            .after_healing_ms()
    };
    assert_eq!([None, Some(15), Some(10)].map(after_healing), [7, 2, 0]);
}

use clicktally_chaos::checks::ct4_revisions_rise::RevisionsRise;
use clicktally_chaos::database::AdMinute;

fn row(revision: i64, clicks: i64, state: &str) -> AdMinute {
    AdMinute { clicks, revision, state: state.to_owned(), ..AdMinute::default() }
}

#[test]
fn going_back_and_changing_what_is_final_are_seen() {
    let violations = |readings: &[AdMinute]| {
        let mut rise = RevisionsRise::default();
        readings.iter().for_each(|seen| rise.observe(vec![seen.clone()]));
        rise.finish().len()
    };
    let mut readings = vec![row(5, 1, "fired"), row(6, 2, "corrected"), row(6, 2, "corrected"), row(7, 2, "final")];
    assert_eq!(violations(&readings), 0);
    readings.extend([row(8, 3, "final"), row(7, 3, "final")]);
    assert_eq!(violations(&readings), 2);
}

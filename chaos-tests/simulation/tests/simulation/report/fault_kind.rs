use std::path::Path;

use clicktally_chaos_report::FaultKind;

#[test]
fn every_kind_has_a_runbook_and_a_name_of_its_own() {
    let runbooks = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/runbooks");
    for kind in FaultKind::ALL {
        assert!(runbooks.join(kind.runbook()).exists(), "{}: no {}", kind.name(), kind.runbook());
    }
    let mut names: Vec<&str> = FaultKind::ALL.iter().map(|kind| kind.name()).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), FaultKind::ALL.len());
}

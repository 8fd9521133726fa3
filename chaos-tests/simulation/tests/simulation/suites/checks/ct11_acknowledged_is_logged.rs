use std::collections::BTreeSet;

use clicktally_chaos::checks::ct11_acknowledged_is_logged::check;

#[test]
fn a_click_that_never_arrived_is_named() {
    let ids = |ids: &[&str]| ids.iter().map(|id| (*id).to_owned()).collect::<BTreeSet<_>>();
    assert!(check(&ids(&["a"]), &ids(&["a", "b"])).is_empty());
    let found = check(&ids(&["a", "c"]), &ids(&["a"]));
    assert!(found.len() == 1 && found[0].detail.contains("\"c\""), "{found:?}");
}

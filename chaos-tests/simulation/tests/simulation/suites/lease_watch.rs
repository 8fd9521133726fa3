use std::time::Duration;

use clicktally_chaos::lease_watch::{Held, most_held};

#[test]
fn leases_add_up_only_while_they_overlap() {
    let held = |micros, from, to| Held { micros, during: Duration::from_secs(from)..Duration::from_secs(to) };
    assert_eq!(most_held(&[held(3, 0, 5), held(4, 5, 9), held(9, 7, 6)]), 4);
    assert_eq!(most_held(&[held(3, 0, 6), held(4, 5, 9), held(1, 8, 9)]), 7);
}

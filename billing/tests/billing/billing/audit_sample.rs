//! An auditor's sample of what was billed.

use clicktally_billing::proofs::{draw, sample_size};

#[test]
fn the_size_is_that_of_the_tables_of_auditors() {
    assert_eq!([(0.95, 0.005), (0.95, 0.05), (0.9, 0.1)].map(|(c, t)| sample_size(c, t)), [600, 60, 24]);
}

#[test]
fn clicks_are_drawn_once_each_and_from_all_parts() {
    // Python: int.from_bytes(hashlib.sha256(b"a/0").digest()[:8], "big") % 1000
    assert!(draw("a", 1, 1_000).contains(&936));
    assert_eq!(draw("a", 50, 20), (0..20).collect());
    assert!(draw("a", 5, 0).is_empty());
    let drawn = draw("b", 1_000, 1_000_000);
    assert_eq!((drawn.len(), &drawn), (1_000, &draw("b", 1_000, 1_000_000)));
    for tenth in 0..10 {
        let found = drawn.range(tenth * 100_000..(tenth + 1) * 100_000).count();
        assert!((50..150).contains(&found), "{found} in part {tenth}");
    }
}

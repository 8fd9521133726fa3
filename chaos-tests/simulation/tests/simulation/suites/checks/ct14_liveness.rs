use clicktally_chaos::checks::ct14_liveness::{Unfinished, check};

#[test]
fn whatever_is_unfinished_is_named() {
    assert!(check(&[], 5).is_empty());
    let found = check(&[Unfinished::NoLeader, Unfinished::NoOwner { shard: 3 }], 30_000);
    assert!(found.len() == 2 && found[1].detail.contains("shard: 3"), "{found:?}");
}

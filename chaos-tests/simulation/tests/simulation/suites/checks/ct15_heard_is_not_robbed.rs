use clicktally_chaos::checks::ct15_heard_is_not_robbed::{Robbery, check};

#[test]
fn only_the_silent_lose_their_shards() {
    let robbery = Robbery { shard: 1, owner: 2, leader: 3, heard_ago_ms: Some(999) };
    assert!(check(&robbery, 1_000).is_some());
    assert_eq!(check(&Robbery { heard_ago_ms: Some(1_000), ..robbery }, 1_000), None);
    assert_eq!(check(&Robbery { heard_ago_ms: None, ..robbery }, 1_000), None);
}

use clicktally_chaos::checks::ct3_replicas_equal::{ReplicaDigest, check, check_restored};

#[test]
fn each_different_node_is_named() {
    let found = check_restored(&[2, 3]);
    assert_eq!(found.len(), 2);
    assert!(found[1].detail.contains("node 3"));
}

#[test]
fn only_replicas_at_the_same_index_are_compared() {
    let at = |node, index, digest| ReplicaDigest { node, index, digest };
    assert!(check(&[at(1, 7, 5), at(2, 7, 5), at(3, 6, 4)]).is_empty());
    assert_eq!(check(&[at(1, 7, 5), at(3, 6, 4), at(2, 7, 6)]).len(), 1);
}

//! The root of a tree whose leaves come one after the other.

use clicktally_proof::merkle::{leaf_hash, root};
use clicktally_proof::root_builder::RootBuilder;

#[test]
fn the_root_is_that_of_the_whole_tree_at_every_size() {
    let mut builder = RootBuilder::default();
    let mut leaves = Vec::new();
    for number in 0_u64..300 {
        assert_eq!((builder.root(), builder.leaves()), (root(&leaves), number));
        leaves.push(leaf_hash(&number.to_be_bytes()));
        builder.add(leaves[leaves.len() - 1]);
    }
}

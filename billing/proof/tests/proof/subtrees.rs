//! A run of leaves of a Merkle tree as the roots of its whole subtrees.

use clicktally_proof::leaf_hash;
use clicktally_proof::merkle::root;
use clicktally_proof::subtrees::Subtrees;

#[test]
fn runs_of_any_lengths_join_to_the_root_of_all_leaves() {
    let leaves = Vec::from_iter((0..70_u8).map(|leaf| leaf_hash(&[leaf])));
    for (count, length) in (0..=leaves.len()).flat_map(|count| [1, 3, 8, 13, 100].map(|length| (count, length))) {
        let mut all = Subtrees::default();
        for leaves in leaves[..count].chunks(length) {
            let mut run = Subtrees::starting_at(all.end);
            leaves.iter().for_each(|leaf| run.push(1, *leaf));
            all.append(run);
        }
        assert_eq!(all.root(), root(&leaves[..count]), "{count} leaves in runs of {length}");
    }
}

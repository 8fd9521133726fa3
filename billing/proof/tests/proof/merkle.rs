//! The tree of RFC 6962, section 2.1, and its proofs.

use clicktally_proof::merkle::{Hash, consistency_proof, inclusion_proof, leaf_hash, root};
use clicktally_proof::verify::{verify_consistency, verify_inclusion};
use proptest::prelude::*;

fn leaves(count: usize) -> Vec<Hash> {
    (0..count).map(|number| leaf_hash(&number.to_be_bytes())).collect()
}

proptest! {
    #[test]
    fn each_record_is_proven_and_no_other_one(size in 1_usize..70, at in any::<prop::sample::Index>(), bit in 0_usize..256) {
        let leaves = leaves(size);
        let (index, root) = (at.index(size), root(&leaves));
        let proof = inclusion_proof(&leaves, index).unwrap();
        let verify = |leaf: &Hash, index: usize, proof: &[Hash]| {
            verify_inclusion(leaf, index as u64, size as u64, proof, &root)
        };
        prop_assert_eq!(verify(&leaves[index], index, &proof), Ok(()));
        let mut other = leaves[index];
        other[bit / 8] ^= 1 << (bit % 8);
        prop_assert!(verify(&other, index, &proof).is_err());
        for (place, _) in proof.iter().enumerate() {
            let mut flipped = proof.clone();
            flipped[place][bit / 8] ^= 1 << (bit % 8);
            prop_assert!(verify(&leaves[index], index, &flipped).is_err());
        }
        prop_assert!(size == 1 || verify(&leaves[index], (index + 1) % size, &proof).is_err());
    }

    #[test]
    fn a_longer_tree_begins_with_the_shorter_one(size in 1_usize..70, old in any::<prop::sample::Index>()) {
        let leaves = leaves(size);
        let old_size = 1 + old.index(size);
        let proof = consistency_proof(&leaves, old_size).unwrap();
        let (old_root, new_root) = (root(&leaves[..old_size]), root(&leaves));
        prop_assert_eq!(verify_consistency(old_size as u64, size as u64, &proof, &old_root, &new_root), Ok(()));
        let mut rewritten = leaves.clone();
        rewritten[0] = leaf_hash(b"another record");
        prop_assert!(verify_consistency(old_size as u64, size as u64, &proof, &root(&rewritten[..old_size]), &new_root).is_err());
    }
}

#[test]
fn what_is_not_there_has_no_proof() {
    assert_eq!(
        (inclusion_proof(&leaves(3), 3), consistency_proof(&leaves(3), 4), consistency_proof(&leaves(3), 0)),
        (None, None, None)
    );
}

#[test]
fn a_proof_about_a_thousand_million_records_has_thirty_hashes() {
    // The depth grows by one with each doubling.
    let lengths = [1, 2, 4, 1_024].map(|size| inclusion_proof(&leaves(size), 0).unwrap().len());
    assert_eq!(lengths, [0, 1, 2, 10]);
    // All records are equal, so the root of each whole subtree follows from that of its half.
    let leaf = leaf_hash(b"record");
    let whole: Vec<Hash> = std::iter::successors(Some(leaf), |half| Some(root(&[*half, *half]))).take(30).collect();
    let size = 1_000_000_000_u64;
    // A tree is made of one whole subtree for each bit of its size, with the smallest at the right.
    let parts = (0..29).filter(|bit| size >> bit & 1 == 1).map(|bit| whole[bit]);
    let right = parts.reduce(|right, left| root(&[left, right])).unwrap();
    let proof = [&whole[..29], &[right]].concat();
    assert_eq!(verify_inclusion(&leaf, 0, size, &proof, &root(&[whole[29], right])), Ok(()));
    assert_eq!(size_of_val(proof.as_slice()), 960);
}

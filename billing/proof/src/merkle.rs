//! The tree of RFC 6962, section 2.1, and its proofs. Leaves are hashed apart from nodes, so no node passes for a leaf.

use ring::digest::{Context, SHA256};

pub type Hash = [u8; 32];

/// `ring` takes about half the time of `sha2` on processors that have no instructions for SHA-256.
fn sha256(parts: &[&[u8]]) -> Hash {
    let mut hasher = Context::new(&SHA256);
    parts.iter().for_each(|part| hasher.update(part));
    let digest = hasher.finish();
    std::array::from_fn(|byte| digest.as_ref()[byte])
}

/// The hash of a record.
pub fn leaf_hash(record: &[u8]) -> Hash {
    sha256(&[&[0], record])
}

pub(crate) fn node_hash(left: &Hash, right: &Hash) -> Hash {
    sha256(&[&[1], left, right])
}

/// The largest power of two below the number of leaves: so many are in the left half. There are at least two leaves.
fn left_half(leaves: usize) -> usize {
    assert!(leaves > 1, "a single leaf has no halves");
    leaves.next_power_of_two() / 2
}

/// Takes the hashes of all leaves.
pub fn root(leaves: &[Hash]) -> Hash {
    match leaves {
        [] => sha256(&[]),
        [leaf] => *leaf,
        _ => {
            let (left, right) = leaves.split_at(left_half(leaves.len()));
            node_hash(&root(left), &root(right))
        }
    }
}

/// The hashes that lead from a leaf to the root, the lowest first. `None`: there is no such leaf.
pub fn inclusion_proof(leaves: &[Hash], index: usize) -> Option<Vec<Hash>> {
    if index >= leaves.len() {
        return None;
    }
    let (mut below, mut index, mut proof) = (leaves, index, Vec::new());
    while below.len() > 1 {
        let (left, right) = below.split_at(left_half(below.len()));
        if index < left.len() {
            proof.push(root(right));
            below = left;
        } else {
            proof.push(root(left));
            index -= left.len();
            below = right;
        }
    }
    assert!(proof.len() <= leaves.len().next_power_of_two().ilog2() as usize, "a proof has at most one hash a level");
    proof.reverse();
    Some(proof)
}

/// Shows that the tree of the first `old_size` leaves is the beginning of this one. `None`: it never was.
pub fn consistency_proof(leaves: &[Hash], old_size: usize) -> Option<Vec<Hash>> {
    consistency_proof_below(leaves, old_size, true)
}

/// The part of such a proof that comes from a subtree. `is_known`: the old tree lies in this subtree alone.
pub(crate) fn consistency_proof_below(leaves: &[Hash], old_size: usize, is_known: bool) -> Option<Vec<Hash>> {
    if old_size == 0 || old_size > leaves.len() {
        return None;
    }
    // The old root is known to the reader for as long as the old tree is a whole left part of the new one.
    let (mut below, mut old_size, mut is_known, mut proof) = (leaves, old_size, is_known, Vec::new());
    while old_size < below.len() {
        let (left, right) = below.split_at(left_half(below.len()));
        if old_size <= left.len() {
            proof.push(root(right));
            below = left;
        } else {
            proof.push(root(left));
            old_size -= left.len();
            is_known = false;
            below = right;
        }
    }
    if !is_known {
        proof.push(root(below));
    }
    proof.reverse();
    Some(proof)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::verify::{verify_consistency, verify_inclusion};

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
        let whole: Vec<Hash> = std::iter::successors(Some(leaf), |half| Some(node_hash(half, half))).take(30).collect();
        let size = 1_000_000_000_u64;
        // A tree is made of one whole subtree for each bit of its size, with the smallest at the right.
        let parts = (0..29).filter(|bit| size >> bit & 1 == 1).map(|bit| whole[bit]);
        let right = parts.reduce(|right, left| node_hash(&left, &right)).unwrap();
        let proof = [&whole[..29], &[right]].concat();
        assert_eq!(verify_inclusion(&leaf, 0, size, &proof, &node_hash(&whole[29], &right)), Ok(()));
        assert_eq!(size_of_val(proof.as_slice()), 960);
    }
}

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

/// The number of leaves in the left subtree: the largest power of two below `leaves`, which must be at least 2.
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

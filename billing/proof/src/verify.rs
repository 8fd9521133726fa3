//! Checks proofs without the tree.
//!
//! A part of a tree may be checked as well: leaves `start..end`, if they are a whole subtree. The two checks of whole
//! trees are those of a part that begins with leaf 0. The steps are those of `draft-ietf-plants-merkle-tree-certs`,
//! section 4, which extends RFC 9162.

use std::ops::Range;

use thiserror::Error;

use crate::merkle::{Hash, node_hash, root};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum ProofError {
    #[error("the tree has no such leaf, or no such part")]
    OutOfRange,
    #[error("the proof has too many or too few hashes")]
    Length,
    #[error("the proof leads to a different root")]
    Root,
}

/// Verifies that the tree with this root and `size` leaves has the leaf at `index`, counted from 0.
///
/// # Errors
/// What the proof does not show. The root and the size must come from a signed checkpoint.
pub fn verify_inclusion(leaf: &Hash, index: u64, size: u64, proof: &[Hash], root: &Hash) -> Result<(), ProofError> {
    verify_inclusion_in_part(leaf, index, 0..size, proof, root)
}

/// Whether a tree that had this root at `old_size` only got more leaves until it had the new one.
///
/// # Errors
/// What the proof does not show. The empty tree is the beginning of every tree, so a proof about it is refused.
pub fn verify_consistency(
    old_size: u64,
    new_size: u64,
    proof: &[Hash],
    old_root: &Hash,
    new_root: &Hash,
) -> Result<(), ProofError> {
    if old_size == 0 {
        return Err(ProofError::OutOfRange);
    }
    verify_part(0..old_size, new_size, proof, old_root, new_root)
}

/// Whether these leaves can be a whole subtree of a larger tree.
fn is_subtree(part: &Range<u64>) -> bool {
    let Some(leaves) = part.end.checked_sub(part.start) else { return false };
    leaves <= 1 || leaves.checked_next_power_of_two().is_some_and(|width| part.start.is_multiple_of(width))
}

/// As [`verify_inclusion`], in the subtree of these leaves.
///
/// # Errors
/// What the proof does not show.
pub fn verify_inclusion_in_part(
    leaf: &Hash,
    index: u64,
    part: Range<u64>,
    proof: &[Hash],
    part_root: &Hash,
) -> Result<(), ProofError> {
    if !part.contains(&index) || !is_subtree(&part) {
        return Err(ProofError::OutOfRange);
    }
    let (mut node, mut last) = (index - part.start, part.end - part.start - 1);
    let mut found = *leaf;
    for hash in proof {
        if last == 0 {
            return Err(ProofError::Length);
        }
        if node % 2 == 1 || node == last {
            found = node_hash(hash, &found);
            // A last node without a sibling is the same node one level up.
            while node % 2 == 0 && node != 0 {
                (node, last) = (node / 2, last / 2);
            }
        } else {
            found = node_hash(&found, hash);
        }
        (node, last) = (node / 2, last / 2);
    }
    ended(last, &[(&found, part_root)])
}

/// Verifies that the subtree of these leaves, with this root, is a part of the tree of `size` leaves.
///
/// # Errors
/// What the proof does not show.
pub fn verify_part(
    part: Range<u64>,
    size: u64,
    proof: &[Hash],
    part_root: &Hash,
    tree_root: &Hash,
) -> Result<(), ProofError> {
    if part.end > size || !is_subtree(&part) {
        return Err(ProofError::OutOfRange);
    }
    if part.is_empty() {
        return if proof.is_empty() { ended(0, &[(&root(&[]), part_root)]) } else { Err(ProofError::Length) };
    }
    let (mut first, mut last, mut last_of_tree) = (part.start, part.end - 1, size - 1);
    // Up to where the part is a single node.
    while first != last && (last % 2 == 1 || last == last_of_tree) {
        (first, last, last_of_tree) = (first / 2, last / 2, last_of_tree / 2);
    }
    let (mut of_part, mut of_tree, mut hashes) = (*part_root, *part_root, proof.iter());
    if first != last {
        let Some(start) = hashes.next() else { return Err(ProofError::Length) };
        (of_part, of_tree) = (*start, *start);
    }
    for hash in hashes {
        if last_of_tree == 0 {
            return Err(ProofError::Length);
        }
        if last % 2 == 1 || last == last_of_tree {
            if first < last {
                of_part = node_hash(hash, &of_part);
            }
            of_tree = node_hash(hash, &of_tree);
            while last % 2 == 0 && last != 0 {
                (first, last, last_of_tree) = (first / 2, last / 2, last_of_tree / 2);
            }
        } else {
            of_tree = node_hash(&of_tree, hash);
        }
        (first, last, last_of_tree) = (first / 2, last / 2, last_of_tree / 2);
    }
    ended(last_of_tree, &[(&of_part, part_root), (&of_tree, tree_root)])
}

/// At the top there is one node, and it has the right hash.
fn ended(last: u64, found: &[(&Hash, &Hash)]) -> Result<(), ProofError> {
    if last != 0 {
        return Err(ProofError::Length);
    }
    if found.iter().all(|(found, expected)| found == expected) { Ok(()) } else { Err(ProofError::Root) }
}

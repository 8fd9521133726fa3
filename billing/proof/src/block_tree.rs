//! A tree of which a part is enough to add records and to prove them: the roots of whole blocks, and the last leaves.
//!
//! Blocks have a power of two as size, so a whole one is a subtree, and the tree over the roots of blocks has the root
//! of the tree over all leaves.

use std::cmp::Ordering;

use crate::merkle::{Hash, consistency_proof, consistency_proof_below, inclusion_proof, root};

/// Leaves of a block.
pub const BLOCK: usize = 1_024;
const _: () = assert!(BLOCK.is_power_of_two(), "a whole block is a subtree");

#[derive(Debug, Clone, Default)]
pub struct BlockTree {
    /// The root of each complete block.
    roots: Vec<Hash>,
    /// The leaves of the last, incomplete block.
    last: Vec<Hash>,
}

impl BlockTree {
    /// `None` if there are too many last leaves.
    pub fn new(roots: Vec<Hash>, last: Vec<Hash>) -> Option<BlockTree> {
        (last.len() < BLOCK).then_some(BlockTree { roots, last })
    }

    pub fn size(&self) -> u64 {
        (self.roots.len() * BLOCK + self.last.len()) as u64
    }

    /// Returns the root of the block that this leaf completes.
    pub fn add(&mut self, leaf: Hash) -> Option<Hash> {
        self.last.push(leaf);
        if self.last.len() < BLOCK {
            return None;
        }
        let whole = root(&self.last);
        self.roots.push(whole);
        self.last.clear();
        Some(whole)
    }

    /// The roots of all blocks, including the last one if it has leaves.
    fn all_roots(&self) -> Vec<Hash> {
        let last = (!self.last.is_empty()).then(|| root(&self.last));
        self.roots.iter().copied().chain(last).collect()
    }

    pub fn root(&self) -> Hash {
        root(&self.all_roots())
    }

    /// `block`: the leaves of the block that has the leaf. `None`: there is no such leaf.
    pub fn inclusion_proof(&self, block: &[Hash], index: u64) -> Option<Vec<Hash>> {
        let index = usize::try_from(index).ok()?;
        let mut proof = inclusion_proof(block, index % BLOCK)?;
        proof.extend(inclusion_proof(&self.all_roots(), index / BLOCK)?);
        Some(proof)
    }

    /// Shows that the tree of the first `old_size` leaves is the beginning of this one. `block`: the leaves of the
    /// block in which it ends. `None`: it never was.
    pub fn consistency_proof(&self, block: &[Hash], old_size: u64) -> Option<Vec<Hash>> {
        match old_size.cmp(&self.size()) {
            Ordering::Greater => return None,
            Ordering::Equal => return (old_size > 0).then(Vec::new),
            Ordering::Less => {}
        }
        let old_size = usize::try_from(old_size).ok()?;
        let (whole, rest) = (old_size / BLOCK, old_size % BLOCK);
        if rest == 0 {
            return consistency_proof(&self.all_roots(), whole);
        }
        let mut proof = consistency_proof_below(block, rest, whole == 0)?;
        proof.extend(inclusion_proof(&self.all_roots(), whole)?);
        Some(proof)
    }
}

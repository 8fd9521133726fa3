//! The root of a tree whose leaves come one after the other. It keeps one hash for each whole subtree, at most 64.

use crate::merkle::{Hash, node_hash, root};

#[derive(Debug, Clone, Default)]
pub struct RootBuilder {
    leaves: u64,
    /// The roots of whole subtrees, the largest first. Their sizes are the bits of `leaves`.
    subtrees: Vec<Hash>,
}

impl RootBuilder {
    pub fn add(&mut self, leaf: Hash) {
        let mut joined = leaf;
        for _ in 0..self.leaves.trailing_ones() {
            let left = self.subtrees.pop().expect("there is a subtree for each bit");
            joined = node_hash(&left, &joined);
        }
        self.subtrees.push(joined);
        self.leaves += 1;
        assert_eq!(self.subtrees.len(), self.leaves.count_ones() as usize, "each bit is a whole subtree");
    }

    pub fn leaves(&self) -> u64 {
        self.leaves
    }

    pub fn root(&self) -> Hash {
        let joined = self.subtrees.iter().rev().copied().reduce(|right, left| node_hash(&left, &right));
        joined.unwrap_or_else(|| root(&[]))
    }
}

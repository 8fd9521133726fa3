//! A run of leaves of a Merkle tree as the roots of its whole subtrees. Tasks hash their runs side by side. Pure.

use serde::{Deserialize, Serialize};

use crate::merkle::{Hash, root};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Subtrees {
    /// The number of the next leaf.
    pub end: u64,
    /// The leaves of each, and its root. A subtree begins at a multiple of its size.
    nodes: Vec<(u64, Hash)>,
}

impl Subtrees {
    pub fn starting_at(leaf: u64) -> Subtrees {
        Subtrees { end: leaf, nodes: Vec::new() }
    }

    /// `leaves` is 1 for a leaf.
    pub fn push(&mut self, mut leaves: u64, mut hash: Hash) {
        self.end += leaves;
        while let Some((_, left)) =
            self.nodes.pop_if(|(left, _)| *left == leaves && self.end.is_multiple_of(2 * leaves))
        {
            (leaves, hash) = (2 * leaves, root(&[left, hash]));
        }
        self.nodes.push((leaves, hash));
    }

    /// The other run begins where this one ends.
    pub fn append(&mut self, next: Subtrees) {
        next.nodes.into_iter().for_each(|(leaves, hash)| self.push(leaves, hash));
    }

    /// The Merkle root of the leaves, which must begin at the tree's first leaf.
    pub fn root(&self) -> Hash {
        let joined = self.nodes.iter().rev().map(|(_, hash)| *hash).reduce(|right, left| root(&[left, right]));
        joined.unwrap_or_else(|| root(&[]))
    }
}

//! A tree of which a part is enough to add records and to prove them.

use clicktally_proof::block_tree::{BLOCK, BlockTree};
use clicktally_proof::merkle::{Hash, consistency_proof, leaf_hash, root};
use clicktally_proof::verify::verify_inclusion;

#[test]
fn a_tree_of_blocks_is_the_tree_of_its_leaves() {
    let leaves: Vec<Hash> = (0..5 * BLOCK).map(|number| leaf_hash(&number.to_be_bytes())).collect();
    let mut tree = BlockTree::default();
    for (number, leaf) in leaves.iter().enumerate() {
        let size = number + 1;
        assert_eq!(tree.add(*leaf).is_some(), size % BLOCK == 0);
        // Around whole blocks, and somewhere between.
        if !matches!(size % BLOCK, 0 | 1 | 500 | 1_023) {
            continue;
        }
        assert_eq!((tree.size(), tree.root()), (size as u64, root(&leaves[..size])));
        for index in [0, size / 2, size - 1] {
            let block = &leaves[index / BLOCK * BLOCK..size.min((index / BLOCK + 1) * BLOCK)];
            let proof = tree.inclusion_proof(block, index as u64).unwrap();
            let shown = verify_inclusion(&leaves[index], index as u64, size as u64, &proof, &tree.root());
            assert_eq!(shown, Ok(()), "leaf {index} of {size}");
        }
        assert_eq!(tree.inclusion_proof(&[], size as u64), None);
        for old_size in [1, 700, BLOCK, BLOCK + 1, 3 * BLOCK - 1, size / 2, size - 1, size] {
            let first = old_size / BLOCK * BLOCK;
            let block = leaves[..size].get(first..size.min(first + BLOCK)).unwrap_or_default();
            let proof = tree.consistency_proof(block, old_size as u64);
            assert_eq!(proof, consistency_proof(&leaves[..size], old_size), "{old_size} of {size}");
        }
    }
    assert!(BlockTree::new(Vec::new(), vec![[0; 32]; BLOCK]).is_none());
}

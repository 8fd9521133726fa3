//! The archive remembers each root that a key has signed: an empty file is named after its size and its hash.
//! PostgreSQL may fail over to a copy that lacks the newest leaves. Other leaves in their place would give two signed
//! roots that contradict each other.

use std::collections::BTreeSet;

use clicktally_archive::ArchiveStore;
use clicktally_proof::{BlockTree, SigningKey};
use sha2::{Digest, Sha256};

use crate::error::BillingError;

pub(super) struct RootMarks<'a> {
    store: &'a ArchiveStore,
    folder: String,
    /// The size and root hash of each signed tree.
    signed: BTreeSet<(u64, String)>,
}

impl<'a> RootMarks<'a> {
    /// Reads the key's marks. Call it while the tree is locked, because another prover may add to both the marks and
    /// the tree.
    pub(super) async fn read(store: &'a ArchiveStore, key: &SigningKey) -> Result<RootMarks<'a>, BillingError> {
        let folder = format!("signed-roots/{}", hex::encode(&Sha256::digest(key.public().to_string())[..8]));
        let mark = |name: &String| {
            let (size, root) = name.rsplit('/').next()?.split_once('-')?;
            Some((size.parse().ok()?, root.to_owned()))
        };
        let signed = store.files(&folder).await?.iter().filter_map(mark).collect();
        Ok(RootMarks { store, folder, signed })
    }

    /// Fails if signing this tree would fork the log. `stored` is the number of leaves that PostgreSQL had. If it has
    /// lost some, only the same leaves may be added again.
    pub(super) fn require_no_fork(&self, stored: u64, tree: &BlockTree) -> Result<(), BillingError> {
        let signed = self.signed.last().map_or(0, |(size, _)| *size);
        if stored >= signed || stored == tree.size() || self.signed.contains(&mark_of(tree)) {
            return Ok(());
        }
        Err(BillingError::ProofsLost { stored, signed })
    }

    /// Marks the tree's root as signed. Call it only after the commit, because a root that was never published may be
    /// discarded.
    pub(super) async fn add(&self, tree: &BlockTree) -> Result<(), BillingError> {
        let (size, root) = mark_of(tree);
        Ok(self.store.mark_with_copy(&format!("{}/{size}-{root}", self.folder)).await?)
    }
}

fn mark_of(tree: &BlockTree) -> (u64, String) {
    (tree.size(), hex::encode(tree.root()))
}

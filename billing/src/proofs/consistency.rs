//! Consistency proofs: whether the signed tree still extends a checkpoint that was signed earlier.

use clicktally_database::billing::ProofTree;
use clicktally_database::{Database, DatabaseError};
use clicktally_proof::{BLOCK, Checkpoint, ConsistencyBundle, ProofBundle};

use super::stored_tree::{read_block, read_tree};
use crate::error::BillingError;

/// The newest checkpoint that a file has: a proof that was written earlier, or the checkpoint itself.
pub fn checkpoint_in(file: &str) -> String {
    let of_line = ProofBundle::read(file).map(|bundle| bundle.checkpoint);
    of_line.or_else(|_| ConsistencyBundle::read(file).map(|bundle| bundle.later)).unwrap_or_else(|_| file.to_owned())
}

/// Leads from an earlier checkpoint to the newest one. `earlier` is its signed text, and `opened` what it says. The
/// caller verifies the result, which fails if the books were changed meanwhile.
///
/// # Errors
/// `Database`, also if there are fewer records than were signed.
#[clicktally_proto::boxed]
pub async fn consistency(
    database: &Database,
    earlier: String,
    opened: &Checkpoint,
) -> Result<ConsistencyBundle, BillingError> {
    let mut stored = ProofTree::read(database).await?;
    let fewer = || {
        let detail = format!("fewer records than the {} of the earlier checkpoint", opened.size);
        DatabaseError::Damaged { table: "billing.proven_run", detail }
    };
    let later = stored.checkpoint().await?.ok_or_else(fewer)?;
    let tree = read_tree(&mut stored).await?;
    let block = read_block(&mut stored, opened.size / BLOCK as u64).await?;
    let proof = tree.consistency_proof(&block, opened.size).ok_or_else(fewer)?;
    Ok(ConsistencyBundle::new(earlier, later, &proof))
}

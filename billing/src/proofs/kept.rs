//! Keeps the proof of an invoice line, so that its next download does not read the archive.
//!
//! A proof stays true: an issued line never changes, and an erasure removes nothing that a proof has. It is outdated
//! only when another key signs the roots, because its reader then checks it with that key.

use clicktally_database::Database;
use clicktally_database::billing::ProofTree;
use clicktally_database::billing::kept_proofs::{ProofKey, read_proof, write_proof};
use clicktally_proof::ProofBundle;

use super::audit::InvoiceLine;
use crate::error::BillingError;

/// A signature begins with the four bytes of its key's id, which fill five digits of Base64 (C2SP `signed-note`).
const KEY_ID_DIGITS: usize = 5;

/// The file that verifiers read, if it is kept and has the signer of the newest root.
///
/// # Errors
/// `Database`.
#[clicktally_proto::boxed]
pub async fn kept_proof(database: &Database, wanted: &InvoiceLine) -> Result<Option<String>, BillingError> {
    let newest = ProofTree::read(database).await?.checkpoint().await?;
    let Some(newest) = newest else { return Ok(None) };
    Ok(read_proof(database, key_of(wanted, &newest)).await?)
}

/// Returns the file that verifiers read, also if it cannot be kept.
#[clicktally_proto::boxed]
pub async fn keep_proof(database: &Database, line: &InvoiceLine, proof: ProofBundle) -> String {
    let written = proof.written();
    if let Err(error) = write_proof(database, key_of(line, &proof.checkpoint), &written).await {
        tracing::warn!(%line, %error, "a proof is not kept, so its next download reads the archive again");
    }
    written
}

fn key_of<'a>(line: &'a InvoiceLine, checkpoint: &'a str) -> ProofKey<'a> {
    // The last line of a checkpoint is "— NAME SIGNATURE".
    let signed = checkpoint.lines().last().unwrap_or_default();
    let signer = signed.rfind(' ').and_then(|space| signed.get(..=space + KEY_ID_DIGITS)).unwrap_or(signed);
    ProofKey { number: &line.number, line: line.line as u64, signer }
}

//! The proofs of invoice lines.

/// Why there is no proof.
#[derive(Debug)]
pub enum Unproven {
    /// The seller has not signed this day, which is written as `2026-11-03`.
    NotSigned(String),
    /// The line bills no click of the books, as one whose clicks were given away.
    NothingBilled,
    /// The cause, for operators.
    Unavailable(Box<dyn std::error::Error + Send + Sync>),
}

#[async_trait::async_trait]
pub trait LineProofs: Send + Sync {
    /// The key that verifiers take. `None` if this node does not have the signing key.
    async fn public_key(&self) -> Option<String>;

    /// The file that verifiers read. `line` counts from 1. The first call may take seconds. A proof that
    /// is being made is finished and kept, also if the call is cancelled.
    ///
    /// # Errors
    /// The line has no proof; or the archive or PostgreSQL cannot be read.
    async fn proof(&self, number: &str, line: usize) -> Result<String, Unproven>;
}

//! Proofs of invoice lines, for advertisers who want to check them.
//!
//! *Reads* final documents, and their clicks from the archive. *Writes* a tree over their lines, and signs its root
//! after each run (`billing.proven_line`, `billing.proven_run`). *Promises*: a line that is in the tree stays there,
//! and its proof names each billed click once. What is hashed, and how, is `clicktally_proof`'s.

mod audit;
mod billed_clicks;
mod click_lines;
mod consistency;
mod kept;
mod key_file;
mod line_roots;
mod prove;
mod root_marks;
mod sample;
mod stored_tree;

pub use audit::{AuditedClick, AuditedDay, AuditedLine, InvoiceLine, audit};
pub use click_lines::ClickLine;
pub(crate) use click_lines::click_lines;
pub use consistency::{checkpoint_in, consistency};
pub use kept::{keep_proof, kept_proof};
pub use key_file::{make_key, read_key};
pub(crate) use line_roots::STAGES;
pub(crate) use prove::prove_in;
pub use prove::{ProofRun, ProvenRun, UnprovenRun, expired_runs, prove};
pub use sample::{Sample, SampledClick, draw, sample, sample_size};

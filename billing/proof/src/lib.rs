//! Proofs that a stranger can check: which clicks an invoice line is made of, and that nothing was changed afterwards.
//!
//! A *Merkle tree* (RFC 6962) gives many records one root hash. An inclusion proof shows that a record is among them,
//! and a consistency proof that a later tree only added records. A *checkpoint* (C2SP tlog-checkpoint) is a signed root
//! with its size. Without the signature a proof shows nothing, because anybody can make a tree.
//!
//! This crate does no I/O and reads no clock.

pub mod block_tree;
pub mod merkle;
pub mod root_builder;
pub mod subtrees;
pub mod verify;

pub mod checkpoint;
pub mod note;

pub mod bundle;
pub mod consistency;
pub mod records;

pub use block_tree::{BLOCK, BlockTree};
pub use bundle::{BundleError, DayProof, ProofBundle, ProvenLine};
pub use checkpoint::Checkpoint;
pub use consistency::ConsistencyBundle;
pub use merkle::{Hash, leaf_hash, root};
pub use note::{NoteError, PublicKey, SigningKey};
pub use records::{ClickRecord, DayRecord};
pub use root_builder::RootBuilder;
pub use subtrees::Subtrees;
pub use verify::{ProofError, verify_consistency, verify_inclusion};

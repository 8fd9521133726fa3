//! Proofs of invoices, and the Merkle trees below them.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

mod block_tree;
mod checkpoint;
mod invoice_proofs;
mod merkle;
mod merkle_vectors;
mod note;
mod records;
mod root_builder;
mod subtrees;

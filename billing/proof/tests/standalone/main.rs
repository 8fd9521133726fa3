//! Proofs of invoices, and the Merkle trees below them.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

mod invoice_proofs;
mod merkle_vectors;

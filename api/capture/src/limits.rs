//! How large a request may be. Nodes enforce it, and senders size their batches by it.

/// The most clicks one request may carry.
pub const ITEMS_MAX: usize = 1_000;

/// The most bytes of a body, as sent and decompressed: a small body must not become a very large one.
pub const BODY_BYTES_MAX: usize = 1024 * 1024;

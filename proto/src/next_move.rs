//! What the caller of a failed operation should do next.
//!
//! An error type has a `next_move()` if its failures call for different moves. Every loop that retries calls it. Types
//! whose failures all call for the same move have none: an undecodable frame ([`crate::codec::CodecError`]) and an
//! impossible amount ([`crate::money::MoneyError`]) are rejected, and a store that does not open halts its node.

/// Sorted by how far the failure reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NextMove {
    /// The condition passes: the same call may succeed later, unchanged.
    Retry,
    /// This input cannot succeed. Report it, quarantine it, and continue with the others. Retrying is useless.
    Reject,
    /// Continuing would harm data or money. Stop this component, report it loudly, and wait for an operator.
    Halt,
}

/// Gives the `next_move()` of an error type to code that handles several types alike.
pub trait Failure: std::fmt::Display {
    fn next_move(&self) -> NextMove;
}

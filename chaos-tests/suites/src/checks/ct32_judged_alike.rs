//! CT-32: the rules of fraud find exactly the clicks that they describe, whatever the number of scorers, their restarts
//! and the memory of a review.

use std::collections::BTreeSet;
use std::fmt::Debug;

use super::{Invariant, Violation};

/// # Errors
/// Names the first row that only one side has.
pub fn check<T: Ord + Debug>(what: &str, found: &BTreeSet<T>, expected: &BTreeSet<T>) -> Result<(), Violation> {
    let Some(row) = found.symmetric_difference(expected).next() else { return Ok(()) };
    let mistake = if found.contains(row) { "wrongly include" } else { "lack" };
    Err(Violation { invariant: Invariant::JudgedAlike, detail: format!("{what} {mistake} {row:?}") })
}

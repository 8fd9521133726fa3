//! CT-33: once all is counted, a campaign has spent what its bill will charge, in all and on its local day, apart from
//! the differences that the billing policy names.

use std::fmt::Debug;

use super::{Invariant, Violation};

/// # Errors
/// Names what differs.
pub fn check<T: PartialEq + Debug>(what: &str, found: T, expected: T) -> Result<(), Violation> {
    if found == expected {
        return Ok(());
    }
    Err(Violation { invariant: Invariant::SpentIsBilled, detail: format!("{what}: {found:?} instead of {expected:?}") })
}

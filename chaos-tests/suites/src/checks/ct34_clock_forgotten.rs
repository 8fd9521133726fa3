//! CT-34: a wrong clock lets nothing expire more than a few days early and reopens no final minute with clicks, and once
//! it is right, clicks are charged again.

use super::{Invariant, Violation};

/// # Errors
/// Has the `detail`, unless the condition holds.
pub fn check(holds: bool, detail: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { invariant: Invariant::ClockForgotten, detail: detail() }) }
}

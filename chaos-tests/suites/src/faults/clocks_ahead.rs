//! A third of a load has event times that the clock of the log has not reached yet.

/// Arguments of `clicktally load`. The windows of these clicks fire later, so the checks have to wait for as long.
pub(super) const LOAD: &[&str] = &["--rate=1000", "--behind-s=0", "--ahead-percent=33", "--ahead-max-s=20"];

//! A fault for which this machine lacks a program or a right.

use std::fmt;

/// Nothing was disturbed. The run skips the fault, and names this reason.
#[derive(Debug)]
pub struct Impossible(pub String);

impl fmt::Display for Impossible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Impossible {}

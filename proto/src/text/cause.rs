//! What an error says to an operator.

use std::error::Error;

/// The end of an error's chain. The errors of HTTP clients themselves name only a URL, or say "transport error".
pub fn root_cause(mut error: &dyn Error) -> String {
    while let Some(deeper) = error.source() {
        error = deeper;
    }
    error.to_string()
}

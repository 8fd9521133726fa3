//! The names of those who send clicks.

/// The source of every caller when no tokens are configured.
pub const ANONYMOUS: &str = "anonymous";

/// Whether a source may be called so.
pub fn is_source_name(text: &str) -> bool {
    (1..=64).contains(&text.len()) && !text.chars().any(char::is_control)
}

//! The names of those who send clicks.

/// The source of every caller when no tokens are configured.
pub const ANONYMOUS: &str = "anonymous";

/// The source under which an invalid record is kept. The first record of an identity is the click, so a robot that
/// comes first with an `event_id` must not get the identity of the person who follows.
pub fn source_of_invalid(source: &str) -> String {
    format!("{source} (invalid)")
}

/// Whether a source may be called so.
pub fn is_source_name(text: &str) -> bool {
    (1..=64).contains(&text.len()) && !text.chars().any(char::is_control)
}

//! The names of those who send clicks.

/// The source of every caller when no tokens are configured.
pub const ANONYMOUS: &str = "anonymous";
/// The source of the invalid clicks of links and trackers. The first record of an identity is the click, so a robot that
/// fetches a link must not get the identity of the person who follows it.
pub const ROBOT_ON_LINK: &str = "signed link (invalid)";

/// Whether a source may be called so.
pub fn is_source_name(text: &str) -> bool {
    (1..=64).contains(&text.len()) && !text.chars().any(char::is_control)
}

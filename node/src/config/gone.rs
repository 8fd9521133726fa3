//! The keys that the previous release had, and this one has not. Each stops the start, with what to do instead.

use figment::Figment;

use super::error::ConfigError;

/// Each key, and what to do instead.
pub const GONE_KEYS: [(&str, &str); 5] = [
    ("profile", "remove it, and CLICKTALLY_PROFILE: its settings are the defaults"),
    ("node.accepted_gaps", "remove it: there is no advice on profiles"),
    ("billing.writes_minutes", "remove it, and read a day's minutes with `clicktally query`"),
    ("nightly.not_before_ms", "remove it: no run starts that was due before the installation or the upgrade"),
    ("reports.final_rows_only", "remove it, or write rows = \"final_blocks\" for final rows only"),
];

/// Only this value of the key is gone.
const OPEN_CAPTURE: (&str, &str) =
    ("access.covers_capture = false", "remove it, and give senders of clicks a key or a token of [[sources]]");

/// One line for each key of `layer` that is gone. `place` is where the operator has written them.
pub(super) fn gone_keys(layer: &Figment, place: &str) -> Vec<String> {
    let is_open = matches!(layer.extract_inner::<bool>("access.covers_capture"), Ok(false));
    let found = GONE_KEYS.into_iter().filter(|(key, _)| layer.contains(key)).chain(is_open.then_some(OPEN_CAPTURE));
    found.map(|(key, instead)| format!("{place}: {key} is gone: {instead}")).collect()
}

/// # Errors
/// There are such lines.
pub(super) fn refuse(lines: Vec<String>) -> Result<(), ConfigError> {
    if lines.is_empty() { Ok(()) } else { Err(ConfigError::GoneKeys(lines)) }
}

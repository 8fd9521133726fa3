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

/// # Errors
/// Names every key of `chosen` that is gone.
pub(super) fn refuse_gone_keys(chosen: &Figment) -> Result<(), ConfigError> {
    let found = GONE_KEYS.iter().filter(|(key, _)| chosen.contains(key));
    let lines = Vec::from_iter(found.map(|(key, instead)| format!("{key} is gone: {instead}")));
    if lines.is_empty() { Ok(()) } else { Err(ConfigError::GoneKeys(lines)) }
}

//! `profile`: a named, frozen layer of recommended settings between the defaults and the file.
//!
//! Defaults never change, because an upgrade must not change bills or delete data. A release recommends other values
//! by adding a profile, which applies only where an operator names it.

use figment::Figment;

use super::error::{ConfigError, invalid};

pub(super) const KEY: &str = "profile";

/// Each profile's name and its settings as TOML, the oldest first.
const PROFILES: [(&str, &str); 2] =
    [("0.3", include_str!("profiles/0.3.toml")), ("0.4", include_str!("profiles/0.4.toml"))];

/// The profile for a new installation.
pub const RECOMMENDED_PROFILE: &str = PROFILES[PROFILES.len() - 1].0;

/// The name and the settings of the profile that `chosen` names. Both are empty if it names no profile.
///
/// # Errors
/// This release has no such profile.
pub(super) fn named_in(chosen: &Figment) -> Result<(&'static str, &'static str), ConfigError> {
    // Without its quotes, a name such as 0.3 is a number.
    let as_number = |_| chosen.extract_inner::<f64>(KEY).map(|number| number.to_string()).ok();
    let name = chosen.extract_inner::<String>(KEY).map_or_else(as_number, Some);
    if !chosen.contains(KEY) || name.as_deref() == Some("") {
        return Ok(("", ""));
    }
    match PROFILES.into_iter().find(|(known, _)| name.as_deref() == Some(known)) {
        Some(profile) => Ok(profile),
        None => invalid(format!(
            "profile must be {}, or empty for none{}: correct the key or CLICKTALLY_PROFILE, or install the release \
             that has this profile",
            PROFILES.map(|(known, _)| format!("\"{known}\"")).join(", "),
            name.map(|name| format!(", and is {name:?}")).unwrap_or_default()
        )),
    }
}

//! `[[sources]]`: who may send clicks.

use std::collections::BTreeMap;
use std::fmt;

use clicktally_capture::source_name::ANONYMOUS;
use serde::{Deserialize, Serialize};

use super::bound::{SOURCE_NAME, TOKEN, check};
use super::error::{ConfigError, invalid};

#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceSection {
    pub name: String,
    /// Only `anonymous` may have none. Pages of `capture.allowed_origins` then send without a token.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub token: String,
}

impl fmt::Debug for SourceSection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SourceSection({})", self.name)
    }
}

impl SourceSection {
    pub fn is_open(&self) -> bool {
        self.name == ANONYMOUS && self.token.is_empty()
    }

    fn check(&self, allowed_origins: &[String]) -> Result<(), ConfigError> {
        check("sources", "name", &SOURCE_NAME, &self.name)?;
        if !self.is_open() {
            return check("sources", "token", &TOKEN, &self.token);
        }
        if allowed_origins.is_empty() {
            return invalid(
                "sources: 'anonymous' without a token admits the pages of capture.allowed_origins: list them",
            );
        }
        Ok(())
    }
}

/// One source may have several tokens, so that a token can be replaced without a pause.
///
/// # Errors
/// Two sources have one token: one of them would get the clicks of both.
pub(super) fn check_all(sources: &[SourceSection], allowed_origins: &[String]) -> Result<(), ConfigError> {
    let mut by_token: BTreeMap<&str, &str> = BTreeMap::new();
    for source in sources {
        source.check(allowed_origins)?;
        if let Some(other) = by_token.insert(&source.token, &source.name) {
            return invalid(format!("sources: '{other}' and '{}' have the same token: give each its own", source.name));
        }
    }
    Ok(())
}

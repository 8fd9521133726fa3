//! The access file: who may call, and as what.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use clicktally_api::access::access_file::{AccessFile, AccessRules};
use clicktally_api::access::gate::Gate;
use clicktally_listener::{FollowedFiles, text_of};
use clicktally_proto::clock::Clock;

use super::issuer_keys::AccessPaths;

/// What the rules come from.
#[derive(Debug, PartialEq, Eq)]
struct Contents {
    file: AccessFile,
    key_sets: BTreeMap<String, String>,
}

impl Contents {
    fn read(paths: &AccessPaths) -> anyhow::Result<Contents> {
        let file = paths.read()?;
        let mut key_sets = BTreeMap::new();
        for issuer in &file.issuers {
            let path = paths.key_set(issuer)?;
            // A URL that has never answered must not hold up a revocation. `IssuerKeys` reports it.
            if !issuer.keys_url.is_empty() && !path.exists() {
                continue;
            }
            let key_set = text_of(&path).with_context(|| format!("no keys from {}", issuer.keys()))?;
            key_sets.insert(issuer.keys().to_owned(), key_set);
        }
        Ok(Contents { file, key_sets })
    }

    fn rules(&self, path: &Path) -> anyhow::Result<AccessRules> {
        let key_set = |name: &str| self.key_sets.get(name).cloned();
        AccessRules::new(&self.file, key_set).with_context(|| path.display().to_string())
    }
}

/// The gate of a node, and the file that it follows.
pub struct AccessWatch {
    gate: Arc<Gate>,
    paths: AccessPaths,
    contents: Contents,
}

impl AccessWatch {
    /// # Errors
    /// The file cannot be used. Without its rules every caller would get in.
    pub fn open(paths: AccessPaths, clock: Arc<dyn Clock>) -> anyhow::Result<AccessWatch> {
        let contents = Contents::read(&paths).context("access.file")?;
        let rules = contents.rules(&paths.file).context("access.file")?;
        Ok(AccessWatch { gate: Arc::new(Gate::new(rules, clock)), paths, contents })
    }

    pub fn gate(&self) -> Arc<Gate> {
        Arc::clone(&self.gate)
    }
}

impl FollowedFiles for AccessWatch {
    fn look(&mut self) -> anyhow::Result<bool> {
        let contents = Contents::read(&self.paths)?;
        let has_changed = contents != self.contents;
        if has_changed {
            self.gate.replace(contents.rules(&self.paths.file)?);
            self.contents = contents;
        }
        Ok(has_changed)
    }
}

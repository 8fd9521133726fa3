//! The key files that `up` makes in its data folder, for the sample and for production.

use std::path::Path;

use anyhow::Context;
use clicktally_node::config::Config;
use serde_json::Value;

use super::own_program::run;

const LINK_KEYS_FILE: &str = "link-keys.toml";
pub(super) const ACCESS_FILE: &str = "access.toml";
pub(super) const SIGNING_KEY_FILE: &str = "invoices.key";

/// Adds a key to the access file, and returns it. An advertiser's key has the advertiser's id as its name.
pub(super) async fn create_key(folder: &Path, name: &str, role: &str) -> anyhow::Result<String> {
    let owner = if role == "advertiser" { format!(" --advertiser={name}") } else { String::new() };
    let line = format!("access create {name} --role={role}{owner} --file=$DATA/{ACCESS_FILE}");
    let created: Value = serde_json::from_str(&run(folder, &line).await?)?;
    Ok(created["key"].as_str().context("no key was printed")?.to_owned())
}

/// Makes the keys that sign links and proofs, unless they exist. Proofs name the `signer`.
pub(super) async fn create_signing_keys(folder: &Path, signer: &str) -> anyhow::Result<()> {
    if !folder.join(LINK_KEYS_FILE).exists() {
        run(folder, &format!("link add-key --keys=$DATA/{LINK_KEYS_FILE}")).await?;
    }
    if !folder.join(SIGNING_KEY_FILE).exists() {
        run(folder, &format!("billing make-key $DATA/{SIGNING_KEY_FILE} --name={signer}/invoices")).await?;
    }
    Ok(())
}

/// Every caller and every sender of clicks then needs a key. The settings may name other keys for links and proofs.
pub(super) fn use_key_files(folder: &Path, config: &mut Config) {
    let path = |name: &str| folder.join(name).display().to_string();
    config.access.file = path(ACCESS_FILE);
    let signing = [(&mut config.capture.link_keys, LINK_KEYS_FILE), (&mut config.invoices.key_file, SIGNING_KEY_FILE)];
    for (setting, name) in signing.into_iter().filter(|(setting, _)| setting.is_empty()) {
        *setting = path(name);
    }
}

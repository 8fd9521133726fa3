//! The keys of an installation on one machine. Each has a file in the data folder, which only its owner can read.

use std::path::Path;

use anyhow::Context;
use clicktally_api::access::access_file::AccessFile;
use clicktally_runtime::whole_file;

use crate::tools::key_files::{ACCESS_FILE, create_key, create_signing_keys};

pub(super) const OPERATOR_FILE: &str = "operator.key";
pub(super) const AD_SERVER_FILE: &str = "ad-server.key";

/// Makes the keys that are missing or revoked, and returns the operator's. Proofs name the `signer`.
pub(super) async fn provide_keys(folder: &Path, signer: &str) -> anyhow::Result<String> {
    create_signing_keys(folder, signer).await?;
    provide_key(folder, AD_SERVER_FILE, "ad-server", "ad_server").await?;
    provide_key(folder, OPERATOR_FILE, "operator", "operator").await
}

async fn provide_key(folder: &Path, file: &str, name: &str, role: &str) -> anyhow::Result<String> {
    let text_of = |path: &Path| match path.exists() {
        true => std::fs::read_to_string(path).with_context(|| format!("reading {}", path.display())),
        false => Ok(String::new()),
    };
    let (path, access_path) = (folder.join(file), folder.join(ACCESS_FILE));
    let access: AccessFile =
        toml::from_str(&text_of(&access_path)?).with_context(|| access_path.display().to_string())?;
    let kept = text_of(&path)?.trim().to_owned();
    if access.record_of(&kept).is_some() {
        return Ok(kept);
    }
    let key = create_key(folder, name, role).await?;
    whole_file::replace(&path, format!("{key}\n").as_bytes(), whole_file::PRIVATE)
        .with_context(|| format!("writing {}", path.display()))?;
    tracing::info!("{} has a new key", path.display());
    Ok(key)
}

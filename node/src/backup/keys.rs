//! The key files that a configuration names, and that no other system can issue again.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::Context;
use clicktally_runtime::whole_file;

use super::folder::{Backup, NewBackup, key_file};
use crate::config::Config;

/// Each configuration key with its file. The file is empty if the key is not set.
fn files(config: &Config) -> [(&'static str, &str); 3] {
    [
        ("access.file", config.access.file.as_str()),
        ("capture.link_keys", config.capture.link_keys.as_str()),
        ("invoices.key_file", config.invoices.key_file.as_str()),
    ]
}

/// Returns the configuration keys whose files it has stored.
pub(super) async fn store(config: &Config, backup: &mut NewBackup) -> anyhow::Result<Vec<String>> {
    let mut stored = Vec::new();
    for (key, file) in files(config).into_iter().filter(|(_, file)| !file.is_empty()) {
        let unreadable = || format!("cannot read {file} ({key}): run this as the node's user, or with --without-keys");
        backup.add(&key_file(key), std::fs::read(file).with_context(unreadable)?).await?;
        stored.push(key.to_owned());
    }
    Ok(stored)
}

/// Writes the files that are missing, and returns their names. An existing file may be newer, so it stays.
pub(super) async fn put_back(
    config: &Config,
    backup: &Backup,
    warnings: &mut Vec<String>,
) -> anyhow::Result<Vec<String>> {
    let mut written = Vec::new();
    for (key, file) in files(config) {
        if !backup.contents.keys.iter().any(|stored| stored == key) {
            continue;
        }
        let (source, path) = (key_file(key), Path::new(file));
        if file.is_empty() {
            warnings.push(format!("the configuration has no {key}: set it, and copy {source} of the backup there"));
            continue;
        }
        let content = backup.read(&source).await?;
        let outcome = match std::fs::read(path) {
            Ok(found) if found == content => continue,
            Ok(_) => {
                warnings.push(format!("{file} differs from {source} of the backup, and was kept"));
                continue;
            }
            Err(error) if error.kind() == ErrorKind::NotFound => std::fs::create_dir_all(whole_file::folder_of(path))
                .and_then(|()| whole_file::replace(path, &content, whole_file::PRIVATE)),
            Err(error) => Err(error),
        };
        match outcome {
            Ok(()) => written.push(file.to_owned()),
            Err(error) => warnings.push(format!("cannot restore {file} ({error}): copy {source} of the backup there")),
        }
    }
    Ok(written)
}

//! The settings of the nodes of `up`: the defaults of its data folder, then `--settings`, then the environment.

use std::path::Path;

use anyhow::{Context, ensure};
use clicktally_node::config::{Config, GONE_KEYS};
use clicktally_runtime::whole_file;
use toml_edit::{DocumentMut, Item};

use super::keys::OPERATOR_FILE;
use super::layout::LAYOUT_FILE;

const DEFAULTS_FILE: &str = "up-defaults.toml";
/// It also marks the folder, which must never start without keys.
pub(super) const PRODUCTION_FILE: &str = "production-defaults.toml";
/// Any of these shows that a system was started in the folder.
const SIGNS_OF_USE: [&str; 3] = [DEFAULTS_FILE, LAYOUT_FILE, "postgres"];
const HEADING: &str =
    "# `clicktally up` wrote this at its first start, and reads it at each start. --settings overrides it.";
/// What `profile` meant for bills.
const PROFILE: [(&str, &str, &str); 3] = [
    ("fraud", "mode", "\"enforce\""),
    ("billing", "free_after_stop_s", "3600"),
    ("nightly", "schedule", "\"0 3 * * *\""),
];
const SAMPLE_DEFAULTS: &str = "# The sample bills its own history. A nightly run, and moving old days, would race with that.\n\
     nightly.schedule = \"\"\n\
     reports.postgres_days = 0\n";

/// Stands for the access file of `up --production` until the data folder exists.
const OWN_ACCESS_FILE: &str = "DATA_DIR/access.toml";

/// Settings that name a private address are valid only with keys, which `up --production` adds.
fn with_keys() -> String {
    format!("access.file = '{OWN_ACCESS_FILE}'")
}

fn is_used(folder: &Path) -> bool {
    SIGNS_OF_USE.iter().any(|name| folder.join(name).exists())
}

fn write_defaults(path: &Path, text: &str) -> anyhow::Result<()> {
    let folder = whole_file::folder_of(path);
    std::fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
    whole_file::replace(path, text.as_bytes(), whole_file::PUBLIC)
        .with_context(|| format!("writing {}", path.display()))
}

/// Takes the keys that are gone out of a file of defaults that an earlier release wrote. Other keys and comments stay.
fn remove_gone_keys(defaults: &Path) -> anyhow::Result<()> {
    let text = std::fs::read_to_string(defaults)?;
    // Loading reports a damaged file, without quoting it.
    let Ok(mut file) = text.replacen(&format!("{HEADING}\n"), "", 1).parse::<DocumentMut>() else { return Ok(()) };
    if file.contains_key("profile") {
        // If this start fails, the previous release may read the file again, and must not bill fraud.
        for (section, key, value) in PROFILE {
            let keys = file.entry(section).or_insert_with(toml_edit::table).as_table_like_mut();
            keys.with_context(|| format!("{section} is no section"))?.entry(key).or_insert(Item::Value(value.parse()?));
        }
    }
    let removed = GONE_KEYS.iter().filter_map(|(key, _)| match key.split_once('.') {
        Some((section, key)) => file.as_table_mut().get_mut(section).and_then(Item::as_table_like_mut)?.remove(key),
        None => file.remove(key),
    });
    if removed.count() > 0 { write_defaults(defaults, &format!("{HEADING}\n{file}")) } else { Ok(()) }
}

fn load_over(base: &str, defaults: &Path, settings: Option<&Path>) -> anyhow::Result<Config> {
    let loaded =
        remove_gone_keys(defaults).and_then(|()| Ok(Config::load_all(base, [defaults].into_iter().chain(settings))?));
    loaded.with_context(|| format!("reading {}", defaults.display()))
}

/// # Errors
/// The settings are invalid, or the folder cannot be used.
pub fn up_settings(folder: &Path, settings: Option<&Path>, is_sample: bool) -> anyhow::Result<Config> {
    let is_production = folder.join(PRODUCTION_FILE).exists();
    ensure!(!is_production, "{} is in production: add --production, or give another --data-dir", folder.display());
    let chosen = Config::load(settings)?;
    let path = folder.join(DEFAULTS_FILE);
    if is_sample && !is_used(folder) {
        write_defaults(&path, &format!("{HEADING}\n{SAMPLE_DEFAULTS}"))?;
    }
    if path.exists() { load_over("", &path, settings) } else { Ok(chosen) }
}

/// What `--settings` and the environment choose for `up --production`. It touches no folder.
pub(super) fn chosen_for_production(settings: Option<&Path>) -> anyhow::Result<Config> {
    let chosen = Config::load_all(&with_keys(), settings)?;
    ensure!(
        [OWN_ACCESS_FILE, ""].contains(&chosen.access.file.as_str()),
        "remove [access] file from the settings: it is in the data folder"
    );
    Ok(chosen)
}

/// The settings of the node of `up --production`. A new folder gets the periods of `config init`.
///
/// # Errors
/// The settings are invalid, or the folder cannot be used or holds a trial.
pub fn production_settings(folder: &Path, settings: Option<&Path>) -> anyhow::Result<Config> {
    let path = folder.join(PRODUCTION_FILE);
    if path.metadata().map_or(true, |file| file.len() == 0) {
        let (shown, was_production) = (folder.display(), path.exists() || folder.join(OPERATOR_FILE).exists());
        let is_trial = is_used(folder) && !was_production;
        ensure!(!is_trial, "{shown} holds a trial, which must not mix with real bills: give a new --data-dir");
        if was_production {
            tracing::error!(
                "{} is missing or empty, and gets the defaults of this release: repeat your changes",
                path.display()
            );
        }
        write_defaults(&path, &production_defaults())?;
    }
    load_over(&with_keys(), &path, settings).with_context(|| format!("if {} is damaged, delete it", path.display()))
}

fn production_defaults() -> String {
    let Config { privacy, reports, .. } = Config::production();
    format!(
        "{HEADING}\n\
         # After so many days, personal fields, archive files, damaged files and details of bills are deleted for good.\n\
         privacy.personal_days = {}\n\
         privacy.archive_days = {}\n\
         privacy.set_aside_days = {}\n\
         reports.details_kept_days = {}\n\
         # The backups' copy of the archive loses an erased file with the next two backups.\n\
         privacy.old_versions_days = 2\n\
         # Kafka and PostgreSQL share the node's disk, and would stop if it were full.\n\
         capture.disk_free_mib_min = 512\n",
        privacy.personal_days, privacy.archive_days, privacy.set_aside_days, reports.details_kept_days,
    )
}

//! The settings of the nodes of `up`: the defaults of its data folder, then `--settings`, then the environment.
//!
//! A new data folder gets a file that names the recommended profile. A folder that already holds a system never gets
//! that file, because an upgrade must not change what the system bills.

use std::path::Path;

use anyhow::{Context, ensure};
use clicktally_node::config::{Config, RECOMMENDED_PROFILE};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_runtime::whole_file;

use super::keys::OPERATOR_FILE;
use super::layout::LAYOUT_FILE;

const DEFAULTS_FILE: &str = "up-defaults.toml";
/// It also marks the folder, which must never start without keys.
pub(super) const PRODUCTION_FILE: &str = "production-defaults.toml";
/// Any of these shows that a system was started in the folder.
const SIGNS_OF_USE: [&str; 3] = [DEFAULTS_FILE, LAYOUT_FILE, "postgres"];
/// A trial keeps all of its data, and keeps it in PostgreSQL.
const TRIAL_GAPS: [&str; 5] = [
    "billing.writes_minutes",
    "reports.postgres_days",
    "reports.details_kept_days",
    "privacy.personal_days",
    "privacy.archive_days",
];
const HEADING: &str =
    "# `clicktally up` wrote this at its first start, and reads it at each start. --settings overrides it.";

fn is_used(folder: &Path) -> bool {
    SIGNS_OF_USE.iter().any(|name| folder.join(name).exists())
}

fn write_defaults(path: &Path, text: &str) -> anyhow::Result<()> {
    let folder = whole_file::folder_of(path);
    std::fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
    whole_file::replace(path, text.as_bytes(), whole_file::PUBLIC)
        .with_context(|| format!("writing {}", path.display()))
}

fn load_over(defaults: &Path, settings: Option<&Path>) -> anyhow::Result<Config> {
    Config::load_all([defaults].into_iter().chain(settings)).with_context(|| format!("reading {}", defaults.display()))
}

/// Call it before a system writes to `folder`, so that an interrupted first start keeps its profile.
///
/// # Errors
/// The settings are invalid, or the folder cannot be used.
pub fn up_settings(folder: &Path, settings: Option<&Path>, is_sample: bool) -> anyhow::Result<Config> {
    let is_production = folder.join(PRODUCTION_FILE).exists();
    ensure!(!is_production, "{} is in production: add --production, or give another --data-dir", folder.display());
    let chosen = Config::load(settings)?;
    let path = folder.join(DEFAULTS_FILE);
    if !is_used(folder) {
        write_defaults(&path, &defaults(is_sample))?;
    }
    if !path.exists() {
        return Ok(chosen);
    }
    let mut config = load_over(&path, settings)?;
    if chosen.profile.is_empty() && !chosen.nightly.schedule.is_empty() {
        // Scripts of earlier releases set a schedule, and rely on the newest due run beginning at once.
        config.nightly = chosen.nightly;
    }
    // The file of defaults does not name these, because a release that lacks the key must still read that file.
    let own_choices = TRIAL_GAPS.into_iter();
    config.node.accepted_gaps.extend(own_choices.chain(is_sample.then_some("nightly.schedule")).map(str::to_owned));
    Ok(config)
}

/// The settings of the node of `up --production`. A new folder gets the profile, and the periods of `config init`.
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
    load_over(&path, settings).with_context(|| format!("if {} is damaged, delete it", path.display()))
}

fn first_nightly_run() -> String {
    format!(
        "# Otherwise a nightly run would begin at the first start, and finalise days while you import them.\n\
         nightly.not_before_ms = {}",
        SystemClock.now_ms()
    )
}

fn production_defaults() -> String {
    let Config { profile, privacy, reports, .. } = Config::production();
    format!(
        "{HEADING}\n\
         profile = \"{profile}\"\n\
         {}\n\
         # After so many days, personal fields, archive files, damaged files and details of bills are deleted for good.\n\
         privacy.personal_days = {}\n\
         privacy.archive_days = {}\n\
         privacy.set_aside_days = {}\n\
         reports.details_kept_days = {}\n\
         # The backups' copy of the archive loses an erased file with the next two backups.\n\
         privacy.old_versions_days = 2\n\
         # Kafka and PostgreSQL share the node's disk, and would stop if it were full.\n\
         capture.disk_free_mib_min = 512\n",
        first_nightly_run(),
        privacy.personal_days,
        privacy.archive_days,
        privacy.set_aside_days,
        reports.details_kept_days,
    )
}

fn defaults(is_sample: bool) -> String {
    let nightly = if is_sample {
        "# The sample bills its own history, and a nightly run would race with that.\nnightly.schedule = \"\""
            .to_owned()
    } else {
        first_nightly_run()
    };
    format!(
        "{HEADING}\n\
         profile = \"{RECOMMENDED_PROFILE}\"\n\
         # Scripts may read every table by SQL, for all days.\n\
         billing.writes_minutes = true\n\
         reports.postgres_days = 0\n\
         {nightly}\n"
    )
}

//! `up --production --restore-from`: fills a new data folder from a backup, or replaces the lost parts of an installation.
//!
//! The database, Kafka's log, the archive, the keys and the spool stay if they are sound, because they are newer than the
//! backup. The Raft log is always rebuilt, from the backup and from what the others have had since.

use std::path::Path;

use anyhow::ensure;
use clicktally_node::config::Config;
use clicktally_runtime::whole_file;

use super::backups::{self, OWED_FILE};
use super::layout::LAYOUT_FILE;
use super::parts::{Fault, Parts, set_aside};
use super::production::{HANDED_OVER_FILE, Installation, RESTORING_FILE};
use super::supervision::NODE_FAILED_FILE;
use super::system::LocalSystem;
use crate::tools::take_backup::KnownLocation;

/// While this file exists, the archive is an unfinished copy, and not one that has survived.
const COPYING_FILE: &str = "restoring-archive";
const LONGEST_DAYS: u16 = 36_500;

impl Installation {
    /// Returns whether it has warnings.
    pub(super) async fn restore(&self, from: &str, tell: &impl Fn(&str)) -> anyhow::Result<bool> {
        let is_in_place = Parts::are_made(&self.folder) || self.has(LAYOUT_FILE);
        let backup = backups::find_backup(from).await?;
        if !is_in_place {
            whole_file::replace(&self.folder.join(RESTORING_FILE), backup.as_bytes(), whole_file::PUBLIC)?;
        }
        let mut system = LocalSystem::prepare(&self.own_options())?;
        let mut config = self.closed_node(&system);
        let parts = Parts::of(&self.folder, &config);
        let faults = if self.has(RESTORING_FILE) { Vec::new() } else { self.losses(&parts)? };
        let told_aside = |path: &Path| {
            set_aside(path)
                .map(|aside| aside.map(|aside| tell(&format!("Delete {} when all works again.", aside.display()))))
        };
        if let Some(foreign) = faults.iter().find(|fault| fault.is_foreign_archive()) {
            told_aside(&foreign.part.path)?;
        }
        backups::require_own(&config, &backup).await?;
        let archive = clicktally_node::backup::local(&config.archive.location);
        if faults.iter().any(|fault| Some(&*fault.part.path) == archive) || !backups::has_archive(&config).await? {
            whole_file::replace(&self.folder.join(COPYING_FILE), b"", whole_file::PUBLIC)?;
        }
        // The archive keeps what it has, and gets what it lacks.
        let lost = faults.iter().map(|fault| fault.part.path.clone()).filter(|path| Some(&**path) != archive);
        for path in lost.chain([config.raft_folder()]) {
            told_aside(&path)?;
        }
        whole_file::replace(&self.folder.join(RESTORING_FILE), backup.as_bytes(), whole_file::PUBLIC)?;
        let restored = async {
            system.start_services(false).await?;
            let mut warnings = Vec::new();
            if self.has(COPYING_FILE) {
                warnings.extend(backups::restore_archive(&config, &backup).await?);
                std::fs::remove_file(self.folder.join(COPYING_FILE))?;
            }
            let mut restored = backups::restore(&config, &backup).await?;
            // A key file that has survived is the newer one.
            restored.warnings.retain(|warning| !(is_in_place && warning.ends_with("of the backup, and was kept")));
            restored.warnings.extend(warnings);
            self.operator_key().await?;
            config.cluster.restore = restored.restore.clone().unwrap_or_default();
            system.start_nodes(&[without_deletion(&config)]).await?;
            anyhow::Ok(restored)
        };
        let restored = restored.await;
        system.stop().await?;
        let restored = restored?;
        parts.adopt()?;
        whole_file::replace(&self.folder.join(OWED_FILE), b"", whole_file::PUBLIC)?;
        let marks =
            [self.folder.join(NODE_FAILED_FILE), KnownLocation::of(&config).file, self.folder.join(RESTORING_FILE)];
        marks.iter().filter(|file| file.exists()).try_for_each(std::fs::remove_file)?;
        tell(&format!("Restored {backup}, with {} campaigns. Start it without --restore-from.", restored.campaigns));
        restored.not_restored.iter().for_each(|what| tell(&format!("not restored: {what}")));
        if !restored.key_files_written.is_empty() {
            tell(
                "not restored: keys and trackers that were made or revoked after the backup, and access that was ended",
            );
        }
        restored.warnings.iter().for_each(|warning| tell(&format!("warning: {warning}")));
        if !restored.warnings.is_empty() && !is_in_place {
            tell(&format!("To repeat the restore, first delete {}.", self.folder.display()));
        }
        Ok(!restored.warnings.is_empty())
    }

    /// The parts to replace. An installation that works is never restored, because its leases would be lost for nothing.
    fn losses(&self, parts: &Parts) -> anyhow::Result<Vec<Fault>> {
        let (losses, others): (Vec<Fault>, Vec<Fault>) = parts.faults().into_iter().partition(Fault::is_loss);
        ensure!(others.is_empty(), "{}", others[0]);
        ensure!(
            !self.has(HANDED_OVER_FILE) && (self.has(NODE_FAILED_FILE) || !losses.is_empty()),
            "{} holds an installation: move that folder away, and restore into a new one. To replace one damaged part, \
             move only that away",
            self.folder.display()
        );
        Ok(losses)
    }
}

/// The operator has yet to see how the periods differ from the backup's.
fn without_deletion(config: &Config) -> Config {
    let mut config = config.clone();
    (config.privacy.personal_days, config.privacy.archive_days, config.privacy.set_aside_days) = (0, 0, 0);
    (config.reports.minutes_kept_days, config.reports.sums_kept_days) = (LONGEST_DAYS, LONGEST_DAYS);
    (config.access.changes_kept_days, config.access.reads_kept_days) = (LONGEST_DAYS.into(), LONGEST_DAYS.into());
    config.reports.details_kept_days = 0;
    config
}

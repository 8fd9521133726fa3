//! The backups of an installation on one machine: one each day, the last one before a move, and the way back.
//!
//! The archive is on the same disk as everything else, so the backups share a copy of it.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use clicktally_archive::ArchiveStore;
use clicktally_billing_privacy::Intake;
use clicktally_database::Database;
use clicktally_node::backup::{
    self, Included, Restored, Scope, Series, Taken, archive_copy_beside, archive_copy_in, copy_lasting_files,
};
use clicktally_node::config::Config;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::command::Decision;
use clicktally_runtime::retry::Backoff;
use reqwest::header::{AUTHORIZATION, HeaderMap};
use reqwest::{Client, Url};

use crate::answer::{accepted, address};
use crate::tools::take_backup::{KnownLocation, take_backup};

/// While this file is in the data folder, a backup is due whatever the location has: after a restore, and after a failed
/// backup, which may look complete.
pub(super) const OWED_FILE: &str = "backup-owed";
const KEPT_DAYS: usize = 14;
/// A new cluster refuses a backup for its first seconds, which is no reason for an alarm.
const QUIET_FAILURES: u32 = 3;
const LOOK_AT_DISK_EVERY: Duration = Duration::from_secs(30);
const LOOK_AT_BUCKET_EVERY: Duration = Duration::from_secs(10 * 60);
/// The pause doubles, because each try dumps the database.
const RETRIES: Backoff = Backoff::growing(Duration::from_secs(5), Duration::from_secs(6 * 60 * 60));
const COPY_REQUESTS_EVERY: Duration = Duration::from_secs(5);
const ANSWER_DEADLINE: Duration = Duration::from_secs(150);
/// How many seconds the spool may take to reach Kafka.
const SPOOL_LOOKS_MAX: u32 = 300;

/// A bucket outlives the machine, so it needs no copy.
pub(super) fn is_on_this_machine(config: &Config) -> bool {
    backup::local(&config.archive.location).is_some()
}

pub(super) struct Backups<'a> {
    config: &'a Config,
    to: &'a str,
    client: Client,
    node: Url,
}

impl<'a> Backups<'a> {
    /// `node` is an address of this machine.
    pub(super) fn new(config: &'a Config, to: &'a str, node: &str, operator_key: &str) -> anyhow::Result<Backups<'a>> {
        let headers = HeaderMap::from_iter([(AUTHORIZATION, format!("Bearer {operator_key}").parse()?)]);
        // The certificate names the public host, and the request does not leave the machine.
        let client = Client::builder().no_proxy().danger_accept_invalid_certs(true);
        let client = client.read_timeout(ANSWER_DEADLINE).default_headers(headers).build()?;
        Ok(Backups { config, to, client, node: Url::parse(node)? })
    }

    async fn take(&self) -> anyhow::Result<Taken> {
        let included = Included { keys: true, archive: is_on_this_machine(self.config), reads_all: false };
        take_backup(self.config, self.to, included, &self.client, &self.node).await
    }

    /// Runs until the future is dropped. Without it, a restore would undo the erasures of up to a day.
    pub(super) async fn follow_lasting_files(&self) {
        let (mut copied, mut has_failed) = (BTreeSet::new(), false);
        while is_on_this_machine(self.config) {
            let outcome =
                copy_lasting_files(&self.config.archive.location, &archive_copy_in(self.to), &mut copied).await;
            if let (Err(error), false) = (&outcome, has_failed) {
                tracing::error!("new erasures, opt-outs and signed roots are not copied to {}: {error:#}", self.to);
            }
            has_failed = outcome.is_err();
            tokio::time::sleep(COPY_REQUESTS_EVERY).await;
        }
    }

    /// Runs until the future is dropped. A backup that fails is reported, and tried again. `folder`: the data folder.
    pub(super) async fn take_daily(&self, folder: &Path) {
        let (known, mut failures, mut is_away) = (KnownLocation::of(self.config), 0, false);
        let look_every = if backup::local(self.to).is_some() { LOOK_AT_DISK_EVERY } else { LOOK_AT_BUCKET_EVERY };
        loop {
            let series = self.own_series().await;
            let has_failed = std::mem::replace(&mut is_away, series.is_err()) || failures > 0;
            let taken = async {
                self.take_if_due(series?, folder, has_failed).await?;
                known.note(self.to)
            };
            let Err(error) = taken.await else {
                failures = 0;
                tokio::time::sleep(look_every).await;
                continue;
            };
            tracing::error!("the daily backup to {} has failed, and is tried again: {error:#}", self.to);
            failures += u32::from(!is_away);
            if is_away || failures > QUIET_FAILURES || known.file.exists() {
                backup::note_failure(self.config, &error).await;
            }
            // A look is cheap, so the backups go on soon after their disk is back.
            tokio::time::sleep(if is_away { look_every } else { RETRIES.after_failures(failures) }).await;
        }
    }

    async fn own_series(&self) -> anyhow::Result<Series> {
        KnownLocation::of(self.config).require_backups(self.to).await?;
        let series = Series::read(self.to).await?;
        if let Some((_, newest)) = series.newest(SystemClock.now_ms()) {
            require_own(self.config, &newest).await?;
        }
        Ok(series)
    }

    async fn take_if_due(&self, series: Series, folder: &Path, has_failed: bool) -> anyhow::Result<()> {
        let (owed, now_ms) = (folder.join(OWED_FILE), SystemClock.now_ms());
        let is_due = has_failed || owed.exists() || series.is_daily_backup_due(now_ms);
        series.prune(KEPT_DAYS, now_ms).await?;
        if is_due {
            std::fs::write(&owed, "").with_context(|| format!("writing {}", owed.display()))?;
            let Taken { backup, warnings, .. } = self.take().await?;
            std::fs::remove_file(owed)?;
            warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
            tracing::info!(backup, "took the daily backup");
        }
        Ok(())
    }

    /// Takes a backup that lacks nothing. No sender may reach the node.
    pub(super) async fn take_last(&self) -> anyhow::Result<Taken> {
        self.until_spool_is_empty().await?;
        let database = Database::connect(&self.config.postgres.url).await?;
        Intake::new(self.config.privacy_settings(), database).archive_log().await?;
        let taken = self.take().await?;
        ensure!(taken.warnings.is_empty(), "the backup is not complete, so try again: {}", taken.warnings.join("; "));
        Ok(taken)
    }

    async fn until_spool_is_empty(&self) -> anyhow::Result<()> {
        for _ in 0..SPOOL_LOOKS_MAX {
            let metrics = self.client.get(address(&self.node, &["metrics"])?).send().await?;
            if accepted(metrics).await?.text().await?.lines().any(|line| line == "clicktally_spool_bytes 0") {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        anyhow::bail!("the spool has clicks that Kafka does not take: read node-1.log in the data folder")
    }
}

/// The backup that `from` names: itself, or the newest one below it. Verifies it.
pub(super) async fn find_backup(from: &str) -> anyhow::Result<String> {
    ensure!(from.contains("://") || Path::new(from).is_dir(), "there is no folder {from}");
    let newest = Series::read(from).await?.newest(SystemClock.now_ms());
    let backup = newest.map_or_else(|| from.trim_end_matches('/').to_owned(), |(_, location)| location);
    backup::check(&backup).await.context("--restore-from takes the location of --backup-to, or one backup in it")?;
    Ok(backup)
}

/// Whether the archive of the settings has outlived the data folder, as a bucket or another disk does.
pub(super) async fn has_archive(config: &Config) -> anyhow::Result<bool> {
    Ok(ArchiveStore::open(&config.archive.location)?.found_id().await?.is_some())
}

/// Fails if the backup is of another archive than the one that has survived. A damaged backup tells nothing.
pub(super) async fn require_own(config: &Config, backup: &str) -> anyhow::Result<()> {
    let own = ArchiveStore::open(&config.archive.location)?.found_id().await?;
    let is_other = backup::folder::archive_of(backup).await.zip(own).is_some_and(|(theirs, own)| theirs != own);
    ensure!(!is_other, "{backup} is a backup of another installation: mount the right disk, or name another location");
    Ok(())
}

/// Gives the archive of the settings the files that it lacks, from the copy beside a backup. Warns of damaged ones.
pub(super) async fn restore_archive(config: &Config, backup: &str) -> anyhow::Result<Option<String>> {
    let location = archive_copy_beside(backup);
    let copy = ArchiveStore::open(&location)?;
    let has_copy = copy.found_id().await?.is_some();
    ensure!(has_copy, "{location} has no copy of the archive: put it there, or set [archive] location to the archive");
    let damaged = copy.read_copy(Some(&ArchiveStore::open(&config.archive.location)?)).await?;
    let warning = |first| {
        format!("{} files of {location} are damaged or missing, and were left out, such as {first}", damaged.len())
    };
    Ok(damaged.first().map(warning))
}

/// Restores a backup into services that no node uses.
pub(super) async fn restore(config: &Config, backup: &str) -> anyhow::Result<Restored> {
    let (by, reason) = ("clicktally up".to_owned(), "--restore-from".to_owned());
    backup::restore(config, backup, Scope::Everything, &Decision { by, reason, at_ms: SystemClock.now_ms() }).await
}

//! Takes a backup of a running cluster.
//!
//! 1. Copy each group's state. It has the offsets up to which its spend is counted.
//! 2. Wait until the archive has those offsets, and PostgreSQL the windows that have left the state.
//! 3. Dump PostgreSQL. It may be newer than the states, which a restore allows for.
//! 4. On request, copy the archive. It is then newer than the dump, which a restore allows for too.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use clicktally_archive::{manifest_of, wait_until_archived};
use clicktally_database::audit::last_backup::{note_backup, note_failed_backup};
use clicktally_database::audit::node_rules::RULES_MIGRATION;
use clicktally_database::billing::archive_identity::archive_identity;
use clicktally_database::billing::{ArchivedStream, log_generations};
use clicktally_database::catalog::exports;
use clicktally_database::dump::Dump;
use clicktally_database::reports::{CompleteBefore, complete_before};
use clicktally_database::{Database, restoration};
use clicktally_proto::command::COMMAND_LEVEL;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::text::time::format_time;
use clicktally_state::group_state::GroupState;
use serde::Serialize;

use super::folder::{Contents, FORMAT, NewBackup, SETTINGS_FILE, StoredTable, name_of, state_file};
use super::keys;
use super::series::{archive_copy_in, copy_archive};
use crate::config::Config;
use crate::rules::with_rules;

/// A table is cut into files of about this size before compression, which bounds memory.
const PART_BYTES: usize = 32 << 20;
const ZSTD_LEVEL: i32 = 3;
/// How long the archive and the reports may take to reach the states.
const PATIENCE: Duration = Duration::from_secs(60);
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// The parts of a backup that may be left out.
#[derive(Debug, Clone, Copy)]
pub struct Included {
    pub keys: bool,
    pub archive: bool,
    /// Every file of the archive and of its copy is read, and not only a share.
    pub reads_all: bool,
}

#[derive(Debug, Clone, Serialize)]
pub struct Taken {
    /// The location to restore from.
    pub backup: String,
    pub campaigns: usize,
    pub tables: usize,
    pub keys: Vec<String>,
    pub bytes: u64,
    /// Files that were damaged or missing in the archive or in its copy, and were replaced from the other.
    pub repaired_files: usize,
    /// The backup can be restored, but with these losses.
    pub warnings: Vec<String>,
}

/// Writes a new backup below `to`. `download` asks a node for a group's state.
///
/// # Errors
/// The archive lacks a file that the backup relies on. After any other error, a bucket has a partial backup, which a
/// restore refuses.
pub async fn take(
    config: &Config,
    to: &str,
    included: Included,
    now_ms: UnixMillis,
    download: impl AsyncFn(GroupId) -> anyhow::Result<Vec<u8>>,
) -> anyhow::Result<Taken> {
    // A backup before an upgrade must not migrate.
    let database = Database::connect(&config.postgres.url).await?;
    let schema_version = database.schema_version().await?;
    let cluster = restoration::owner(&database).await?.context("no cluster has used [postgres] url yet")?;
    let archive = archive_identity(&database).await?.context("no node with the role archive has run yet")?;
    let location = format!("{}/{}", to.trim_end_matches('/'), name_of(now_ms));
    let mut backup = NewBackup::create(&location)?;
    let keys = if included.keys { keys::store(config, &mut backup).await? } else { Vec::new() };

    let (groups, mut campaigns, mut log) = (config.cluster.groups, 0, None);
    let (mut offsets, mut published) = (BTreeMap::new(), CompleteBefore::new());
    for group in (0..groups).map(GroupId) {
        let content = download(group).await.with_context(|| format!("cannot get the state of group {}", group.0))?;
        let state = GroupState::read_from(group, &mut content.as_slice(), COMMAND_LEVEL)?;
        let is_own = state.cluster_id() == Some(cluster) && state.settings().is_some_and(|own| own.groups == groups);
        ensure!(is_own, "the node at --url is not of the cluster that [postgres] url and [cluster] groups describe");
        log = state.log_id();
        let is_archived = log.is_some() && log_generations(&database, ArchivedStream::Clicks).await?.of(log).is_some();
        ensure!(
            is_archived,
            "the cluster has not begun to count and archive its topic: see `clicktally cluster status`"
        );
        offsets.extend(state.shards().iter().map(|(shard, entry)| (*shard, entry.committed_offset)));
        published.insert(group, state.published_before());
        campaigns += state.campaigns().len();
        backup.add(&state_file(group), content).await?;
    }

    let mut warnings = Vec::new();
    if let Err(error) = wait_until_archived(&database, ArchivedStream::Clicks, log, &offsets, PATIENCE).await {
        warnings.push(format!("counted clicks are not archived, and would be lost with Kafka: {error}"));
    }
    match tokio::time::timeout(PATIENCE, until_written(&database, &published)).await {
        Ok(written) => written?,
        Err(_) => warnings.push("the window writer is behind, so the backup's reports may lack minutes".to_owned()),
    }

    let terms_complete_to_ms = terms_complete_to_ms(&database).await?;
    let tables = dump(&database, &mut backup).await?;
    ensure!(database.schema_version().await? == schema_version, "PostgreSQL was migrated meanwhile: try again");
    let contents = Contents {
        format: FORMAT,
        taken_at: format_time(now_ms),
        cluster: cluster.to_string(),
        archive: archive.id,
        groups,
        schema_version,
        terms_complete_to_ms,
        tables,
        keys,
    };
    // A restore deletes by these settings. A backup before an upgrade does not migrate, and so finds no rules.
    let has_rules = schema_version >= RULES_MIGRATION;
    let settings = if has_rules { with_rules(config, &database).await? } else { config.clone() };
    backup.add(SETTINGS_FILE, toml::to_string(&settings.masked())?.into_bytes()).await?;
    let manifest = manifest_of(&database, &config.archive_location()).await;
    let mut copied = None;
    if included.archive {
        let manifest = manifest.as_ref().map_err(|error| anyhow::anyhow!("the archive cannot be copied: {error}"))?;
        let copy = archive_copy_in(to);
        copied = Some(copy_archive(&config.archive_location(), &copy, manifest, included.reads_all).await?);
    }
    let repaired = copied.iter().flat_map(|copied| &copied.repaired);
    let repaired_files =
        repaired.inspect(|file| tracing::warn!(file, "repaired a damaged or missing file: check both disks")).count();
    let missing = manifest.map(|manifest| copied.map_or(manifest.missing, |copied| copied.damaged));
    let bytes = backup.finish(&contents).await?;
    match missing.as_deref() {
        Ok([]) => {}
        // The backup stays, because its books are better than none.
        Ok(missing) => anyhow::bail!(
            "the backup {location} is written, but relies on {} files that the archive has lost, such as {}: run \
             `clicktally archive repair --damaged` with that name, and take another backup",
            missing.len(),
            missing[0]
        ),
        Err(error) => {
            warnings.push(format!("the archive was not searched for the files that the backup relies on: {error}"))
        }
    }
    if let Err(error) = note_backup(&database).await {
        tracing::warn!(%error, "the backup is complete, but its time is not recorded, so its alert may fire");
    }
    Ok(Taken {
        backup: location,
        campaigns,
        tables: contents.tables.len(),
        keys: contents.keys,
        bytes,
        repaired_files,
        warnings,
    })
}

/// Shows a failed backup in `/readyz`, Status and `doctor`, until one succeeds. Without PostgreSQL, those report that.
#[clicktally_proto::boxed]
pub async fn note_failure(config: &Config, failure: &anyhow::Error) {
    let note =
        async { note_failed_backup(&Database::connect(&config.postgres.url).await?, &format!("{failure:#}")).await };
    if let Err(error) = note.await {
        tracing::debug!(%error, "the failure of the backup is not recorded");
    }
}

/// It advances every few seconds while a cluster runs, so it tells the age of a database.
pub(super) async fn terms_complete_to_ms(database: &Database) -> anyhow::Result<UnixMillis> {
    Ok(exports(database).await?.iter().map(|export| export.complete_to_ms).max().unwrap_or(0))
}

async fn until_written(database: &Database, published: &CompleteBefore) -> anyhow::Result<()> {
    loop {
        let written = complete_before(database).await?;
        if published.iter().all(|(group, minute)| written.get(group).copied().unwrap_or_default() >= *minute) {
            return Ok(());
        }
        tokio::time::sleep(LOOK_AGAIN_AFTER).await;
    }
}

async fn dump(database: &Database, backup: &mut NewBackup) -> anyhow::Result<Vec<StoredTable>> {
    let (mut dump, tables) = Dump::begin(database).await?;
    let mut stored = Vec::new();
    for (number, table) in tables.into_iter().enumerate() {
        // A table that somebody has added may have any name.
        let name = format!("{}.{}", table.schema, table.name.replace(|c: char| !c.is_ascii_alphanumeric(), "_"));
        let mut files = Vec::new();
        let mut rows = dump.rows(&table).await.with_context(|| format!("cannot read the table {name}"))?;
        while let Some(part) = rows.next_part(PART_BYTES).await? {
            let file = format!("postgres/{number:03}-{name}-{:05}.zst", files.len());
            backup.add(&file, zstd::encode_all(part.as_slice(), ZSTD_LEVEL)?).await?;
            files.push(file);
        }
        drop(rows);
        stored.push(StoredTable { table, files });
    }
    Ok(stored)
}

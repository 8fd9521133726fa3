//! Restores a backup while no node runs.
//!
//! 1. Check the backup, the configuration, the archive, PostgreSQL and Kafka. Nothing has changed if this fails.
//! 2. Load PostgreSQL if it is empty. One that has survived is newer than the backup, so it stays.
//! 3. Make the manifest and the archive agree, and add the terms of the archive's journal to PostgreSQL.
//! 4. Replay clicks and journal on each group's state, and store the result as its seed.
//!
//! Every step is safe to repeat: after step 2, the database counts as one that has survived.

use clicktally_archive::ReportFiles;
use clicktally_database::reports::files::note_lost_files;
use clicktally_database::reports::impressions::{BATCHES_KEPT_DAYS, relist_batches};
use clicktally_proto::event_time::DAY_MS;
use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context, ensure};
use clicktally_archive::{
    ArchiveStore, CatalogueJournal, RelinkOptions, Relinked, mark_expired, note_lost_attribution, relink,
};
use clicktally_billing::error::BillingError;
use clicktally_billing::issue::{keep_announced_numbers, require_no_lost_invoices};
use clicktally_billing_privacy::PrivacyRequests;
use clicktally_database::audit::horizon::horizon;
use clicktally_database::audit::sign_in_links::forget_links;
use clicktally_database::audit::{AuditedRequest, add_requests};
use clicktally_database::billing::all_files;
use clicktally_database::dump::{Load, knows_schema};
use clicktally_database::privacy::reopen_erasures;
use clicktally_database::{AdvisoryLock, Database, LockSession, restoration};
use clicktally_kafka::{KafkaLog, KafkaLogSettings};
use clicktally_proto::click_log::ClickLog;
use clicktally_proto::command::{COMMAND_LEVEL, Decision, Rejection};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};
use clicktally_proto::text::time::parse_time;
use clicktally_raft_store::seed;
use clicktally_state::group_state::GroupState;
use serde::Serialize;

use super::catalogue::Reloaded;
use super::catch_up::CatchUp;
use super::folder::{Backup, StoredTable, local, name_of, state_file};
use super::seeds::seed_file;
use super::series::archive_copy_beside;
use super::take::terms_complete_to_ms;
use super::{keys, settings};
use crate::config::Config;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The nodes begin again with empty data folders.
    Everything,
    /// The nodes keep their data folders.
    Database,
}

#[derive(Debug, Clone, Default, Serialize)]
pub struct Restored {
    /// The value for `[cluster] restore`. `None`: the nodes keep their state.
    pub restore: Option<String>,
    pub backup_taken_at: String,
    /// False if the database had survived, and was kept.
    pub database_loaded: bool,
    pub rows_loaded: u64,
    pub archive_files_added: usize,
    pub archive_files_rebuilt: usize,
    pub archive_files_given_up: usize,
    pub campaigns: usize,
    pub clicks_replayed: u64,
    /// Revisions of terms that only the archive had.
    pub terms_added: usize,
    pub key_files_written: Vec<String>,
    /// What no restore brings back, if there was any.
    pub not_restored: Vec<String>,
    /// What an operator must still do.
    pub warnings: Vec<String>,
}

/// Verifies that the backup is complete and intact, and that this build reads it. Returns when it was taken.
///
/// # Errors
/// Names the first fault.
#[clicktally_proto::boxed]
pub async fn check(from: &str) -> anyhow::Result<String> {
    Ok(open(from).await?.contents.taken_at)
}

/// Reads the copy of the archive beside a backup, if it has one.
///
/// # Errors
/// Names the first damaged file.
#[clicktally_proto::boxed]
pub async fn check_archive_copy(from: &str) -> anyhow::Result<()> {
    let copy = archive_copy_beside(from);
    if local(&copy).is_some_and(|folder| !folder.exists()) {
        return Ok(());
    }
    let store = ArchiveStore::open(&copy)?;
    let damaged = if store.is_copy().await? { store.read_copy(None).await? } else { Vec::new() };
    ensure!(
        damaged.is_empty(),
        "{} files of {copy} are damaged or missing, such as {}: repair them with `clicktally backup --with-archive --read-all`",
        damaged.len(),
        damaged[0]
    );
    Ok(())
}

async fn open(from: &str) -> anyhow::Result<Backup> {
    let backup = Backup::open(from).await?;
    let is_known = knows_schema(backup.contents.schema_version);
    ensure!(is_known, "a newer release has migrated the backup's database: restore it with that release");
    for group in (0..backup.contents.groups).map(GroupId) {
        state_of(&backup, group).await?;
    }
    Ok(backup)
}

async fn state_of(backup: &Backup, group: GroupId) -> anyhow::Result<GroupState> {
    let content = backup.read(&state_file(group)).await?;
    let state = GroupState::read_from(group, &mut content.as_slice(), COMMAND_LEVEL);
    state.with_context(|| format!("the backup's state of group {}", group.0))
}

/// `decision` has the time of the restore.
///
/// # Errors
/// Name their remedy. The restore can then be repeated.
#[clicktally_proto::boxed]
pub async fn restore(config: &Config, from: &str, scope: Scope, decision: &Decision) -> anyhow::Result<Restored> {
    ensure!(decision.is_complete(), "{}", Rejection::Unsigned);
    let backup = open(from).await?;
    let (first_log, counted_log) = check_settings(config, &backup).await?;
    let archive = open_archive(config, &backup).await?;
    let database = Database::connect(&config.postgres.url).await?;
    let mut locks = exclude_nodes(&database).await?;
    let is_empty = check_database(&database, &backup).await?;
    let backup_ms = parse_time(&backup.contents.taken_at).context("the backup names no time")?;
    tracing::info!("checking that no node writes the archive");
    archive.require_no_writers(&format!("{} {}\n", decision.at_ms, std::process::id())).await?;
    let (kafka, present_log) = open_kafka(config).await?;

    let backup_taken_at = backup.contents.taken_at.clone();
    let mut restored = Restored { backup_taken_at, database_loaded: is_empty, ..Restored::default() };
    restored.warnings.extend(settings::differences(config, &backup).await?);
    // After a move, the copy in the backups is the archive.
    let damaged = if archive.is_copy().await? { archive.read_copy(None).await? } else { Vec::new() };
    if is_empty {
        keep_announced_numbers(&archive).await?;
        load(&database, &backup, &mut restored).await?;
    }
    let database = Database::connect_and_migrate(&config.postgres.url).await?;
    // The archive may be an older copy too, so it is searched again. No file that is rebuilt gets an erased person back.
    PrivacyRequests { database: &database, store: &archive }.reload().await?;
    reopen_erasures(&database).await?;
    forget_links(&database).await?;
    // The backup's settings have deleted these files. The present ones may be a mistake.
    let periods = settings::archive_periods(config, &backup).await?;
    mark_expired(&database, periods, expired_by_ms(&database, &archive, periods.archive_days, decision.at_ms).await?)
        .await?;
    let options = RelinkOptions {
        log: Some(&kafka),
        truncates_addresses: config.privacy.truncate_addresses,
        decision: Some(decision),
        damaged: &damaged,
        restored_log: Some(first_log),
    };
    note_files(relink(&database, &mut locks[0], &archive, options).await?, &mut restored);
    archive.end_copy().await?;
    archive.note_place(&database).await?;
    let with_files = ReportFiles::beside(&database, &archive);
    relist_batches(&with_files, backup_ms.saturating_sub(DAY_MS)..decision.at_ms).await?;
    let lost = note_lost_files(&with_files, &[]).await?;
    if let Some(first) = lost.first() {
        restored.warnings.push(format!(
            "the archive lacks the reports by ad of {} days, such as {first}: the nodes count them again from the raw clicks",
            lost.len()
        ));
    }
    restored.warnings.extend(note_lost_attribution(&database, &archive, &[]).await?);
    if present_log != counted_log {
        restoration::forget_sink_progress(&database).await?;
    }
    let (name, settings) = (name_of(decision.at_ms), config.group_settings());
    let catch_up = CatchUp { database: &database, archive: &archive, kafka, present_log, settings, decision };
    let (cluster, partitioner) = (backup.contents.cluster.parse()?, Partitioner::new(settings.groups));
    let mut reloaded = Reloaded::default();
    for group in (0..settings.groups).map(GroupId) {
        let journal = CatalogueJournal { store: archive.clone(), cluster, partitioner, group };
        let catalogue = reloaded.reload(&journal, &database, backup_ms).await?;
        if scope == Scope::Everything {
            let state = state_of(&backup, group).await?;
            let read_before = state.outcomes().read;
            let replayed = catch_up.run(state, catalogue).await;
            let (index, state) = replayed.with_context(|| format!("replaying group {}", group.0))?;
            archive.put(&seed_file(&name, group), seed::encode(index, &state)?).await?;
            restored.clicks_replayed += state.outcomes().read - read_before;
            restored.campaigns += state.campaigns().len();
        }
    }
    restored.restore = (scope == Scope::Everything).then_some(name);
    restored.not_restored = not_restored(&restored, reloaded.lost(backup_ms), present_log != counted_log);
    if is_empty && decision.at_ms.saturating_sub(backup_ms) > u64::from(BATCHES_KEPT_DAYS - 1) * DAY_MS {
        let lost = format!("impressions after the backup that were {BATCHES_KEPT_DAYS} days old at the loss");
        restored.not_restored.push(lost);
    }
    restored.terms_added = reloaded.terms_added;
    restored.warnings.extend(reloaded.warnings);
    restored.key_files_written = keys::put_back(config, &backup, &mut restored.warnings).await?;
    match require_no_lost_invoices(&database, &archive, &config.invoices.series).await {
        Err(lost @ BillingError::InvoicesLost { .. }) => restored.warnings.push(lost.to_string()),
        checked => checked?,
    }
    let Decision { by, reason, at_ms } = decision.clone();
    let path = format!("{from}: {reason}");
    let record = AuditedRequest { at_ms, caller: by, method: "RESTORE".to_owned(), path, status: 200 };
    // No node has the id 0, so restores have a chain of their own.
    add_requests(&database, 0, &[record]).await?;
    Ok(restored)
}

/// The horizon is the backup's, and files have expired since. The clock decides only about those that are gone already.
async fn expired_by_ms(database: &Database, archive: &ArchiveStore, days: u32, now_ms: u64) -> anyhow::Result<u64> {
    let limit_ms = horizon(database).await?.limit(now_ms);
    if days == 0 || limit_ms == now_ms {
        return Ok(limit_ms);
    }
    let present = BTreeSet::from_iter(archive.files("").await?);
    let oldest =
        all_files(database).await?.into_iter().filter(|file| present.contains(&file.file)).map(|file| file.hour).min();
    let due_ms = oldest.map_or(now_ms, |hour| hour.timestamp_millis().cast_unsigned() + u64::from(days) * DAY_MS);
    Ok(due_ms.clamp(limit_ms, now_ms))
}

fn not_restored(restored: &Restored, of_catalogue: String, is_kafka_lost: bool) -> Vec<String> {
    let (since, are_nodes_lost) = (&restored.backup_taken_at, restored.restore.is_some());
    let of_database = format!(
        "advertisers, insertion orders, attribution windows, webhooks, billing runs, invoices, payments, deposits, \
         adjustments, imports and audit records after {since}"
    );
    let kinds = [
        (are_nodes_lost, of_catalogue),
        (are_nodes_lost, "leases: wait two minutes after the loss, until all have expired".to_owned()),
        (restored.database_loaded, of_database),
        (is_kafka_lost, "clicks, verdicts and conversions that only the lost Kafka had".to_owned()),
    ];
    kinds.into_iter().filter_map(|(is_lost, what)| is_lost.then_some(what)).collect()
}

/// Returns the raw topic that the cluster began with, and the one that it counted at the backup.
async fn check_settings(config: &Config, backup: &Backup) -> anyhow::Result<(LogId, LogId)> {
    let (state, own) = (state_of(backup, GroupId(0)).await?, config.group_settings());
    ensure!(
        state.settings().is_some_and(|theirs| theirs.groups == own.groups && theirs.event_time == own.event_time),
        "[cluster] groups or [event_time] differ from the backup's: copy them from its configuration.toml"
    );
    let counted = state.log_id().context("the backup names no raw topic")?;
    Ok((state.adoptions().first().map_or(counted, |first| first.from), counted))
}

async fn open_archive(config: &Config, backup: &Backup) -> anyhow::Result<ArchiveStore> {
    let (location, id) = (config.archive_location(), &backup.contents.archive);
    let archive = ArchiveStore::open(&location)?;
    let found = archive.found_id().await?;
    ensure!(found.as_ref() == Some(id), "{location} is not the backup's archive {id}: correct [archive] location");
    Ok(archive)
}

/// The first lock is the compactor's.
async fn exclude_nodes(database: &Database) -> anyhow::Result<Vec<LockSession>> {
    use AdvisoryLock::{Archiver, CatalogWriter, Compactor, ConversionArchiver, VerdictArchiver, WindowWriter};
    let mut locks = Vec::new();
    for lock in [Compactor, Archiver, ConversionArchiver, VerdictArchiver, WindowWriter, CatalogWriter] {
        let taken = "a node or another restore is using this database: stop all nodes, wait 30 s, and try again";
        locks.push(database.try_lock(lock).await?.context(taken)?);
    }
    Ok(locks)
}

/// Returns whether the database is empty. Any other must be the backup's own, and no older.
async fn check_database(database: &Database, backup: &Backup) -> anyhow::Result<bool> {
    if database.schema_version().await? == 0 {
        return Ok(true);
    }
    let remedy = "set [postgres] url to a new, empty database";
    let is_own = restoration::owner(database).await?.is_some_and(|owner| owner.to_string() == backup.contents.cluster);
    ensure!(is_own, "the database has tables, and is not that of the backup's cluster: {remedy}");
    let is_newer = terms_complete_to_ms(database).await? >= backup.contents.terms_complete_to_ms;
    ensure!(is_newer, "the database is older than the backup: {remedy}");
    Ok(false)
}

/// Creates the topics that are missing. Returns the id of the raw one.
async fn open_kafka(config: &Config) -> anyhow::Result<(Arc<KafkaLog>, LogId)> {
    let kafka = KafkaLog::connect(KafkaLogSettings {
        connection: config.log.connection(),
        partitioner: Partitioner::new(config.cluster.groups),
        replication: config.log.copies(),
        fetch: config.log.fetch,
    })?;
    let kafka = kafka.keeping_windows(config.log.window_counts_days);
    kafka.ensure_topics().await.with_context(|| format!("Kafka at {}", config.log.brokers))?;
    let log = kafka.log_id().await?.context("a restore needs Kafka 2.8 or newer, which gives each topic an id")?;
    Ok((Arc::new(kafka), log))
}

async fn load(database: &Database, backup: &Backup, restored: &mut Restored) -> anyhow::Result<()> {
    tracing::info!(tables = backup.contents.tables.len(), "loading PostgreSQL");
    let mut load = Load::begin(database, backup.contents.schema_version).await?;
    for StoredTable { table, files } in &backup.contents.tables {
        let name = format!("{}.{}", table.schema, table.name.escape_debug());
        if !load.has(table) {
            restored.warnings.push(format!("the table {name} is not one of clicktally's, and stays in the backup"));
            continue;
        }
        for file in files {
            let part = zstd::decode_all(backup.read(file).await?.as_slice())?;
            restored.rows_loaded += load.add(table, &part).await.with_context(|| format!("loading {name}"))?;
        }
    }
    Ok(load.commit().await?)
}

fn note_files(relinked: Relinked, restored: &mut Restored) {
    let Relinked { added, rebuilt, given_up, days, unknown_imports, .. } = relinked;
    (restored.archive_files_added, restored.archive_files_rebuilt) = (added, rebuilt);
    restored.archive_files_given_up = given_up.len();
    if let Some(first) = given_up.first() {
        let (files, days) = (given_up.len(), Vec::from_iter(days.iter().map(ToString::to_string)).join(", "));
        restored.warnings.push(format!(
            "{files} archive files are gone and were given up, such as {first}, so these days lack records: {days}. If a \
             copy has the files, put them back, and repeat the restore before you start a node"
        ));
    }
    if unknown_imports > 0 {
        restored.warnings.push(format!("{unknown_imports} archive files are of later imports: repeat those imports"));
    }
}

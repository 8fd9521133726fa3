//! `clicktally import`: history from the logs of other programs, for the batch.
//!
//! *Reads* the logs. *Writes* the archive, and which logs were imported. *Promises*: every row is imported with its own
//! time, or named with its reason; a log that was imported is not imported again. *On restart* the log begins again.
//! Its clicks are billed once, because each has the same identity.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use clicktally_agent::foreign_log::{CampaignIfNone, LogFile, LogOptions};
use clicktally_agent::load::playback::totals::{Ledger, RowGroup};
use clicktally_billing::archive::{ArchiveStore, Importer};
use clicktally_database::billing::{imported_at, note_import};
use clicktally_database::{AdvisoryLock, Database};
use clicktally_foreign_logs::click_row::ClickRow;
use clicktally_foreign_logs::log_reader::LogRow;
use clicktally_node::config::Config;
use clicktally_node::jobs::cluster_file::require_own_database;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use sha2::{Digest, Sha256};

#[derive(Debug, Clone, Args)]
pub struct ImportOptions {
    /// The log files to import, of any age.
    #[arg(value_name = "FILE", required = true)]
    pub from: Vec<PathBuf>,
    /// The source of the clicks, as [[sources]] names it. A click that the source has sent with the same event_id, too,
    /// is billed once.
    #[arg(long, default_value = "anonymous")]
    pub source: String,
    /// Writes every row that was not imported: a JSON line each, {"line", "reason", "detail"}.
    #[arg(long, value_name = "FILE")]
    pub skipped: Option<PathBuf>,
    #[command(flatten)]
    pub log: LogOptions,
    #[command(flatten)]
    pub campaign: CampaignIfNone,
}

#[derive(Debug, Serialize)]
pub struct ImportedLog {
    pub file: String,
    pub rows: u64,
    pub clicks: u64,
    /// The days that `billing run` is to count again.
    pub days: String,
    /// When the same bytes were imported before. Then nothing has changed.
    pub was_imported_at: Option<String>,
    pub skipped: Vec<RowGroup>,
}

impl ImportedLog {
    pub fn is_whole(&self) -> bool {
        self.skipped.iter().all(|group| !group.is_fault)
    }
}

/// One log after the other.
///
/// # Errors
/// What was imported before an error stays, and a repeat changes nothing of it.
pub async fn run(config: &Config, options: &ImportOptions) -> anyhow::Result<Vec<ImportedLog>> {
    let database = Database::connect_and_migrate(&config.postgres.url).await?;
    require_own_database(&config.node.data_dir, &database).await?;
    let store = ArchiveStore::open_own(&config.archive_location(), &database).await?;
    let mut imported = Vec::new();
    for path in &options.from {
        let sha256 = sha256_of(path).with_context(|| format!("cannot read {}", path.display()))?;
        let file = path.display().to_string();
        if let Some(at_ms) = imported_at(&database, &sha256).await? {
            let was_imported_at = Some(format_time(at_ms));
            imported.push(ImportedLog {
                file,
                rows: 0,
                clicks: 0,
                days: String::new(),
                was_imported_at,
                skipped: Vec::new(),
            });
            continue;
        }
        let session = database.try_lock(AdvisoryLock::Importer).await?;
        let session = session.context("another import is running: repeat this when it is done")?;
        let importer = Importer::start(session, store.clone(), Partitioner::new(config.cluster.groups)).await?;
        let log = import(path, options, importer).await?;
        note_import(&database, &sha256, &file, log.clicks).await?;
        imported.push(log);
    }
    Ok(imported)
}

async fn import(path: &Path, options: &ImportOptions, mut importer: Importer) -> anyhow::Result<ImportedLog> {
    let mut log = LogFile::open(path.to_owned(), options.log.rules(None)?)?;
    log.read_ahead()?;
    let campaign = options.campaign.id()?;
    let mut ledger = Ledger::new(0, options.skipped.as_deref())?;
    while let Some(row) = log.next_row()? {
        ledger.read_row();
        match row {
            LogRow::Skipped { line, reason } => {
                ledger.skip(line, &reason.group(), &reason.to_string(), reason.is_fault())?;
            }
            LogRow::Click(row) => {
                ledger.played(row.campaign.is_some(), row.is_address_left_out);
                importer.add(click_of(row, &campaign, &options.source)).await?;
            }
        }
    }
    let totals = ledger.finish()?;
    let imported = importer.finish().await?;
    let days = imported.days.first().zip(imported.days.last());
    Ok(ImportedLog {
        file: path.display().to_string(),
        rows: totals.rows,
        clicks: imported.clicks,
        days: days.map(|(first, last)| format!("{first} to {last}")).unwrap_or_default(),
        was_imported_at: None,
        skipped: totals.skipped,
    })
}

fn click_of(row: ClickRow, campaign_if_none: &TextId, source: &str) -> Click {
    let campaign = row.campaign.unwrap_or_else(|| campaign_if_none.clone());
    Click {
        click_id: ClickId::foreign(source, campaign.id, &row.event_id).0,
        campaign_id: campaign.id,
        ad_id: row.ad.id,
        event_time_ms: row.time_ms,
        ingest_time_ms: row.time_ms,
        event_id: row.event_id,
        source: source.to_owned(),
        user_id: row.user_id,
        ip_address: row.ip_address,
        user_agent: row.user_agent,
        device_type: row.device_type,
        country: row.country,
        ad_text: row.ad.text,
        campaign_text: campaign.text,
        ..Click::default()
    }
}

fn sha256_of(path: &Path) -> io::Result<String> {
    let mut hasher = Sha256::new();
    io::copy(&mut File::open(path)?, &mut hasher)?;
    Ok(hex::encode(hasher.finalize()))
}

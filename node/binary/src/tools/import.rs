//! `clicktally import`: history from the logs of other programs, for the batch.
//!
//! *Reads* the logs, and the catalogue of ads. *Writes* the archive, and which logs were imported. *Promises*: every row
//! is imported with its own time, or named with its reason. A repeat changes nothing, and a repeat with other options
//! replaces the import. *On restart* the log begins again: an unfinished import does not count.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use clicktally_agent::foreign_log::{AdCatalogue, CampaignIfNone, LogFile, LogOptions};
use clicktally_agent::load::playback::totals::{Ledger, RowGroup};
use clicktally_agent::token::TokenOptions;
use clicktally_billing::BillingError;
use clicktally_billing::archive::{ArchiveStore, Importer};
use clicktally_billing::batch::{CAMPAIGNS_NAMED_MAX, wait_until_terms_exported};
use clicktally_database::billing::imports::{NewImport, earlier_import};
use clicktally_database::catalog::{Attributions, all_terms, attribute_clicks};
use clicktally_database::{AdvisoryLock, Database};
use clicktally_foreign_logs::click_row::ClickRow;
use clicktally_foreign_logs::log_reader::LogRow;
use clicktally_node::config::Config;
use clicktally_node::jobs::cluster_file::require_own_database;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::{CampaignId, ClickId};
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use sha2::{Digest, Sha256};

/// Rows that get their campaigns from the catalogue at once.
const ROWS_ATTRIBUTED_MAX: usize = 10_000;
/// A campaign may have been created a moment ago. An import needs no running cluster, so it does not wait longer.
const TERMS_WAIT: Duration = Duration::from_secs(5);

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
    /// URL of a node, for the campaigns of ads. Default: the node of the configuration.
    #[arg(long, env = "CLICKTALLY_URL")]
    pub url: Option<String>,
    #[command(flatten)]
    pub token: TokenOptions,
}

#[derive(Debug, Default, Serialize)]
pub struct ImportedLog {
    pub file: String,
    pub rows: u64,
    pub clicks: u64,
    /// Those of them that cost nothing, because their campaign has no terms at their time.
    pub clicks_without_terms: u64,
    /// Some of their campaigns.
    pub campaigns_without_terms: BTreeSet<String>,
    /// Clicks of earlier imports of the same bytes that no longer count.
    pub replaced_clicks: u64,
    /// The days that `billing run` is to count again.
    pub days: String,
    /// When the same bytes were imported in the same way before. Then nothing has changed.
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
/// The logs that were imported before an error stay, and a repeat changes nothing of them.
pub async fn run(config: &Config, options: &ImportOptions) -> anyhow::Result<Vec<ImportedLog>> {
    let database = Database::connect_and_migrate(&config.postgres.url).await?;
    require_own_database(&config.node.data_dir, &database).await?;
    let store = ArchiveStore::open_own(&config.archive_location(), &database).await?;
    let scheme = if config.node.tls_certificate.is_empty() { "http" } else { "https" };
    let url = options.url.clone().unwrap_or_else(|| format!("{scheme}://{}", config.node.http_listen));
    let mut catalogue = AdCatalogue::new(&url, options.token.client()?);
    let terms_from_ms = first_terms(&database, config.cluster.groups).await?;
    let how = format!("{:?}", (&options.source, &options.log, &options.campaign));
    let mut imported = Vec::new();
    for path in &options.from {
        let sha256 = sha256_of(path).with_context(|| format!("cannot read {}", path.display()))?;
        let file = path.display().to_string();
        let new = NewImport { sha256: &sha256, file: &file, options: &how };
        if let Some(earlier) = earlier_import(&database, new).await? {
            if !earlier.is_replaceable {
                tracing::warn!("{file} is left as a previous release imported it: withdraw wrong clicks by verdicts");
            }
            let was_imported_at = Some(format_time(earlier.at_ms));
            imported.push(ImportedLog { file, was_imported_at, ..ImportedLog::default() });
            continue;
        }
        let log = LogFile::open(path.clone(), options.log.rules(None)?)?;
        let session = database.try_lock(AdvisoryLock::Importer).await?;
        let session = session.context("another import is running: repeat this when it is done")?;
        let import = LogImport {
            database: &database,
            source: &options.source,
            catalogue: &mut catalogue,
            terms_from_ms: &terms_from_ms,
            importer: Importer::start(session, store.clone(), Partitioner::new(config.cluster.groups), new).await?,
            ledger: Ledger::new(0, options.skipped.as_deref())?,
            lacks_campaigns: false,
            result: ImportedLog { file, ..ImportedLog::default() },
        };
        imported.push(import.run(log, options.campaign.id()?).await?);
    }
    Ok(imported)
}

/// From when each campaign has terms.
async fn first_terms(database: &Database, groups: u16) -> anyhow::Result<BTreeMap<CampaignId, UnixMillis>> {
    match wait_until_terms_exported(database, groups, SystemClock.now_ms(), TERMS_WAIT).await {
        Ok(_) | Err(BillingError::TermsBehind { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    let mut first = BTreeMap::new();
    for terms in all_terms(database).await? {
        let from_ms = first.entry(terms.campaign_id.cast_unsigned()).or_insert(UnixMillis::MAX);
        *from_ms = terms.effective_from_ms.min(*from_ms);
    }
    Ok(first)
}

/// The import of one log.
struct LogImport<'a> {
    database: &'a Database,
    source: &'a str,
    catalogue: &'a mut AdCatalogue,
    terms_from_ms: &'a BTreeMap<CampaignId, UnixMillis>,
    importer: Importer,
    ledger: Ledger,
    lacks_campaigns: bool,
    result: ImportedLog,
}

impl LogImport<'_> {
    async fn run(mut self, mut log: LogFile, campaign_if_none: Option<TextId>) -> anyhow::Result<ImportedLog> {
        log.read_ahead()?;
        let mut without_campaign = Vec::new();
        while let Some(row) = log.next_row()? {
            self.ledger.read_row();
            match row {
                LogRow::Skipped { line, reason } => {
                    self.ledger.skip(line, &reason.group(), &reason.to_string(), reason.is_fault())?;
                }
                LogRow::Click(row) => match row.campaign.clone().or_else(|| campaign_if_none.clone()) {
                    Some(campaign) => self.add(row, campaign).await?,
                    None => without_campaign.push(row),
                },
            }
            if without_campaign.len() == ROWS_ATTRIBUTED_MAX {
                self.attribute(std::mem::take(&mut without_campaign)).await?;
            }
        }
        self.attribute(without_campaign).await?;
        let totals = self.ledger.finish()?;
        let imported = self.importer.finish(self.lacks_campaigns).await?;
        let days = imported.days.first().zip(imported.days.last());
        Ok(ImportedLog {
            rows: totals.rows,
            clicks: imported.clicks,
            replaced_clicks: imported.replaced_clicks,
            days: days.map(|(first, last)| format!("{first} to {last}")).unwrap_or_default(),
            skipped: totals.skipped,
            ..self.result
        })
    }

    /// A row keeps the campaign that the catalogue first gave it, so it is one click even after its ad has moved.
    async fn attribute(&mut self, rows: Vec<ClickRow>) -> anyhow::Result<()> {
        let source = self.source;
        let key = |row: &ClickRow| (ClickId::foreign(source, 0, &row.event_id), row.ad.id);
        let mut offered = Attributions::new();
        for row in &rows {
            let campaign = self.catalogue.campaign_of(&row.ad).await;
            let campaign = campaign.context("rows name no campaign, and --campaign-id is not given")?;
            offered.extend(campaign.map(|campaign| (key(row), campaign.written())));
        }
        let campaigns = attribute_clicks(self.database, &offered).await?;
        for row in rows {
            if let Some(campaign) = campaigns.get(&key(&row)) {
                self.add(row, TextId::of(campaign)?).await?;
            } else {
                self.lacks_campaigns = true;
                self.ledger.skip_without_campaign(&row)?;
            }
        }
        Ok(())
    }

    async fn add(&mut self, row: ClickRow, campaign: TextId) -> anyhow::Result<()> {
        self.ledger.played(row.campaign.is_some(), row.is_address_left_out);
        if self.terms_from_ms.get(&campaign.id).is_none_or(|from_ms| row.time_ms < *from_ms) {
            self.result.clicks_without_terms += 1;
            if self.result.campaigns_without_terms.len() < CAMPAIGNS_NAMED_MAX {
                self.result.campaigns_without_terms.insert(campaign.written());
            }
        }
        Ok(self.importer.add(row.line, click_of(row, campaign, self.source)).await?)
    }
}

fn click_of(row: ClickRow, campaign: TextId, source: &str) -> Click {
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
        region: row.region,
        ad_format: row.ad_format,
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

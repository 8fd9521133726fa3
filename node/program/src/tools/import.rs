//! `clicktally import`: history from the logs of other programs, for the batch.
//!
//! *Reads* the logs, and the catalogue of ads. *Writes* the archive, and which logs were imported. *Promises*: every row
//! passes the gate of capture and is imported with its own time, or is named with its reason. A repeat changes
//! nothing, and a repeat with other options replaces the import.
//! *On restart* the log begins again: an unfinished import does not count.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, ValueEnum};
use clicktally_agent::foreign_log::{AdCatalogue, CampaignIfNone, LogFile, LogOptions, Rereadable, click_json};
use clicktally_agent::load::playback::totals::{Ledger, RowGroup, create_list};
use clicktally_agent::token::TokenOptions;
use clicktally_agent::watch::opening::{BEGINNING_BYTES_MAX, run_id};
use clicktally_archive::{ArchiveStore, Importer, Overlaps, ROWS_COMPARED_MAX, Undecided};
use clicktally_billing::BillingError;
use clicktally_billing::batch::{CAMPAIGNS_NAMED_MAX, wait_until_terms_exported};
use clicktally_capture::batch::Batch;
use clicktally_capture::click_fields::{ClickRefusal, IncomingClick};
use clicktally_capture::local_gate::LocalGate;
use clicktally_capture::origin::Origin;
use clicktally_database::billing::expired_files::expired_days;
use clicktally_database::billing::imports::{NewImport, counted_clicks, earlier_import};
use clicktally_database::catalog::{Attributions, all_terms, attribute_clicks};
use clicktally_database::privacy::load_hidden;
use clicktally_database::{AdvisoryLock, Database, Day};
use clicktally_foreign_logs::click_row::ClickRow;
use clicktally_foreign_logs::log_reader::LogRow;
use clicktally_kafka::{KafkaLog, KafkaLogSettings};
use clicktally_node::config::Config;
use clicktally_node::jobs::cluster_file::require_own_database;
use clicktally_node::rules::with_rules;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::{CampaignId, ClickId};
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::text::time::format_time;
use serde::Serialize;

use super::local_gate::local_gate;

/// Rows that get their campaigns from the catalogue at once.
const ROWS_ATTRIBUTED_MAX: usize = 10_000;
/// A campaign may have been created a moment ago. An import needs no running cluster, so it does not wait longer.
const TERMS_WAIT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Args)]
pub struct ImportOptions {
    /// The log files to import, of any age.
    #[arg(value_name = "FILE", required = true)]
    pub from: Vec<PathBuf>,
    /// The source of the clicks, as [[sources]] names it.
    #[arg(long, default_value = "anonymous")]
    pub source: String,
    /// The --name of the watcher that has read these logs. Rows without an event_id get the ids that it gave them, so
    /// no row is undecided. Pass whole files, and the watcher's source as --source.
    #[arg(long, value_name = "NAME")]
    pub watched_by: Option<String>,
    /// Decides the rows that may be clicks which count already, if their fields do not tell. Default: refuse the log.
    #[arg(long, value_enum)]
    pub overlap: Option<Overlap>,
    /// Writes every row that was not imported: a JSON line each, {"line", "reason", "detail", "file"}.
    #[arg(long, value_name = "FILE")]
    pub skipped: Option<PathBuf>,
    /// Shows what would be imported and skipped, and changes nothing.
    #[arg(long)]
    pub dry_run: bool,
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

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Overlap {
    /// They are those clicks.
    Same,
    /// They are further clicks, as in the log of another server.
    Separate,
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
    /// Clicks whose id is made of their line.
    pub clicks_without_event_id: u64,
    /// Clicks that had come another way already, with another source or id. They count once.
    pub known_clicks: u64,
    /// Clicks that have the `event_id` of a click with another visitor and time. They count as further clicks.
    pub shared_event_ids: u64,
    /// Clicks that were imported without their `ip_address`, which is not valid.
    pub clicks_without_address: u64,
    /// For each optional field, the clicks whose value of it could not be used.
    pub dropped_fields: BTreeMap<&'static str, u64>,
    /// Clicks of earlier imports of the same bytes that no longer count.
    pub replaced_clicks: u64,
    /// The days that `billing run` is to count again.
    pub days: String,
    /// Those of them whose files have expired. Their clicks are never billed.
    pub expired_days: Vec<Day>,
    /// When the same bytes were imported in the same way before. Then nothing has changed.
    pub was_imported_at: Option<String>,
    pub skipped: Vec<RowGroup>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

impl ImportedLog {
    /// True if no click of this log counts.
    pub fn is_empty(&self) -> bool {
        self.clicks == 0 && self.was_imported_at.is_none()
    }

    pub fn is_whole(&self) -> bool {
        !self.is_empty() && self.expired_days.is_empty() && self.skipped.iter().all(|group| !group.is_fault)
    }
}

/// What the imports of one command share.
pub struct Imports<'a> {
    options: &'a ImportOptions,
    database: Database,
    store: ArchiveStore,
    catalogue: AdCatalogue,
    terms_from_ms: BTreeMap<CampaignId, UnixMillis>,
    gate: LocalGate,
    log: Arc<KafkaLog>,
    skipped: Option<File>,
}

impl<'a> Imports<'a> {
    /// # Errors
    /// PostgreSQL or the archive cannot be used, or `--skipped` cannot be written.
    pub async fn open(config: &Config, options: &'a ImportOptions) -> anyhow::Result<Imports<'a>> {
        let postgres = &config.postgres.url;
        let database = if options.dry_run {
            Database::connect_to_read(postgres).await?
        } else {
            Database::connect_and_migrate(postgres).await?
        };
        require_own_database(&config.node.data_dir, &database).await?;
        let config = &with_rules(config, &database).await?;
        let scheme = if config.node.tls_certificate.is_empty() { "http" } else { "https" };
        let url = options.url.clone().unwrap_or_else(|| format!("{scheme}://{}", config.node.http_listen));
        let (connection, partitioner) = (config.log.connection(), Partitioner::new(config.cluster.groups));
        let log = KafkaLog::connect(KafkaLogSettings {
            connection,
            partitioner,
            replication: None,
            fetch: config.log.fetch,
        })?;
        Ok(Imports {
            log: Arc::new(log),
            options,
            store: ArchiveStore::open_shared(&config.archive_location(), &database).await?,
            catalogue: AdCatalogue::new(&url, options.token.client()?),
            terms_from_ms: first_terms(&database, config.cluster.groups).await?,
            gate: local_gate(config, &options.source, load_hidden(&database).await?),
            skipped: options.skipped.as_deref().map(|list| create_list(list, &options.from)).transpose()?,
            database,
        })
    }

    /// # Errors
    /// Nothing of this log counts then. Logs that were imported before stay.
    pub async fn import(&mut self, path: &Path) -> anyhow::Result<ImportedLog> {
        let ImportOptions { source, watched_by, overlap, log: reading, campaign, .. } = self.options;
        let (input, file) = (Rereadable::open(path)?, path.display().to_string());
        let (sha256, beginning) = (input.sha256()?, input.beginning(BEGINNING_BYTES_MAX)?);
        let watched = watched_by.as_deref().map(|watcher| run_id(watcher, &beginning));
        let mut log = LogFile::of(&input, reading.rules(watched.as_deref())?)?;
        let undecided = match overlap {
            None => Undecided::Refuse,
            Some(Overlap::Same) => Undecided::Same,
            Some(Overlap::Separate) => Undecided::Separate,
        };
        let how = format!("{:?}{}{}", (source, reading, campaign), watched.unwrap_or_default(), undecided.as_option());
        let new = NewImport { sha256: &sha256, file: &file, options: &how };
        let ledger = Ledger::new(0, file.clone(), self.skipped.as_ref().map(File::try_clone).transpose()?);
        if let Some(earlier) = earlier_import(&self.database, new).await? {
            if !earlier.is_replaceable {
                tracing::warn!("{file} is left as a previous release imported it: withdraw wrong clicks by verdicts");
            }
            let was_imported_at = Some(format_time(earlier.at_ms));
            return Ok(ImportedLog { file, was_imported_at, ..rows_left_out(log, ledger)? });
        }
        log.read_ahead()?;
        let mut importer = None;
        if !self.options.dry_run {
            let session = self.database.try_lock(AdvisoryLock::Importer).await?;
            let session = session.context("another import is running: repeat this when it is done")?;
            importer =
                Some(Importer::start(session, &self.database, self.store.clone(), self.gate.partitioner, new).await?);
        }
        let import = LogImport {
            database: &self.database,
            gate: &self.gate,
            catalogue: &mut self.catalogue,
            terms_from_ms: &self.terms_from_ms,
            importer,
            days: BTreeSet::new(),
            ledger,
            is_incomplete: false,
            overlaps: Overlaps::new(&self.database, &self.store, &sha256, undecided),
            log: &self.log,
            waiting: Default::default(),
            result: ImportedLog { file, dry_run: self.options.dry_run, ..ImportedLog::default() },
        };
        import.run(log, &sha256, campaign.id()?).await
    }
}

/// For a log that was imported before. Its faulty rows are still missing, so a repeat names them again.
fn rows_left_out(mut log: LogFile, mut ledger: Ledger) -> anyhow::Result<ImportedLog> {
    while let Some(row) = log.next_row()? {
        ledger.read_row();
        match row {
            LogRow::Click(_) => ledger.played(true, false),
            LogRow::Skipped { line, reason } => {
                ledger.skip(line, &reason.group(), &reason.to_string(), reason.is_fault())?
            }
        }
    }
    let totals = ledger.finish()?;
    Ok(ImportedLog { rows: totals.rows, skipped: totals.skipped, ..ImportedLog::default() })
}

/// `campaign` counts if the row names none.
pub fn admit_row(
    gate: &LocalGate,
    row: &ClickRow,
    campaign: &TextId,
    now_ms: UnixMillis,
) -> Result<Click, ClickRefusal> {
    let batch = Batch { campaign_of: &|_, _| Some(campaign.clone()), ..gate.batch(Origin::Imported, now_ms) };
    let json = click_json(row);
    gate.gate.admit(vec![IncomingClick::read(json.as_bytes())], &batch, Vec::new()).only().map(|(click, _)| click)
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
    gate: &'a LocalGate,
    catalogue: &'a mut AdCatalogue,
    terms_from_ms: &'a BTreeMap<CampaignId, UnixMillis>,
    /// `None` in a dry run.
    importer: Option<Importer>,
    days: BTreeSet<Day>,
    ledger: Ledger,
    /// A repeat may take more rows, with another catalogue, other keys or at a later time.
    is_incomplete: bool,
    overlaps: Overlaps,
    log: &'a Arc<KafkaLog>,
    /// The clicks that are not compared with known ones yet, and their lines.
    waiting: (Vec<u64>, Vec<Click>),
    result: ImportedLog,
}

impl LogImport<'_> {
    async fn run(
        mut self,
        mut log: LogFile,
        sha256: &str,
        campaign_if_none: Option<TextId>,
    ) -> anyhow::Result<ImportedLog> {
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
        self.store_waiting().await?;
        let totals = self.ledger.finish()?;
        if let Some(importer) = self.importer {
            let imported = importer.finish(self.is_incomplete).await?;
            (self.result.clicks, self.result.replaced_clicks) = (imported.clicks, imported.replaced_clicks);
            self.days.extend(imported.days);
        } else {
            self.result.replaced_clicks = counted_clicks(self.database, sha256).await?;
        }
        self.result.expired_days = expired_days(self.database).await?;
        self.result.expired_days.retain(|day| self.days.contains(day));
        let days = self.days.first().zip(self.days.last());
        Ok(ImportedLog {
            rows: totals.rows,
            known_clicks: self.overlaps.known_clicks,
            shared_event_ids: self.overlaps.shared_event_ids,
            clicks_without_address: totals.played_without_address,
            days: days.map(|(first, last)| format!("{first} to {last}")).unwrap_or_default(),
            skipped: totals.skipped,
            ..self.result
        })
    }

    /// A row keeps the campaign that the catalogue first gave it, so it is one click even after its ad has moved.
    async fn attribute(&mut self, rows: Vec<ClickRow>) -> anyhow::Result<()> {
        let source = self.gate.source.as_str();
        let key = |row: &ClickRow| (ClickId::foreign(source, 0, &row.event_id), row.ad.id);
        let mut offered = Attributions::new();
        for row in &rows {
            let campaign = self.catalogue.campaign_at(&row.ad, row.time_ms).await;
            let campaign = campaign.context("rows name no campaign, and --campaign-id is not given")?;
            offered.extend(campaign.map(|campaign| (key(row), campaign.written())));
        }
        let campaigns = if self.result.dry_run { offered } else { attribute_clicks(self.database, &offered).await? };
        for row in rows {
            if let Some(campaign) = campaigns.get(&key(&row)) {
                self.add(row, TextId::of(campaign)?).await?;
            } else {
                self.is_incomplete = true;
                self.ledger.skip_without_campaign(&row)?;
            }
        }
        Ok(())
    }

    async fn add(&mut self, row: ClickRow, campaign: TextId) -> anyhow::Result<()> {
        let click = match admit_row(self.gate, &row, &campaign, SystemClock.now_ms()) {
            Ok(click) => click,
            Err(refusal) => {
                self.is_incomplete = true;
                let group = format!("{} unusable", refusal.field().unwrap_or("row"));
                return self.ledger.skip(row.line, &group, &refusal.to_string(), true);
            }
        };
        self.ledger.played(row.campaign.is_some(), row.is_address_left_out);
        row.dropped.iter().for_each(|(field, _)| *self.result.dropped_fields.entry(field).or_default() += 1);
        self.result.clicks_without_event_id += u64::from(!row.has_own_event_id);
        if self.terms_from_ms.get(&campaign.id).is_none_or(|from_ms| row.time_ms < *from_ms) {
            self.result.clicks_without_terms += 1;
            if self.result.campaigns_without_terms.len() < CAMPAIGNS_NAMED_MAX {
                self.result.campaigns_without_terms.insert(campaign.written());
            }
        }
        self.waiting.0.push(row.line);
        self.waiting.1.push(click);
        if self.waiting.0.len() == ROWS_COMPARED_MAX { self.store_waiting().await } else { Ok(()) }
    }

    async fn store_waiting(&mut self) -> anyhow::Result<()> {
        let (lines, mut clicks) = std::mem::take(&mut self.waiting);
        // Older history needs no Kafka, because capture has refused its clicks for a day.
        let oldest_posted_ms = SystemClock.now_ms().saturating_sub(self.gate.behind_max_ms + DAY_MS);
        let log = clicks.iter().any(|click| click.event_time_ms > oldest_posted_ms).then(|| Arc::clone(self.log));
        self.overlaps.resolve(&mut clicks, log).await?;
        for (line, click) in lines.into_iter().zip(clicks) {
            if let Some(importer) = &mut self.importer {
                importer.add(line, click).await?;
            } else {
                self.result.clicks += 1;
                self.days.extend(Day::of(click.event_time_ms));
            }
        }
        Ok(())
    }
}

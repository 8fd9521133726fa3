//! `clicktally import`: history from the logs of other programs, for the batch.
//!
//! *Reads* the logs, and the catalogue of ads. *Writes* the archive, and which logs were imported. *Promises*: every row
//! passes the gate of capture and is imported with its own time, or is named with its reason. A repeat changes
//! nothing, and a repeat with other options replaces the import.
//! *On restart* the log begins again: an unfinished import does not count.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use clicktally_agent::foreign_log::{AdCatalogue, CampaignIfNone, LogFile, LogOptions, Rereadable, click_json};
use clicktally_agent::load::playback::totals::{Ledger, RowGroup, create_list};
use clicktally_agent::token::TokenOptions;
use clicktally_agent::watch::opening::{BEGINNING_BYTES_MAX, run_id};
use clicktally_archive::{ArchiveStore, Importer};
use clicktally_billing::BillingError;
use clicktally_billing::batch::{CAMPAIGNS_NAMED_MAX, wait_until_terms_exported};
use clicktally_capture::arrival::Arrival;
use clicktally_capture::click_fields::{ClickRefusal, IncomingClick, check};
use clicktally_capture::enrichment::Enrichment;
use clicktally_database::billing::expired_files::expired_days;
use clicktally_database::billing::imports::{NewImport, counted_clicks, earlier_import, overlapping_imports};
use clicktally_database::catalog::{Attributions, all_terms, attribute_clicks};
use clicktally_database::privacy::load_hidden;
use clicktally_database::{AdvisoryLock, Database, Day};
use clicktally_foreign_logs::click_row::ClickRow;
use clicktally_foreign_logs::log_reader::LogRow;
use clicktally_node::config::Config;
use clicktally_node::jobs::cluster_file::require_own_database;
use clicktally_node::rules::with_rules;
use clicktally_privacy::Hidden;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::{EventTimeRules, UnixMillis};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::{CampaignId, ClickId};
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::text::time::format_time;
use serde::Serialize;

use super::click_checks::ClickChecks;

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
    /// The --name of the watcher that has read these logs. Rows without an event_id get the ids that it gave them, so
    /// each counts once. Pass whole files, and the watcher's source as --source.
    #[arg(long, value_name = "NAME")]
    pub watched_by: Option<String>,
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

#[derive(Debug, Default, Serialize)]
pub struct ImportedLog {
    pub file: String,
    pub rows: u64,
    pub clicks: u64,
    /// Those of them that cost nothing, because their campaign has no terms at their time.
    pub clicks_without_terms: u64,
    /// Some of their campaigns.
    pub campaigns_without_terms: BTreeSet<String>,
    /// Clicks whose id is made of their line. They count again if they arrive with another id.
    pub clicks_without_event_id: u64,
    /// Some other imported logs that have clicks of the same time as those.
    pub overlaps: Vec<String>,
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
    gate: Gate,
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
        Ok(Imports {
            options,
            store: ArchiveStore::open_shared(&config.archive_location(), &database).await?,
            catalogue: AdCatalogue::new(&url, options.token.client()?),
            terms_from_ms: first_terms(&database, config.cluster.groups).await?,
            gate: Gate::of(config, &options.source, load_hidden(&database).await?),
            skipped: options.skipped.as_deref().map(|list| create_list(list, &options.from)).transpose()?,
            database,
        })
    }

    /// # Errors
    /// Nothing of this log counts then. Logs that were imported before stay.
    pub async fn import(&mut self, path: &Path) -> anyhow::Result<ImportedLog> {
        let ImportOptions { source, watched_by, log: reading, campaign, .. } = self.options;
        let (input, file) = (Rereadable::open(path)?, path.display().to_string());
        let (sha256, beginning) = (input.sha256()?, input.beginning(BEGINNING_BYTES_MAX)?);
        let watched = watched_by.as_deref().map(|watcher| run_id(watcher, &beginning));
        let mut log = LogFile::of(&input, reading.rules(watched.as_deref())?)?;
        let how = format!("{:?}{}", (source, reading, campaign), watched.unwrap_or_default());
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
            times_without_event_id_ms: None,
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

/// What a node does with a posted click, except that a click may have any age.
pub struct Gate {
    source: String,
    partitioner: Partitioner,
    /// One for each group.
    rules: Vec<EventTimeRules>,
    enrichment: Enrichment,
    checks: ClickChecks,
}

impl Gate {
    pub fn of(config: &Config, source: &str, hidden: Hidden) -> Gate {
        let enrichment = config.enrichment().inspect_err(|error| tracing::warn!("no place is filled in: {error:#}"));
        Gate {
            source: source.to_owned(),
            partitioner: Partitioner::new(config.cluster.groups),
            rules: vec![config.group_settings().event_time; usize::from(config.cluster.groups)],
            enrichment: enrichment.unwrap_or_default(),
            checks: ClickChecks::of(config, source, hidden),
        }
    }

    /// `campaign` counts if the row names none. The click arrives when it happened.
    pub fn pass(&self, row: &ClickRow, campaign: &TextId, now_ms: UnixMillis) -> Result<Click, ClickRefusal> {
        let arrival = Arrival { now_ms, partitioner: self.partitioner, rules: &self.rules, behind_max_ms: u64::MAX };
        let json = click_json(row);
        let incoming = IncomingClick::read(json.as_bytes())?;
        let mut click = check(incoming, &self.source, 0, &arrival, &|_, _| Some(campaign.clone()))?;
        click.ingest_time_ms = click.event_time_ms;
        self.enrichment.complete(&mut click);
        self.checks.pass(click)
    }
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
    gate: &'a Gate,
    catalogue: &'a mut AdCatalogue,
    terms_from_ms: &'a BTreeMap<CampaignId, UnixMillis>,
    /// `None` in a dry run.
    importer: Option<Importer>,
    days: BTreeSet<Day>,
    ledger: Ledger,
    /// A repeat may take more rows, with another catalogue, other keys or at a later time.
    is_incomplete: bool,
    /// The first and the last.
    times_without_event_id_ms: Option<(UnixMillis, UnixMillis)>,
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
        let totals = self.ledger.finish()?;
        if let Some(times_ms) = self.times_without_event_id_ms {
            self.result.overlaps = overlapping_imports(self.database, sha256, times_ms).await?;
        }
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
        let click = match self.gate.pass(&row, &campaign, SystemClock.now_ms()) {
            Ok(click) => click,
            Err(refusal) => {
                self.is_incomplete = true;
                let group = format!("{} unusable", refusal.field().unwrap_or("row"));
                return self.ledger.skip(row.line, &group, &refusal.to_string(), true);
            }
        };
        self.ledger.played(row.campaign.is_some(), row.is_address_left_out);
        row.dropped.iter().for_each(|(field, _)| *self.result.dropped_fields.entry(field).or_default() += 1);
        if !row.has_own_event_id {
            self.result.clicks_without_event_id += 1;
            let (first_ms, last_ms) = self.times_without_event_id_ms.unwrap_or((row.time_ms, row.time_ms));
            self.times_without_event_id_ms = Some((first_ms.min(row.time_ms), last_ms.max(row.time_ms)));
        }
        if self.terms_from_ms.get(&campaign.id).is_none_or(|from_ms| row.time_ms < *from_ms) {
            self.result.clicks_without_terms += 1;
            if self.result.campaigns_without_terms.len() < CAMPAIGNS_NAMED_MAX {
                self.result.campaigns_without_terms.insert(campaign.written());
            }
        }
        let Some(importer) = &mut self.importer else {
            self.result.clicks += 1;
            self.days.extend(Day::of(click.event_time_ms));
            return Ok(());
        };
        Ok(importer.add(row.line, click).await?)
    }
}

//! `clicktally privacy export` and `clicktally privacy scan`.

use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{anyhow, bail};
use clap::Args;
use clicktally_agent::terminal::printable;
use clicktally_api::privacy::exports::export_csv;
use clicktally_billing_privacy::audit;
use clicktally_billing_privacy::{Exporter, ScanTargets, ScannedFiles};
use clicktally_database::Database;
use clicktally_kafka::KafkaLog;
use clicktally_node::config::Config;
use clicktally_node::rules::with_rules;
use clicktally_ports::privacy::{PrivacyExport, Unexported};
use clicktally_privacy::Subject;
use clicktally_spool::records_of;

use crate::cli::billing::NEEDS_OPERATOR;
use crate::cli::result::show;
use crate::cli::{Output, say};

#[derive(Debug, Args)]
struct Services {
    /// A node's configuration file, which names Kafka, PostgreSQL and the archive.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Who asks. It is recorded, without the subject.
    #[arg(long, value_name = "WHO", env = "USER", hide_env_values = true, default_value = "unknown")]
    by: String,
}

impl Services {
    /// What cannot be recorded is not done.
    async fn open(&self, command: &str) -> anyhow::Result<(Config, Database, KafkaLog)> {
        let config = Config::load(self.config.as_deref())?;
        let database = Database::connect_to_read(&config.postgres.url).await?;
        audit(&database, &self.by, command).await?;
        let config = with_rules(&config, &database).await?;
        let log = config.kafka_reader()?;
        Ok((config, database, log))
    }
}

#[derive(Debug, Args)]
pub struct ExportCommand {
    /// The user id, as senders write it.
    #[arg(long, value_name = "ID", required_unless_present = "ip_address", conflicts_with = "ip_address")]
    user_id: Option<String>,
    /// An IPv4 or IPv6 address. Several people may share it.
    #[arg(long, value_name = "ADDRESS")]
    ip_address: Option<String>,
    /// Limits the user id to this source. Without it, the id matches in every source.
    #[arg(long, value_name = "NAME")]
    source: Option<String>,
    #[command(flatten)]
    services: Services,
}

#[derive(Debug, Args)]
pub struct ScanCommand {
    /// A user id to search for. May be repeated, like the next three options.
    #[arg(long, value_name = "ID")]
    user_id: Vec<String>,
    /// An address to search for.
    #[arg(long, value_name = "ADDRESS")]
    ip_address: Vec<String>,
    /// Any other text, such as a user agent or an email address. It also matches within a longer word.
    #[arg(long, value_name = "TEXT")]
    text: Vec<String>,
    /// A further file or folder to search, such as a backup, logs or the watcher's set-aside files.
    #[arg(long, value_name = "PATH")]
    path: Vec<PathBuf>,
    #[command(flatten)]
    services: Services,
}

/// `output`: `None` for CSV.
pub(in crate::cli) async fn export(command: ExportCommand, output: Option<Output>) -> anyhow::Result<ExitCode> {
    let ExportCommand { user_id, ip_address, source, services } = command;
    let user = user_id.as_deref().map(Subject::user).transpose().map_err(anyhow::Error::msg)?;
    let subject = Subject::of(user, ip_address.as_deref(), source.as_deref()).map_err(anyhow::Error::msg)?;
    let (config, database, log) = services.open("privacy export").await?;
    let export = match Exporter::new(config.privacy_settings(), Arc::new(log), database).export(&subject).await {
        Ok(export) => export,
        Err(Unexported::TooLarge(reason)) => bail!(reason),
        Err(Unexported::Unavailable(cause)) => bail!("the clicks cannot be read: {cause}"),
    };
    let text = match output {
        None => String::from_utf8(export_csv(export)?)?,
        Some(Output::Json) => serde_json::to_string(&export)? + "\n",
        Some(Output::Table) => serde_json::to_string_pretty(&export)? + "\n",
    };
    // A file gets the stored values exactly.
    let mut out = std::io::stdout();
    let text = if out.is_terminal() { printable(&text) } else { text };
    out.write_all(text.as_bytes())?;
    Ok(ExitCode::SUCCESS)
}

/// Exits with 2 if a value is found, or else with 1 if a store cannot be read.
pub(super) async fn scan(command: ScanCommand, output: Output) -> anyhow::Result<ExitCode> {
    let targets =
        ScanTargets::of(&command.user_id, &command.ip_address, &command.text).map_err(|error| anyhow!(error))?;
    let (config, database, log) = command.services.open("privacy scan").await?;
    let own_spool = Some(PathBuf::from(&config.capture.spool_dir)).filter(|folder| folder.exists());
    let files = ScannedFiles {
        archive_location: config.archive_location(),
        data_dir: config.node.data_dir.clone(),
        paths: own_spool.into_iter().chain(config.fraud.list_files().map(PathBuf::from)).chain(command.path).collect(),
        records_of_spool: records_of,
    };
    let scan = clicktally_billing_privacy::scan(&files, &database, &log, &targets).await;
    if output == Output::Json {
        show(&scan, output)?;
    } else {
        for store in &scan.stores {
            let places = Vec::from_iter(store.places.iter().map(String::as_str)).join(", ");
            let places = if places.is_empty() { places } else { format!(", in {places}") };
            say(&printable(&format!("{}: {} of {} records{places}", store.store, store.found, store.records)));
        }
        scan.unread.iter().for_each(|unread| say(&printable(&format!("NOT READ: {unread}"))));
        say(&format!("{} records hold a value", scan.found));
    }
    Ok(match (scan.found, scan.unread.len()) {
        (0, 0) => ExitCode::SUCCESS,
        (0, _) => ExitCode::FAILURE,
        _ => ExitCode::from(NEEDS_OPERATOR),
    })
}

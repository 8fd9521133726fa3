//! `clicktally import`: what became of each log.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use clicktally_node::config::Config;

use super::Output;
use super::billing::NEEDS_OPERATOR;
use super::billing::days::warn_of_missing_terms;
use super::expired_days::expiry_notice;
use super::result::show;
use crate::tools::import::{ImportOptions, ImportedLog, Imports};

#[derive(Debug, Args)]
pub struct ImportCommand {
    /// A node's configuration file, which names PostgreSQL and the archive.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    options: ImportOptions,
}

/// Exits with 2 if a row is faulty, a log has no click, or clicks are of an expired day.
pub(super) async fn run(command: ImportCommand, output: Output) -> anyhow::Result<ExitCode> {
    let options = &command.options;
    let config = Config::load(command.config.as_deref())?;
    config.region.require_primary("bills imported clicks")?;
    let mut imports = Imports::open(&config, options).await?;
    let mut logs = Vec::new();
    for path in &options.from {
        let log = imports.import(path).await?;
        show(&log, output)?;
        warn(&log);
        logs.push(log);
    }
    Ok(if logs.iter().all(ImportedLog::is_whole) { ExitCode::SUCCESS } else { ExitCode::from(NEEDS_OPERATOR) })
}

fn warn(log: &ImportedLog) {
    warn_of_missing_terms(log.clicks_without_terms, &log.campaigns_without_terms);
    let ImportedLog { file, clicks, replaced_clicks, days, .. } = log;
    if let Some(notice) = expiry_notice(&log.expired_days, "their imported clicks are never billed") {
        tracing::warn!("{file}: {notice}");
    }
    if *replaced_clicks > 0 && !log.dry_run {
        tracing::warn!(
            "these {clicks} clicks replace the {replaced_clicks} of an earlier import of {file}: bill {days} again"
        );
    }
    if log.rows == 0 {
        tracing::warn!("{file} has no rows");
    } else if log.is_empty() {
        tracing::warn!("no row of {file} was imported: correct the options and repeat the command");
    }
}

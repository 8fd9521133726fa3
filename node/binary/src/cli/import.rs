//! `clicktally import`: what became of each log.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use clicktally_node::config::Config;

use super::Output;
use super::billing::NEEDS_OPERATOR;
use super::billing_days::warn_of_missing_terms;
use super::result::show;
use crate::tools::import::{self, ImportOptions, ImportedLog};

#[derive(Debug, Args)]
pub struct ImportCommand {
    /// A node's configuration file, which names PostgreSQL and the archive.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    options: ImportOptions,
}

/// Exits with 2 if a row could not be read.
pub(super) async fn run(command: ImportCommand, output: Output) -> anyhow::Result<ExitCode> {
    let imported = import::run(&Config::load(command.config.as_deref())?, &command.options).await?;
    for log in &imported {
        show(log, output)?;
        warn_of_missing_terms(log.clicks_without_terms, &log.campaigns_without_terms);
        let ImportedLog { file, clicks, replaced_clicks, days, .. } = log;
        if *replaced_clicks > 0 {
            tracing::warn!(
                "these {clicks} clicks replace the {replaced_clicks} of an earlier import of {file}: bill {days} again"
            );
        }
        if *clicks == 0 && log.was_imported_at.is_none() {
            tracing::warn!("no row of {file} was imported: correct the options and repeat the command");
        }
    }
    let is_whole = imported.iter().all(ImportedLog::is_whole);
    Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::from(NEEDS_OPERATOR) })
}

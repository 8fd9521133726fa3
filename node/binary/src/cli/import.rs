//! `clicktally import`: what became of each log.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use clicktally_node::config::Config;

use super::Output;
use super::billing::NEEDS_OPERATOR;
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
    }
    let is_whole = imported.iter().all(ImportedLog::is_whole);
    Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::from(NEEDS_OPERATOR) })
}

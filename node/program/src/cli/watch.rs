//! `clicktally watch`: what became of the lines, once it has ended.

use std::path::Path;
use std::process::ExitCode;

use clicktally_agent::watch::{self, LogTarget, WatchOptions};
use clicktally_node::config::Config;

use super::result::show;
use super::{Output, billing::NEEDS_OPERATOR};
use crate::tools::local_gate::{follow_opt_outs, local_gate, with_rules_if_reachable};

/// Exits with 2 after `--once` if lines are missing or cannot be read. A watcher that was told to stop has succeeded.
pub(super) async fn run(options: WatchOptions, output: Output) -> anyhow::Result<ExitCode> {
    let is_once = options.once;
    let log = match &options.into_log {
        Some(file) => Some(log_target(file, &options.source).await?),
        None => None,
    };
    let totals = watch::run(options, log).await?;
    show(&totals, output)?;
    Ok(if totals.is_whole() || !is_once { ExitCode::SUCCESS } else { ExitCode::from(NEEDS_OPERATOR) })
}

async fn log_target(file: &Path, source: &str) -> anyhow::Result<LogTarget> {
    let config = with_rules_if_reachable(Config::load(Some(file))?).await;
    let mut gate = local_gate(&config, source, follow_opt_outs(config.postgres.url.clone()).await);
    gate.gate.enrichment = config.enrichment()?;
    Ok(LogTarget { connection: config.log.connection(), gate })
}

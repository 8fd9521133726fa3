//! `clicktally quarantine`: what was set aside, and counting it again.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use clicktally_agent::token::TokenOptions;
use clicktally_node::config::Config;

use super::Output;
use super::result::show;
use crate::tools::quarantine;

#[derive(Debug, Args)]
pub struct QuarantineCommand {
    /// Configuration file (TOML) of a node: it names the brokers and PostgreSQL.
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(subcommand)]
    action: QuarantineAction,
}

#[derive(Debug, Subcommand)]
enum QuarantineAction {
    /// Lists why records were quarantined, with a count for each reason.
    List,
    /// Resends quarantined clicks that are now valid, such as those of a newly imported ad. A click that was already
    /// counted counts once. Clicks of final minutes appear on invoices only.
    Replay {
        /// URL of a node, for the campaigns of ads.
        #[arg(long, env = "CLICKTALLY_URL", default_value = "http://127.0.0.1:8080")]
        url: String,
        #[command(flatten)]
        token: TokenOptions,
    },
}

pub(super) async fn run(command: QuarantineCommand, output: Output) -> anyhow::Result<()> {
    let config = Config::load(command.config.as_deref())?;
    match command.action {
        QuarantineAction::List => show(&quarantine::list(&config).await?, output),
        QuarantineAction::Replay { url, token } => {
            show(&quarantine::replay(&config, &url, token.client()?).await?, output)
        }
    }
}

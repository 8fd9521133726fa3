//! `clicktally conversions import`: many conversions from a file.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use clicktally_agent::foreign_log::catalog_file::Kind;
use clicktally_agent::token::TokenOptions;

use super::Output;
use super::catalog::{TableArguments, import};

#[derive(Debug, Args)]
pub struct ConversionsCommand {
    /// Base URL of a node with the role capture.
    #[arg(long, global = true, env = "CLICKTALLY_URL", value_name = "URL", default_value = "http://127.0.0.1:8080")]
    url: String,
    #[command(flatten)]
    token: TokenOptions,
    #[command(subcommand)]
    action: ConversionsAction,
}

#[derive(Debug, Subcommand)]
enum ConversionsAction {
    /// Imports conversions and retractions from JSON lines, or from a table with the columns event_id, timestamp,
    /// advertiser_id, user_id, click_id, value, currency, consent, retracted and goal. A file may be imported again.
    /// Exits with 1 if a row is refused, or if there is none.
    #[command(after_help = "Example:\n  clicktally conversions import orders.csv")]
    Import {
        #[command(flatten)]
        table: TableArguments,
    },
}

pub(super) async fn run(command: ConversionsCommand, output: Output) -> anyhow::Result<ExitCode> {
    let ConversionsAction::Import { table } = command.action;
    let is_whole = import(&table, Kind::Conversions, &command.url, command.token.client()?, output).await?;
    Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

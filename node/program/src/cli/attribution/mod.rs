//! `clicktally attribution`: which clicks earned a conversion.

mod paths;
mod run;

use std::process::ExitCode;

use clap::{Args, Subcommand};

use crate::cli::Output;

#[derive(Debug, Args)]
pub struct AttributionCommand {
    #[command(subcommand)]
    action: AttributionAction,
}

#[derive(Debug, Subcommand)]
enum AttributionAction {
    /// Divides the conversions in a CSV file of paths among their channels. It needs no cluster.
    #[command(after_help = "Example:\n  clicktally attribution paths paths.csv --model markov")]
    Paths(paths::PathsArguments),
    /// Credits archived conversions to billed clicks now, for every day whose inputs have changed. Exits with 2
    /// if a window reaches a day whose files have expired.
    #[command(after_help = "Example:\n  clicktally attribution run --config node.toml")]
    Run(run::RunArguments),
}

pub(super) async fn run(command: AttributionCommand, output: Output) -> anyhow::Result<ExitCode> {
    match command.action {
        AttributionAction::Paths(arguments) => paths::run(&arguments, output).map(|()| ExitCode::SUCCESS),
        AttributionAction::Run(arguments) => run::run(arguments, output).await,
    }
}

//! `clicktally attribution`: which clicks earned a conversion.

mod paths;
mod run;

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
    /// Credits archived conversions to billed clicks now, for every day whose inputs have changed.
    #[command(after_help = "Example:\n  clicktally attribution run --config node.toml")]
    Run(run::RunArguments),
}

pub(super) async fn run(command: AttributionCommand, output: Output) -> anyhow::Result<()> {
    match command.action {
        AttributionAction::Paths(arguments) => paths::run(&arguments, output),
        AttributionAction::Run(arguments) => run::run(arguments, output).await,
    }
}

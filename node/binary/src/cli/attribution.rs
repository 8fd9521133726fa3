//! `clicktally attribution`: which clicks earned a conversion.

use clap::{Args, Subcommand};

use super::{Output, attribution_paths};

#[derive(Debug, Args)]
pub struct AttributionCommand {
    #[command(subcommand)]
    action: AttributionAction,
}

#[derive(Debug, Subcommand)]
enum AttributionAction {
    /// Divides the conversions in a CSV file of paths among their channels. It needs no cluster.
    #[command(after_help = "Example:\n  clicktally attribution paths paths.csv --model markov")]
    Paths(attribution_paths::PathsArguments),
    /// Credits archived conversions to billed clicks now, for every day whose inputs have changed.
    #[command(after_help = "Example:\n  clicktally attribution run --config node.toml")]
    Run(super::attribution_run::RunArguments),
}

pub(super) async fn run(command: AttributionCommand, output: Output) -> anyhow::Result<()> {
    match command.action {
        AttributionAction::Paths(arguments) => attribution_paths::run(&arguments, output),
        AttributionAction::Run(arguments) => super::attribution_run::run(arguments, output).await,
    }
}

//! The command line of the `clicktally` binary.

pub mod cli;
pub mod tools;

use std::io::IsTerminal;
use std::process::ExitCode;

use anyhow::Context;
use clap::Parser;
use clicktally_agent::terminal::Output;
use tracing_subscriber::EnvFilter;

use crate::cli::Verb;

/// Ad clicks, counted twice: exactly once for dashboards and budgets, and again from the raw log for invoices.
#[derive(Debug, Parser)]
#[command(name = "clicktally", version, propagate_version = true)]
pub struct Cli {
    /// How results are printed.
    #[arg(long, global = true, value_enum, default_value_t = Output::Table)]
    output: Output,
    #[command(subcommand)]
    verb: Verb,
}

/// Runs the program: this is a binary's whole `main`.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    start_tracing(&cli.verb);
    match run(cli) {
        Ok(code) => code,
        Err(error) => {
            complain(&error);
            ExitCode::FAILURE
        }
    }
}

fn run(cli: Cli) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("starting the runtime")?;
    let done = runtime.block_on(cli::run(cli.verb, cli.output));
    // A blocked thread (a dead broker, a dead disk) must not delay the exit.
    runtime.shutdown_background();
    done
}

fn start_tracing(verb: &Verb) {
    // A chaos run reports what it breaks. What its clients log of that would hide the report.
    let default = match verb {
        #[cfg(feature = "chaos")]
        Verb::Chaos(_) => "off",
        _ => "info,openraft=warn,sqlx=warn",
    };
    let filter = EnvFilter::try_from_env("CLICKTALLY_LOG").unwrap_or_else(|_| EnvFilter::new(default));
    // `up` waits for the line that says that a node is ready, whatever else is logged.
    let filter = match "clicktally_program::cli=info".parse() {
        Ok(always) => filter.add_directive(always),
        Err(_) => filter,
    };
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    // In a file, the codes of colours would hide `shard=3` from a search. At a terminal, NO_COLOR decides.
    if std::io::stderr().is_terminal() { log.init() } else { log.with_ansi(false).init() }
}

#[allow(clippy::print_stderr)] // The command line talks to a person.
fn complain(error: &anyhow::Error) {
    eprintln!("clicktally: {}", with_causes(error));
}

/// Many errors quote their cause, so that a log line is complete. Such a cause is not said again.
fn with_causes(error: &anyhow::Error) -> String {
    let add = |said: String, cause: String| if said.contains(&cause) { said } else { format!("{said}: {cause}") };
    error.chain().map(ToString::to_string).reduce(add).unwrap_or_default()
}

//! The command line of the `clicktally` binary.

mod answer;
pub mod base_url;
pub mod cli;
mod exit;
pub mod help;
pub mod installation;
pub mod log_output;
mod private_files;
pub mod tools;

use std::process::ExitCode;

use anyhow::Context;
use clap::{CommandFactory, FromArgMatches, Parser, ValueEnum};
use clicktally_agent::terminal::{Output, printable};

use crate::cli::Verb;
use crate::log_output::LogFormat;

/// Ad clicks, counted twice: as a stream for dashboards and budgets, and from the raw log for invoices.
#[derive(Debug, Parser)]
#[command(name = "clicktally", version, propagate_version = true)]
pub struct Cli {
    /// How results are printed. Only report, publishers, query, privacy export and account statement print CSV.
    #[arg(long, global = true, value_enum, default_value_t = OutputFormat::Table)]
    output: OutputFormat,
    /// How the log output on standard error is written.
    #[arg(long, global = true, value_enum, default_value_t = LogFormat::Text, env = "CLICKTALLY_LOG_OUTPUT")]
    pub log_output: LogFormat,
    #[command(subcommand)]
    pub verb: Verb,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum OutputFormat {
    Table,
    Json,
    Csv,
}

/// The whole command line, as `--help` shows it.
pub fn command() -> clap::Command {
    help::arranged(installation::with_config_option(Cli::command()))
}

/// Runs the program. `commit` is the one that the binary is built from.
pub fn main(commit: &'static str) -> ExitCode {
    clicktally_metrics::COMMIT.get_or_init(|| commit);
    let version: &str = format!("{} ({commit})", env!("CARGO_PKG_VERSION")).leak();
    let program = command().version(version);
    let parse = |program: clap::Command| {
        let matches = program.get_matches();
        (Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()), matches)
    };
    let (cli, matches) = parse(program.clone());
    private_files::start(matches.subcommand_name().unwrap_or_default());
    let format = cli.log_output;
    log_output::start(format, default_filter(&cli.verb));
    let (cli, matches) = match installation::with_defaults_of_config(program, &matches) {
        Ok(program) => program.map_or((cli, matches), parse),
        Err(error) => {
            complain(&error, format);
            return ExitCode::FAILURE;
        }
    };
    if let Err(refusal) = base_url::check(&cli.verb, &matches) {
        complain(&anyhow::Error::msg(refusal.fault), format);
        return ExitCode::from(refusal.exit_code);
    }
    exit::with(run(cli).unwrap_or_else(|error| {
        complain(&error, format);
        ExitCode::FAILURE
    }))
}

fn run(cli: Cli) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("starting the runtime")?;
    let done = match cli.output {
        OutputFormat::Table => runtime.block_on(cli::run(cli.verb, Output::Table, command)),
        OutputFormat::Json => runtime.block_on(cli::run(cli.verb, Output::Json, command)),
        OutputFormat::Csv => runtime.block_on(cli::run_for_csv(cli.verb)),
    };
    // A blocked thread (a dead broker, a dead disk) must not delay the exit.
    runtime.shutdown_background();
    done
}

fn default_filter(verb: &Verb) -> &'static str {
    match verb {
        // What their clients log would hide their reports.
        #[cfg(feature = "chaos")]
        Verb::Chaos(_) => "off",
        Verb::Doctor { .. } => "off",
        // rdkafka logs the end of each partition as an error. The subcommand itself fails on a real one.
        Verb::Quarantine { .. } => "info,sqlx=warn,rdkafka::client=off",
        // Ballista logs every task. We log what happens to an executor ourselves.
        _ => "info,openraft=warn,sqlx=warn,ballista=off",
    }
}

#[allow(clippy::print_stderr)] // The command line talks to a person.
fn complain(error: &anyhow::Error, format: LogFormat) {
    match format {
        LogFormat::Text => eprintln!("clicktally: {}", printable(&with_causes(error))),
        // No filter hides this target.
        LogFormat::Json => tracing::error!(target: "clicktally_program::cli", "{}", with_causes(error)),
    }
}

/// Many errors quote their cause, so that a log line is complete. Such a cause is not said again.
fn with_causes(error: &anyhow::Error) -> String {
    let add = |said: String, cause: String| if said.contains(&cause) { said } else { format!("{said}: {cause}") };
    error.chain().map(ToString::to_string).reduce(add).unwrap_or_default() + remedy(error)
}

/// Any subcommand that asks a node can find it stopped, so that remedy is added here. Empty for other errors.
fn remedy(error: &anyhow::Error) -> &'static str {
    let cause = error.root_cause().downcast_ref::<std::io::Error>();
    let is_refused = cause.is_some_and(|cause| cause.kind() == std::io::ErrorKind::ConnectionRefused);
    if is_refused && error.is::<reqwest::Error>() { "; start the node, or correct its URL" } else { "" }
}

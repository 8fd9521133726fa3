//! The command line: one binary, and one file for each verb that needs one.

mod access;
mod answer;
mod archive;
mod audit;
mod billing;
mod budget;
mod catalog;
mod catalog_file;
mod cluster;
mod import;
mod link;
mod load;
mod quarantine;
mod query;
mod recalc;
mod report;
mod result;
mod row_bar;
mod signature;
mod watch;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Subcommand;
use clicktally_agent::terminal::{Output, say};

#[cfg(feature = "up")]
use crate::tools::up;
use clicktally_node::config::Config;
use clicktally_node::server::{ClusterNode, READY_LINE};

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant)] // Made once, from the command line.
pub enum Verb {
    /// A whole local system with the embedded defaults, until Ctrl-C.
    #[cfg(feature = "up")]
    Up(up::UpOptions),
    /// One cluster member.
    Node {
        /// Configuration file (TOML). The environment can set every key, as CLICKTALLY_SECTION__KEY.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Generates clicks, or plays a real log, with an exact tally of what must be counted.
    Load(clicktally_agent::load::LoadOptions),
    /// Follows the logs of an ad server, and sends the click of every line exactly once: through rotation, truncation,
    /// compression and restarts.
    Watch(clicktally_agent::watch::WatchOptions),
    /// Measures clicks per second and CPU per million clicks, against the raw reading ceiling of the same run.
    #[cfg(feature = "up")]
    Bench(crate::tools::bench::BenchOptions),
    /// The state of the cluster, and its members.
    Cluster(cluster::ClusterCommand),
    /// Where the money of campaigns is.
    Budget(budget::BudgetCommand),
    /// Clicks, users and spend over time, by country, device and more.
    Report(report::ReportCommand),
    /// Imports ads, campaigns and advertisers from files.
    Catalog(catalog::CatalogCommand),
    /// Who may call the nodes: keys, and their roles. Who may read reports in PostgreSQL.
    Access(access::AccessCommand),
    /// Signed links, which count the clicks of those who follow them, and signed prices of clicks.
    Link(link::LinkCommand),
    /// The records that could not be counted.
    Quarantine(quarantine::QuarantineCommand),
    /// Answers a question in SQL about the raw clicks, the verdicts on them, and what the stream counted. It only
    /// reads.
    Query(query::QueryCommand),
    /// The files of the raw log.
    Archive(archive::ArchiveCommand),
    /// The nightly batch and its results.
    Billing(billing::BillingCommand),
    /// Brings history into the archive, with its own times: clicks from logs that other programs wrote. The batch
    /// counts them, and the stream does not.
    Import(import::ImportCommand),
    /// Counts final days again from the archive, and replaces what the stream said of them: after a mistake, or so that
    /// reports have late and imported clicks as well. Shows the difference by ad.
    Recalc(recalc::RecalcCommand),
    /// The clicks behind a line of an invoice, counted again from the archive, and samples for auditors.
    Audit(audit::AuditOptions),
    /// Checks or shows a configuration.
    Config {
        #[command(subcommand)]
        action: ConfigAction,
    },
    /// Breaks a cluster on purpose, and checks that no click and no money is lost.
    #[cfg(feature = "chaos")]
    Chaos(clicktally_chaos::cli::ChaosCommand),
}

#[derive(Debug, Subcommand)]
pub enum ConfigAction {
    /// Checks a file, and reports what is wrong with it.
    Check { file: PathBuf },
    /// Prints the settings in force: defaults, file, environment; secrets are masked.
    Show { file: Option<PathBuf> },
}

/// Runs a verb to its end.
pub async fn run(verb: Verb, output: Output) -> anyhow::Result<ExitCode> {
    match verb {
        #[cfg(feature = "up")]
        Verb::Up(options) => up::run(options, say).await?,
        Verb::Node { config } => run_node(&Config::load(config.as_deref())?).await?,
        Verb::Load(options) => return load::run(options, output).await,
        Verb::Link(command) => link::run(command)?,
        Verb::Watch(options) => return watch::run(options, output).await,
        #[cfg(feature = "up")]
        Verb::Bench(options) => {
            let form = match output {
                Output::Table => crate::tools::bench::OutputForm::Table,
                Output::Json => crate::tools::bench::OutputForm::Json,
            };
            crate::tools::bench::run(options, form).await?;
        }
        Verb::Cluster(command) => cluster::run(command, output).await?,
        Verb::Budget(command) => budget::run(command, output).await?,
        Verb::Report(command) => report::run(command, output).await?,
        Verb::Catalog(command) => {
            let is_whole = catalog::run(command, output).await?;
            return Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        Verb::Access(command) => access::run(command, output).await?,
        Verb::Quarantine(command) => quarantine::run(command, output).await?,
        Verb::Query(command) => query::run(command, output).await?,
        Verb::Archive(command) => return archive::run(command, output).await,
        Verb::Billing(command) => return billing::run(command, output).await,
        Verb::Import(command) => return import::run(command, output).await,
        Verb::Recalc(command) => recalc::run(command, output).await?,
        Verb::Audit(options) => audit::run(options, output).await?,
        #[cfg(feature = "chaos")]
        Verb::Chaos(command) => return Ok(clicktally_chaos::cli::run(command, output).await),
        Verb::Config { action: ConfigAction::Check { file } } => {
            Config::load(Some(&file))?;
            say(&format!("{} is valid", file.display()));
        }
        Verb::Config { action: ConfigAction::Show { file } } => {
            say(&toml::to_string(&Config::load(file.as_deref())?.masked())?);
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn run_node(config: &Config) -> anyhow::Result<()> {
    let node = ClusterNode::start(config.clone()).await?;
    tracing::info!(node = config.node.id, http = config.node.http_listen, "{}", READY_LINE);
    until_stopped().await?;
    tracing::info!(node = config.node.id, "stopping");
    node.stop().await;
    Ok(())
}

/// Waits for Ctrl-C or SIGTERM.
async fn until_stopped() -> std::io::Result<()> {
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}

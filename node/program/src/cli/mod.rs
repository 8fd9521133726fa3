//! The command line: one binary, and one file for each verb that needs one.

mod access;
mod account;
mod amount;
mod anomaly;
mod archive;
mod attribution;
mod audit;
mod backup;
mod bars;
mod billing;
mod budget;
mod campaign;
mod catalog;
mod cluster;
mod completions;
mod config_init;
mod conversions;
mod doctor;
mod expired_days;
mod fraud;
mod import;
mod impressions;
mod impressions_file;
mod impressions_subtotals;
mod link;
pub mod link_address;
mod link_make;
mod load;
mod privacy;
mod publishers;
mod quarantine;
mod query;
mod recalc;
mod region;
mod report;
mod result;
mod signature;
pub mod terms_file;
mod trace;
pub mod upgrade;
mod watch;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Subcommand;
use clicktally_agent::terminal::{Output, say};
use clicktally_billing::engines::AnswerForm;
use clicktally_runtime::stop_signal::until_stopped;

use crate::answer;
#[cfg(feature = "up")]
use crate::tools::up;
use clicktally_node::config::Config;
use clicktally_node::server::{ClusterNode, READY_LINE};

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant)] // Made once, from the command line.
pub enum Verb {
    /// Starts Kafka, PostgreSQL and nodes on this machine, and runs until Ctrl-C. With --production, it is the
    /// installation on one machine.
    #[command(after_help = "Example:\n  \
        clicktally up --data-dir ./data\n  \
        clicktally up --production --data-dir ./data --public-url https://clicks.example.com")]
    #[cfg(feature = "up")]
    Up(up::UpOptions),
    /// Runs one node of a cluster.
    #[command(after_help = "Example:\n  clicktally node --config /etc/clicktally/node.toml")]
    Node {
        /// Configuration file (TOML). The environment can set every key, as CLICKTALLY_SECTION__KEY.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// For `up`: only redirects trackers and spools their clicks, and reports this reason.
        #[arg(long, hide = true)]
        outage: Option<String>,
    },
    /// Generates clicks, or plays a real log. It keeps an exact tally of what must be counted.
    #[command(after_help = "Example:\n  \
        clicktally load --url http://127.0.0.1:8080 --clicks 10000 --rate 1000\n  \
        clicktally load --url http://127.0.0.1:8080 --from old.log --format combined --speed 60")]
    Load(clicktally_agent::load::LoadOptions),
    /// Follows the logs of an ad server, and sends their clicks. It sends each line exactly once, through rotation,
    /// truncation, compression and restarts.
    #[command(after_help = "Example:\n  \
        clicktally watch /var/log/nginx/access.log --format combined --url http://127.0.0.1:8080")]
    Watch(clicktally_agent::watch::WatchOptions),
    /// Measures clicks per second and CPU per million clicks. It compares them with the raw reading ceiling of the same
    /// run.
    #[cfg(feature = "up")]
    Bench(crate::tools::bench::BenchOptions),
    /// Shows the state of the cluster, and manages its nodes and shards.
    Cluster(cluster::ClusterCommand),
    /// Shows how far the clicks of each region have reached the primary.
    Region(region::RegionCommand),
    /// Lists, creates, changes and stops campaigns.
    Campaign(campaign::CampaignCommand),
    /// Shows the spend and budgets of campaigns.
    Budget(budget::BudgetCommand),
    /// Reports clicks, users and spend over time, by country, device and more.
    #[command(after_help = "Example:\n  \
        clicktally report --campaign spring --from 2026-11-01 --to 2026-12-01 --by country")]
    Report(report::ReportCommand),
    /// Reports what each publisher has brought in on billed days. Exits with 2 if days of the range are missing.
    #[command(after_help = "Example:\n  \
        clicktally publishers --all-campaigns --from 2026-11-01 --to 2026-12-01 --output csv")]
    Publishers(publishers::PublishersCommand),
    /// Imports ads, campaigns and advertisers from files.
    Catalog(catalog::CatalogCommand),
    /// Imports conversions from files.
    Conversions(conversions::ConversionsCommand),
    /// Imports counts of impressions from an ad server's export.
    Impressions(impressions::ImpressionsCommand),
    /// Manages API keys and their roles, and access to reports in PostgreSQL.
    Access(access::AccessCommand),
    /// Creates signed links, trackers, pixels, postbacks and signed prices.
    Link(link::LinkCommand),
    /// Lists and replays the records that could not be counted.
    Quarantine(quarantine::QuarantineCommand),
    /// Runs read-only SQL on raw clicks, verdicts, counts, billed amounts and invoices.
    #[command(after_help = "Example:\n  \
        clicktally query 'SELECT country, count(*) FROM clicks WHERE event_time >= current_date GROUP BY 1' --config node.toml")]
    Query(query::QueryCommand),
    /// Shows the way of one click, from its arrival to its invoice line. That includes its place in Kafka and in the
    /// archive, how the stream counted it, and its verdicts. Exits with 2 if the click is not found.
    #[command(after_help = "Example:\n  \
        clicktally trace 11529215046068469763 --config node.toml\n  \
        clicktally trace --source shop --event-id order-4711 --config node.toml")]
    Trace(trace::TraceCommand),
    /// Erases, opts out or exports the data of people.
    #[command(subcommand)]
    Privacy(privacy::PrivacyCommand),
    /// Verifies the archive of raw clicks, or resumes it after a gap.
    Archive(archive::ArchiveCommand),
    /// Backs up PostgreSQL, the campaigns with their spend, and the key files. The cluster keeps running. Exits with 2
    /// if the backup was taken with warnings.
    #[command(after_help = "Example:\n  clicktally backup --to s3://backups/clicktally --config node.toml")]
    Backup(backup::BackupCommand),
    /// Restores a backup while no node runs. It counts the archive's later clicks on top of the backup. Exits with 2 if
    /// it succeeded with warnings.
    #[command(after_help = "Example:\n  \
        clicktally restore --from backups/20261130T031500Z --check\n  \
        clicktally restore --from backups/20261130T031500Z --config node.toml --by \"$USER\" --reason 'disks lost'")]
    Restore(backup::RestoreCommand),
    /// Runs the billing batch, and manages invoices and payments.
    Billing(billing::BillingCommand),
    /// Manages an advertiser's credit limit, deposits and adjustments, and its statement.
    Account(account::AccountCommand),
    /// Evaluates the detection of fraud, manages its models, and judges past days again.
    Fraud(fraud::FraudCommand),
    /// Finds spikes and drops in a file of counts.
    Anomaly(anomaly::AnomalyCommand),
    /// Credits conversions to the clicks before them.
    Attribution(attribution::AttributionCommand),
    /// Imports historical clicks from log files into the archive. They keep their event times. The batch counts them,
    /// and the stream does not.
    #[command(after_help = "Example:\n  clicktally import old.log --format combined --config node.toml")]
    Import(import::ImportCommand),
    /// Recounts final days from the archive, and replaces the stream's counts. Use it after a mistake, or to add late
    /// and imported clicks to reports. Shows the difference by ad.
    Recalc(recalc::RecalcCommand),
    /// Recounts an invoice line, or gives auditors samples, proofs and the audit log. The recount reads the archive.
    Audit(audit::AuditOptions),
    /// Checks a configuration against the real Kafka, PostgreSQL, archive and peers. Prints each fault with its remedy,
    /// and exits with 1 if there is one. Also prints what each fraud list covers. Its only write is an empty file in
    /// the archive, which it deletes again.
    #[command(after_help = "Example:\n  clicktally doctor --config /etc/clicktally/node.toml")]
    Doctor {
        /// A node's configuration file.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Creates, checks or shows a configuration.
    Config {
        #[command(subcommand)]
        action: ConfigAction,
    },
    /// Prints a script with which a shell completes subcommands and options.
    #[command(after_help = "Example:\n  \
        clicktally completions bash > ~/.local/share/bash-completion/completions/clicktally\n  \
        clicktally completions zsh > ~/.zfunc/_clicktally\n  \
        clicktally completions fish > ~/.config/fish/completions/clicktally.fish")]
    Completions { shell: clap_complete::Shell },
    /// Injects faults into a cluster, and checks that no click and no money is lost.
    #[cfg(feature = "chaos")]
    Chaos(clicktally_chaos::cli::ChaosCommand),
}

#[derive(Debug, Subcommand)]
pub enum ConfigAction {
    /// Prints a configuration for one node of a production cluster.
    #[command(after_help = "Example:\n  clicktally config init --clicks-per-s 100000 > node.toml")]
    Init {
        /// The most clicks a second that you expect, up to 500000. Chooses the number of groups, which cannot change
        /// later, and the other sizes.
        #[arg(long = "clicks-per-s", value_name = "N", value_parser = config_init::parse_size)]
        size: Option<config_init::Size>,
    },
    /// Checks a configuration file, and reports its errors.
    #[command(after_help = "Example:\n  clicktally config check /etc/clicktally/node.toml")]
    Check { file: PathBuf },
    /// Prints the effective settings from defaults, file and environment. Secrets are masked.
    Show { file: Option<PathBuf> },
}

/// Runs a verb to its end. `program` describes the whole command line.
pub async fn run(verb: Verb, output: Output, program: fn() -> clap::Command) -> anyhow::Result<ExitCode> {
    match verb {
        #[cfg(feature = "up")]
        Verb::Up(options) if options.production => {
            let has_warnings = up::production::run(options, say).await?;
            return Ok(if has_warnings { ExitCode::from(expired_days::NEEDS_OPERATOR) } else { ExitCode::SUCCESS });
        }
        #[cfg(feature = "up")]
        Verb::Up(options) => up::run(options, say).await?,
        Verb::Node { config, outage } => run_node(&Config::load(config.as_deref())?, outage).await?,
        Verb::Load(options) => return load::run(options, output).await,
        Verb::Link(command) => link::run(command, output).await?,
        Verb::Watch(options) => return watch::run(options, output).await,
        #[cfg(feature = "up")]
        Verb::Bench(options) => {
            let form = match output {
                Output::Table => crate::tools::bench::OutputForm::Table,
                Output::Json => crate::tools::bench::OutputForm::Json,
            };
            crate::tools::bench::run(options, form).await?;
        }
        Verb::Cluster(command) => return cluster::run(command, output).await,
        Verb::Region(command) => return region::run(command, output).await,
        Verb::Campaign(command) => campaign::run(command, output).await?,
        Verb::Budget(command) => budget::run(command, output).await?,
        Verb::Report(command) => report::run(command, output).await?,
        Verb::Catalog(command) => {
            let is_whole = catalog::run(command, output).await?;
            return Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        Verb::Conversions(command) => return conversions::run(command, output).await,
        Verb::Impressions(command) => return impressions::run(command, output).await,
        Verb::Publishers(command) => return publishers::run(command, Some(output)).await,
        Verb::Access(command) => access::run(command, output).await?,
        Verb::Quarantine(command) => quarantine::run(command, output).await?,
        Verb::Query(command) if output == Output::Json => return query::run(command, AnswerForm::Json).await,
        Verb::Query(command) => return query::run(command, AnswerForm::Table).await,
        Verb::Completions { shell } => completions::run(shell, program(), output)?,
        Verb::Trace(command) => return trace::run(command, output).await,
        Verb::Privacy(command) => return privacy::run(command, output).await,
        Verb::Archive(command) => return archive::run(command, output).await,
        Verb::Backup(command) => return backup::take(command, output).await,
        Verb::Restore(command) => return backup::restore(command, output).await,
        Verb::Billing(command) => return billing::run(command, output).await,
        Verb::Account(command) => account::run(command, output).await?,
        Verb::Fraud(command) => fraud::run(command, output).await?,
        Verb::Anomaly(command) => anomaly::run(command, output)?,
        Verb::Attribution(command) => return attribution::run(command, output).await,
        Verb::Import(command) => return import::run(command, output).await,
        Verb::Recalc(command) => recalc::run(command, output).await?,
        Verb::Audit(options) => audit::run(options, output).await?,
        #[cfg(feature = "chaos")]
        Verb::Chaos(command) => return Ok(clicktally_chaos::cli::run(command, output).await),
        Verb::Doctor { config } => return Ok(doctor::run(config.as_deref(), output).await),
        Verb::Config { action: ConfigAction::Init { size } } => config_init::run(size, output)?,
        Verb::Config { action: ConfigAction::Check { file } } => {
            Config::load(Some(&file))?.invoices.rules().check_codes()?;
            say(&format!("{} is valid", file.display()));
        }
        Verb::Config { action: ConfigAction::Show { file } } => {
            say(&toml::to_string(&Config::load(file.as_deref())?.masked())?);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs a verb whose result is one table, and prints it as CSV.
pub async fn run_for_csv(verb: Verb) -> anyhow::Result<ExitCode> {
    match verb {
        Verb::Account(command) if command.is_statement() => account::print_csv(command).await?,
        Verb::Report(command) => report::print_csv(command).await?,
        Verb::Publishers(command) => return publishers::run(command, None).await,
        Verb::Query(command) => return query::run(command, AnswerForm::Csv).await,
        Verb::Privacy(privacy::PrivacyCommand::Export(command)) => return privacy::access::export(command, None).await,
        _ => anyhow::bail!(
            "only report, publishers, query, privacy export and account statement print CSV: use --output json or --output table"
        ),
    }
    Ok(ExitCode::SUCCESS)
}

async fn run_node(config: &Config, outage: Option<String>) -> anyhow::Result<()> {
    crate::private_files::close_folders_of(config);
    // The first process of a container ignores a signal without a handler, so listen before the start.
    let mut stopped = std::pin::pin!(until_stopped());
    let start = match outage.clone() {
        Some(outage) => ClusterNode::start_for_trackers(config.clone(), outage),
        None => ClusterNode::start(config.clone()),
    };
    let node = tokio::select! {
        biased;
        stopped = &mut stopped => return Ok(stopped?),
        started = start => started?,
    };
    outage.inspect(|_| tracing::warn!("{}", clicktally_node::server::TRACKERS_LINE));
    tokio::select! {
        stopped = &mut stopped => stopped?,
        () = node.until_ready() => {
            tracing::info!(node = node.id(), http = config.node.http_listen, "{}", READY_LINE);
            stopped.await?;
        }
    }
    tracing::info!(node = node.id(), "stopping");
    node.stop().await;
    Ok(())
}

//! `clicktally billing`: the nightly batch and its results, for a day or for all days of the archive.

pub(super) mod days;
mod invoices;
mod night;
mod unknown_campaigns;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use clicktally_archive::ArchiveStore;
use clicktally_billing::engines::executor_engine;
use clicktally_billing::invoice::{FinalizedDay, Override};
use clicktally_billing::publishers::{Recount, file_publishers};
use clicktally_billing::recalculation::show_amounts;
use clicktally_billing::repricing::reprice;
use clicktally_billing::{BillingError, Day, Period, invoice, issue, proofs, reconcile};
use clicktally_database::Database;
use clicktally_database::audit::{Adoption, adopt_database};
use clicktally_database::billing::{Night, archived_days, newest_nights};
use clicktally_database::reports::publishers::days_to_file;
use clicktally_node::config::Config;
use clicktally_node::interface::ExecutorInterface;
use clicktally_node::jobs::billing::issuing::{invoice_warnings, issue_period};
use clicktally_node::jobs::billing::nights::list_source;
use clicktally_node::jobs::cluster_file;
use clicktally_node::rules::{with_agreed_rules, with_rules};
use clicktally_proof::SigningKey;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::text::time::format_time;
use clicktally_runtime::stop_signal::until_stopped;
use serde::Serialize;

use self::days::{run_days, show_days};
use self::invoices::{InvoiceAction, show_issued};
use self::unknown_campaigns::UnknownAction;
use crate::cli::bars::with_stage_bar;
pub(super) use crate::cli::expired_days::NEEDS_OPERATOR;
use crate::cli::expired_days::{expired_among, report_expired};
use crate::cli::result::show;
use crate::cli::{Output, say, terms_file};

/// A firewall may keep an executor from PostgreSQL.
const EXECUTOR_DATABASE_WAIT: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub struct BillingCommand {
    /// A node's configuration file, which names Kafka, PostgreSQL and the archive.
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(subcommand)]
    action: BillingAction,
}

#[derive(Debug, Subcommand)]
enum BillingAction {
    /// Creates the key that signs proofs, and prints its public key. Set the file in [invoices] key_file, back it up,
    /// and publish the public key.
    MakeKey {
        /// A new file. Only its owner can read it.
        file: PathBuf,
        /// Names the signer, such as clicktally.example/invoices.
        #[arg(long)]
        name: String,
    },
    /// Runs tasks of the nightly run for other machines until it is stopped. Add its address to [billing] executors. It
    /// needs the archive, but neither Kafka nor PostgreSQL.
    Executor {
        /// Other hosts may reach it only if [cluster] has certificates.
        #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:7090")]
        listen: SocketAddr,
    },
    #[command(flatten)]
    Books(BooksAction),
}

/// What is done with the database and the archive.
#[derive(Debug, Subcommand)]
enum BooksAction {
    /// Does now what [nightly] schedules: reviews, bills, reconciles, finalises and proves every day that is due, restates
    /// its reports, and attributes conversions. Prints what each stage has cost. Exits with 2 if a day needs a person
    /// before it can be finalised or proven, and with 1 after a failure, such as of the archive or of all executors.
    #[command(after_help = "Example:\n  clicktally billing night --config node.toml")]
    Night {
        /// How long to wait for another run to end, and for the archive and the terms to catch up.
        #[arg(long, default_value_t = 300)]
        wait_seconds: u64,
        /// Also bills the late clicks that [nightly] defers_late_clicks lets wait.
        #[arg(long)]
        late_clicks: bool,
    },
    /// Reviews the day for fraud, and computes draft invoices from the archive; a rerun replaces them. On a finalised
    /// day it writes memos.
    #[command(after_help = "Example:\n  clicktally billing run --day 2026-11-30 --config node.toml")]
    Run {
        #[command(flatten)]
        days: Days,
        /// How long to wait for the archive to catch up with Kafka, and for the terms of all campaigns.
        #[arg(long, default_value_t = 300)]
        wait_seconds: u64,
        /// Counts the clicks with SQL: an independent implementation with the same result, but many times slower.
        #[arg(long)]
        by_sql: bool,
    },
    /// Lists the nightly runs that [nightly] schedules, and the days that they left open.
    Runs {
        /// How many, the newest first.
        #[arg(long, value_name = "COUNT", default_value_t = 30)]
        limit: u32,
    },
    /// Shows what a day is billed, with its documents, lines and runs. With --output json, it has further fields.
    Show {
        #[command(flatten)]
        days: Days,
    },
    /// Finalises a day's documents and posts them to the ledger: they never change again. The day and its allowed
    /// lateness must be over, and its newest run reconciled. With 'all', days that are not ready are listed and
    /// skipped.
    #[command(after_help = "Example:\n  clicktally billing finalize --day 2026-11-30 --config node.toml")]
    Finalize {
        #[command(flatten)]
        days: Days,
        #[command(flatten)]
        overriding: OverrideArguments,
    },
    /// Issues numbered invoices and credit notes. It first bills and finalises the period's days that are due, with all
    /// clicks and verdicts accepted so far. Each document is invoiced once, so a rerun issues nothing twice. Late
    /// clicks are lines of their own month. The configuration's [invoices] names the seller. With [invoices] key_file
    /// it proves first. Exits with 2 if an advertiser is left out, or a day cannot be proven.
    #[command(after_help = "Example:\n  clicktally billing issue --period 2026-11 --config node.toml")]
    Issue {
        /// A month as YYYY-MM, or two days as YYYY-MM-DD..YYYY-MM-DD. It must be over.
        #[arg(long)]
        period: String,
        /// Shows what would be issued, and changes nothing: no day is billed, and no number is spent. If the period is
        /// not over or a day is due, it shows what is billed so far, and exits with 2.
        #[arg(long)]
        dry_run: bool,
        /// How long to wait for a nightly run to end, and for the archive and the terms to catch up.
        #[arg(long, default_value_t = 300)]
        wait_seconds: u64,
    },
    #[command(flatten)]
    Invoices(InvoiceAction),
    #[command(flatten)]
    Unknown(UnknownAction),
    /// Shows what campaigns would have cost in a past period at other terms. Changes nothing.
    Simulate {
        /// A month as YYYY-MM, or two days as YYYY-MM-DD..YYYY-MM-DD.
        #[arg(long)]
        period: String,
        /// A table with the columns campaign_id, cost_per_click and budget, or cost_per_click_micros and budget_micros.
        /// An empty amount stays as it was.
        #[arg(long, value_name = "FILE")]
        terms: PathBuf,
    },
    /// Proves the lines of final documents, so that advertisers can check their invoices: signs the root of a tree over
    /// all of them. A repeat proves only what is new. Exits with 2 if a day cannot be proven.
    Prove,
    /// Compares stream and batch, and reports the cause of every difference. Exits with 2 if too much is unexplained.
    #[command(after_help = "Example:\n  clicktally billing reconcile --day 2026-11-30 --config node.toml")]
    Reconcile {
        #[command(flatten)]
        days: Days,
    },
    /// Lists the clicks that only the stream or only the batch counts, with the cause and the Kafka offset.
    Differences(Listing),
    /// Lists duplicates whose fields differ from the first copy of their click, with their Kafka offsets. The first
    /// copy is billed.
    Conflicts(Listing),
    /// Assigns the PostgreSQL database to a newly bootstrapped cluster that replaces its previous owner. The new
    /// cluster's terms and counts then take precedence. Invoices, ledger and history are kept.
    AdoptDatabase {
        /// The cluster's id; without it the one in the data folder of the configured node.
        #[arg(long, value_name = "ID")]
        cluster: Option<ClusterId>,
        /// Who decides this. It is recorded.
        #[arg(long, value_name = "WHO", value_parser = NonEmptyStringValueParser::new())]
        by: String,
        /// Why the previous cluster is gone. It is recorded.
        #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
        reason: String,
    },
}

#[derive(Debug, Args)]
struct Days {
    /// YYYY-MM-DD in UTC, or 'all' for every day with clicks in the archive. 'all' names and leaves out the days whose
    /// files have expired.
    #[arg(long)]
    day: String,
}

#[derive(Debug, Args)]
struct Listing {
    #[command(flatten)]
    days: Days,
    /// The maximum number of clicks to list per day.
    #[arg(long, value_name = "COUNT", default_value_t = 100)]
    limit: u16,
}

#[derive(Debug, Args)]
struct OverrideArguments {
    /// Finalises one day although it is not ready. Who did so, and why, is recorded.
    #[arg(long = "override", requires = "by", requires = "reason")]
    is_given: bool,
    /// Who overrides the checks.
    #[arg(long, value_name = "WHO", requires = "is_given", value_parser = NonEmptyStringValueParser::new())]
    by: Option<String>,
    /// Why the checks are overridden.
    #[arg(long, value_name = "TEXT", requires = "is_given", value_parser = NonEmptyStringValueParser::new())]
    reason: Option<String>,
}

impl OverrideArguments {
    fn into_override(self) -> Option<Override> {
        self.by.zip(self.reason).filter(|_| self.is_given).map(|(by, reason)| Override { by, reason })
    }
}

impl Days {
    fn are_all(&self) -> bool {
        self.day == "all"
    }

    async fn resolve(&self, database: &Database) -> Result<Vec<Day>, BillingError> {
        if self.are_all() { Ok(archived_days(database).await?) } else { Ok(vec![self.day.parse()?]) }
    }

    /// Warns of the expired days among these, and returns the exit code.
    async fn report_expired(&self, database: &Database) -> Result<ExitCode, BillingError> {
        let day: Option<Day> = if self.are_all() { None } else { Some(self.day.parse()?) };
        let mut expired = expired_among(database, ..).await?;
        expired.retain(|expired| day.is_none_or(|day| day == *expired));
        let code = report_expired(&expired, "their clicks cannot be counted again; their invoices stay as they are");
        // Every old cluster has such days, and `all` means those with files.
        Ok(if day.is_some() { code } else { ExitCode::SUCCESS })
    }
}

pub(super) async fn run(command: BillingCommand, output: Output) -> anyhow::Result<ExitCode> {
    let action = match command.action {
        BillingAction::MakeKey { file, name } => {
            say(&proofs::make_key(&file, &name)?.to_string());
            return Ok(ExitCode::SUCCESS);
        }
        BillingAction::Executor { listen } => {
            run_executor(listen, &Config::load(command.config.as_deref())?).await?;
            return Ok(ExitCode::SUCCESS);
        }
        BillingAction::Books(action) => action,
    };
    let config = Config::load(command.config.as_deref())?;
    if !matches!(action, BooksAction::AdoptDatabase { .. }) {
        config.region.require_primary("bills")?;
    }
    let data_dir = &config.node.data_dir;
    let only_reads = matches!(
        action,
        BooksAction::Show { .. }
            | BooksAction::Runs { .. }
            | BooksAction::Differences(_)
            | BooksAction::Conflicts(_)
            | BooksAction::Simulate { .. }
            | BooksAction::Unknown(UnknownAction::UnknownCampaigns { .. })
            | BooksAction::Issue { dry_run: true, .. }
            | BooksAction::Invoices(InvoiceAction::Invoices { .. } | InvoiceAction::Payments { .. })
    );
    let url = &config.postgres.url;
    let database =
        if only_reads { Database::connect_to_read(url).await? } else { Database::connect_and_migrate(url).await? };
    // On a machine without a node, the cluster is not known. Its halted writers keep `run` from billing then.
    if !only_reads && !matches!(action, BooksAction::AdoptDatabase { .. }) {
        cluster_file::require_own_database(data_dir, &database).await?;
    }
    let config = match action {
        BooksAction::Night { .. }
        | BooksAction::Run { .. }
        | BooksAction::Finalize { .. }
        | BooksAction::Issue { .. } => with_agreed_rules(&config, &database).await?,
        _ => with_rules(&config, &database).await?,
    };
    // Only for the actions that need it: the others work on a machine without the archive.
    let store = async || ArchiveStore::open_shared(&config.archive_location(), &database).await;
    let options = config.batch_options();
    let clock = SystemClock;
    let mut code = ExitCode::SUCCESS;
    match action {
        BooksAction::Night { wait_seconds, late_clicks } => {
            code = night::run(&database, &config, wait_seconds, late_clicks, output).await?;
        }
        BooksAction::Run { days, wait_seconds, by_sql } => {
            let day = if days.are_all() { None } else { Some(days.day.parse::<Day>().map_err(BillingError::from)?) };
            run_days(&database, &config, day, (wait_seconds, by_sql), output).await?;
            code = days.report_expired(&database).await?;
        }
        BooksAction::Runs { limit } => {
            let nights: Vec<ShownNight> =
                newest_nights(&database, limit).await?.into_iter().map(ShownNight::from).collect();
            show(&serde_json::json!({ "runs": nights }), output)?;
        }
        BooksAction::Show { days } => {
            let mut shown = days.resolve(&database).await?;
            if days.are_all() {
                // Documents outlast the files of their day.
                shown.extend(expired_among(&database, ..).await?);
                shown.sort();
            }
            show_days(&database, &shown, output).await?;
        }
        BooksAction::Finalize { days, overriding } => {
            let overriding = overriding.into_override();
            anyhow::ensure!(
                overriding.is_none() || !days.are_all(),
                "--override is for one day, and 'all' includes days that still run: name the day"
            );
            code = days.report_expired(&database).await?;
            let (store, lateness_ms) = (store().await?, config.event_time.lateness_ms());
            for day in days.resolve(&database).await? {
                let finalized = match invoice::finalize(&database, day, lateness_ms, overriding.as_ref(), &clock).await
                {
                    Err(reason @ (BillingError::NotReady { .. } | BillingError::NotRun(_))) if days.are_all() => {
                        FinalizedDay::skipped(day, &reason)
                    }
                    outcome => outcome?,
                };
                let shown = async {
                    let options = config.daytime_options();
                    let shown = show_amounts(&database, &store, day, &options).await;
                    // A day that was billed long ago is counted again only if it is named.
                    if !days.are_all() || days_to_file(&database).await?.contains(&day) {
                        file_publishers(&database, &store, day, Recount::Always, &options).await?;
                    }
                    anyhow::Ok(shown?)
                };
                if let Err(error) = shown.await {
                    tracing::warn!(%day, %error, "reports do not show the billed amounts or the publishers yet; the nodes retry");
                }
                show(&finalized, output)?;
            }
        }
        BooksAction::Issue { period, dry_run, wait_seconds } => {
            let period: Period = period.parse().map_err(BillingError::NotAPeriod)?;
            let (store, rules) = (store().await?, config.invoices.rules());
            let (run, unproven) = if dry_run {
                let has_key = !config.invoices.key_file.is_empty();
                let mut unproven = if has_key { proofs::expired_runs(&database).await? } else { Vec::new() };
                unproven.retain(|run| (period.first()..=period.last()).contains(&run.day));
                (issue::preview(&database, &store, period, &rules, &clock).await?, unproven)
            } else {
                let (wait, progress) = (Duration::from_secs(wait_seconds.max(1)), &options.progress);
                with_stage_bar(progress, issue_period(&database, &store, &config, period, wait, progress)).await?
            };
            let warnings = invoice_warnings(&database, &config, period.last()).await;
            show_issued(&run, &unproven, &warnings, dry_run, output)?;
            if !run.left_out.is_empty() || run.not_ready.is_some() || !unproven.is_empty() {
                code = ExitCode::from(NEEDS_OPERATOR);
            }
        }
        BooksAction::Invoices(action) => action.run(&database, output).await?,
        BooksAction::Unknown(action) => action.run(&database, output).await?,
        BooksAction::Simulate { period, terms } => {
            let period = period.parse().map_err(BillingError::NotAPeriod)?;
            let terms = terms_file::read(&terms)?;
            let location = config.archive_location();
            let work = async { options.open(&database, &ArchiveStore::open_shared(&location, &database).await?).await };
            let repriced = reprice(&database, Box::pin(work), period, &terms);
            let campaigns = with_stage_bar(&options.progress, repriced).await?;
            show(&serde_json::json!({ "campaigns": campaigns }), output)?;
        }
        BooksAction::Prove => {
            let (store, key) = (store().await?, signing_key(&config)?);
            let run = with_stage_bar(&options.progress, proofs::prove(&database, &store, &options, &key)).await?;
            show(&run, output)?;
            if !run.left_out.is_empty() {
                code = ExitCode::from(NEEDS_OPERATOR);
            }
        }
        BooksAction::Reconcile { days } => {
            let partitioner = Partitioner::new(config.cluster.groups);
            code = days.report_expired(&database).await?;
            for day in days.resolve(&database).await? {
                let store = store().await?;
                let summary = reconcile::reconcile(&database, &store, day, &options, partitioner);
                let summary = with_stage_bar(&options.progress, summary).await?;
                show(&summary, output)?;
                if summary.pages() {
                    code = ExitCode::from(NEEDS_OPERATOR);
                }
            }
        }
        BooksAction::Differences(Listing { days, limit }) => {
            code = days.report_expired(&database).await?;
            for day in days.resolve(&database).await? {
                let clicks =
                    reconcile::differing_clicks(&database, &store().await?, day, &options, limit.into()).await?;
                show(&serde_json::json!({ "day": day, "clicks": clicks }), output)?;
            }
        }
        BooksAction::Conflicts(Listing { days, limit }) => {
            code = days.report_expired(&database).await?;
            for day in days.resolve(&database).await? {
                let copies =
                    reconcile::conflicting_copies(&database, &store().await?, day, &options, limit.into()).await?;
                show(&serde_json::json!({ "day": day, "copies": copies }), output)?;
            }
        }
        BooksAction::AdoptDatabase { cluster, by, reason } => {
            let cluster = match cluster {
                Some(named) => Some(named),
                None => cluster_file::read(data_dir)?,
            };
            let cluster = cluster.with_context(|| {
                format!("no cluster's id is in {}: name the cluster with --cluster", data_dir.display())
            })?;
            let former = adopt_database(&database, Adoption { cluster, by: &by, reason: &reason }).await?;
            let former =
                former.map_or_else(|| "a cluster without an id".to_owned(), |former| format!("cluster {former}"));
            say(&format!("the database of {former} is now that of cluster {cluster}"));
        }
    }
    Ok(code)
}

async fn run_executor(listen: SocketAddr, config: &Config) -> anyhow::Result<()> {
    let interface = ExecutorInterface::open(listen, config).await?;
    let connected = tokio::time::timeout(EXECUTOR_DATABASE_WAIT, Database::connect(&config.postgres.url)).await;
    let store = match connected.map_err(anyhow::Error::from).and_then(|connected| Ok(connected?)) {
        Ok(database) => ArchiveStore::open_own(&config.archive_location(), &database).await?,
        // An executor needs no database. Each task checks that it has the coordinator's archive.
        Err(error) => {
            tracing::info!(%error, "the archive is compared only with the coordinator's, by each task");
            ArchiveStore::open(&config.archive_location())?
        }
    };
    let service = executor_engine()?.service(&store, config.batch_options().shards_at_once, Some(list_source(config)));
    say(&format!("the executor listens on {}", interface.address()?));
    tokio::select! {
        ended = interface.serve(service) => Ok(ended?),
        stopped = until_stopped() => Ok(stopped?),
    }
}

/// A night in one row.
#[derive(Debug, Serialize)]
struct ShownNight {
    due_at: String,
    state: &'static str,
    attempts: i32,
    node: u64,
    clicks: u64,
    final_days: usize,
    /// Each with its reason.
    open_days: String,
    error: String,
}

impl From<Night> for ShownNight {
    fn from(night: Night) -> ShownNight {
        let open = night.days.iter().filter_map(|day| Some(format!("{}: {}", day.day, day.reason.as_ref()?)));
        ShownNight {
            due_at: format_time(night.due_at_ms),
            state: night.state().as_str(),
            attempts: night.attempts,
            node: night.node,
            clicks: night.days.iter().map(|day| day.clicks).sum(),
            final_days: night.days.iter().filter(|day| day.is_final).count(),
            open_days: open.collect::<Vec<_>>().join("\n"),
            error: night.error.unwrap_or_default(),
        }
    }
}

/// The key that signs proofs.
pub(super) fn signing_key(config: &Config) -> anyhow::Result<SigningKey> {
    let file = &config.invoices.key_file;
    anyhow::ensure!(
        !file.is_empty(),
        "nothing is proven without a key: make one with `clicktally billing make-key FILE --name NAME`, and set \
         [invoices] key_file"
    );
    Ok(proofs::read_key(file.as_ref())?)
}

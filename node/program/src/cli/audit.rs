//! `clicktally audit`: the clicks behind a line of an invoice, the proof that its advertiser can check, and samples.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use clicktally_archive::ArchiveStore;
use clicktally_billing::Period;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::proofs::{InvoiceLine, audit, checkpoint_in, consistency, sample, sample_size};
use clicktally_database::Database;
use clicktally_database::audit::{
    BrokenChain, ChainEnd, RecordedRequest, RequestKind, newest_requests, verify_requests,
};
use clicktally_node::config::Config;
use clicktally_node::rules::with_rules;
use clicktally_proof::Checkpoint;
use clicktally_proto::identity::shard_key::Partitioner;
use serde::Serialize;

use super::billing::signing_key;
use super::result::show;
use super::{Output, say};

/// More clicks fill a terminal. JSON has all.
const CLICKS_SHOWN_MAX: usize = 100;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct AuditOptions {
    #[command(subcommand)]
    action: Option<AuditAction>,
    /// A node's configuration file, which names PostgreSQL and the archive.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The number of an invoice and of its line, such as CT-000001/1.
    #[arg(long, value_name = "NUMBER/LINE", required = true)]
    invoice_line: Option<InvoiceLine>,
    /// Writes what the advertiser needs to check the line with `verify-invoice`, or with `verify_invoice.py`.
    #[arg(long, value_name = "FILE")]
    proof: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum AuditAction {
    /// Draws a sample of billed clicks. If none is wrong, the error rate is within --tolerable at --confidence.
    Sample(SampleOptions),
    /// Proves that nothing was changed since an earlier checkpoint. `verify-invoice` checks the file.
    Consistency(ConsistencyOptions),
    /// Lists who changed what: the newest modifying requests to all nodes.
    Log(LogOptions),
}

#[derive(Debug, Args)]
struct LogOptions {
    /// A node's configuration file, which names PostgreSQL.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// How many requests to show.
    #[arg(long, default_value_t = 50)]
    limit: u32,
    /// Shows who read what instead.
    #[arg(long)]
    reads: bool,
    /// Verifies all records, and fails if one was changed or removed. Keep the output: it shows later whether the
    /// newest records were removed.
    #[arg(long)]
    verify: bool,
}

#[derive(Serialize)]
struct Requests {
    requests: Vec<RecordedRequest>,
}

#[derive(Serialize)]
struct VerifiedRequests {
    chains: Vec<ChainEnd>,
    broken: Vec<BrokenChain>,
}

#[derive(Debug, Args)]
struct ConsistencyOptions {
    /// A node's configuration file, which names PostgreSQL and the key that signs.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A checkpoint that was kept, or any proof that was written with it.
    #[arg(long, value_name = "FILE")]
    since: PathBuf,
    /// Where the proof is written.
    #[arg(long, value_name = "FILE")]
    proof: PathBuf,
}

#[derive(Debug, Args)]
struct SampleOptions {
    /// A node's configuration file, which names PostgreSQL and the archive.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A month as YYYY-MM, or two days as YYYY-MM-DD..YYYY-MM-DD.
    #[arg(long)]
    period: Period,
    /// The confidence level.
    #[arg(long, value_name = "PERCENT", default_value = "95", value_parser = share)]
    confidence: f64,
    /// The share of wrong clicks that the auditor would accept.
    #[arg(long, value_name = "PERCENT", default_value = "0.5", value_parser = share)]
    tolerable: f64,
    /// Any text that the auditor chooses. The same text draws the same clicks.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    seed: String,
}

/// A percentage as a share of one.
fn share(percent: &str) -> Result<f64, String> {
    let share = percent.parse::<f64>().map(|percent| percent / 100.0).ok();
    share
        .filter(|share| (0.0001..=0.9999).contains(share))
        .ok_or_else(|| "write a percentage from 0.01 to 99.99".to_owned())
}

/// What every audit reads.
struct Books {
    config: Config,
    database: Database,
    store: ArchiveStore,
    options: BatchOptions,
}

impl Books {
    async fn open(config: Option<&Path>) -> anyhow::Result<Books> {
        let config = Config::load(config)?;
        let database = Database::connect_to_read(&config.postgres.url).await?;
        let store = ArchiveStore::open_own(&config.archive_location(), &database).await?;
        let config = with_rules(&config, &database).await?;
        let options = config.batch_options();
        Ok(Books { config, database, store, options })
    }
}

pub(super) async fn run(command: AuditOptions, output: Output) -> anyhow::Result<()> {
    match command.action {
        Some(AuditAction::Sample(wanted)) => return draw(wanted, output).await,
        Some(AuditAction::Consistency(wanted)) => return prove_consistency(wanted).await,
        Some(AuditAction::Log(wanted)) => return show_requests(wanted, output).await,
        None => {}
    }
    let wanted = command.invoice_line.context("name a line with --invoice-line")?;
    let Books { config, database, store, options } = Books::open(command.config.as_deref()).await?;
    let partitioner = Partitioner::new(config.cluster.groups);
    let mut line = audit(&database, &store, &wanted, &options, partitioner).await?;
    if let Some(path) = &command.proof {
        let key = signing_key(&config)?.public();
        let bundle = line.proof(&database).await?;
        // The advertiser must not be the first to find a fault in it.
        bundle.verify(&key).context("the proof does not hold, and is not written")?;
        std::fs::write(path, bundle.written()).with_context(|| path.display().to_string())?;
        say(&format!("verify-invoice {} {key}", path.display()));
    }
    let hidden = line.clicks.len().saturating_sub(CLICKS_SHOWN_MAX);
    if output == Output::Table && hidden > 0 {
        line.clicks.truncate(CLICKS_SHOWN_MAX);
        say(&format!("the first {CLICKS_SHOWN_MAX} clicks; --output json lists {hidden} more"));
    }
    show(&line, output)
}

async fn draw(wanted: SampleOptions, output: Output) -> anyhow::Result<()> {
    let Books { database, store, options, .. } = Books::open(wanted.config.as_deref()).await?;
    let size = sample_size(wanted.confidence, wanted.tolerable);
    show(&sample(&database, &store, wanted.period, (&wanted.seed, size), &options).await?, output)
}

async fn show_requests(LogOptions { config, limit, reads, verify }: LogOptions, output: Output) -> anyhow::Result<()> {
    let config = Config::load(config.as_deref())?;
    let database = Database::connect_to_read(&config.postgres.url).await?;
    if !verify {
        let kind = if reads { RequestKind::Read } else { RequestKind::Change };
        return show(&Requests { requests: newest_requests(&database, kind, limit).await? }, output);
    }
    let (chains, broken) = verify_requests(&database).await?;
    let first = broken.first().cloned();
    show(&VerifiedRequests { chains, broken }, output)?;
    match first {
        None => Ok(()),
        Some(BrokenChain { node, kind, number }) => anyhow::bail!(
            "{kind} request {number} of node {node} is not as it was recorded, or the one before it is gone: compare with a backup of PostgreSQL"
        ),
    }
}

async fn prove_consistency(ConsistencyOptions { config, since, proof }: ConsistencyOptions) -> anyhow::Result<()> {
    let config = Config::load(config.as_deref())?;
    let key = signing_key(&config)?.public();
    let earlier = checkpoint_in(&std::fs::read_to_string(&since).with_context(|| since.display().to_string())?);
    let opened = Checkpoint::open(&earlier, &key).with_context(|| format!("the checkpoint in {}", since.display()))?;
    let database = Database::connect_to_read(&config.postgres.url).await?;
    let bundle = consistency(&database, earlier, &opened).await?;
    let [earlier, later] = bundle.verify(&key).context("the proof does not hold, and is not written")?;
    std::fs::write(&proof, bundle.written()).with_context(|| proof.display().to_string())?;
    say(&format!("{} records were signed then, and {} are now", earlier.size, later.size));
    say(&format!("verify-invoice {} {key}", proof.display()));
    Ok(())
}

//! `clicktally recalc`: what changed, ad by ad.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use clicktally_archive::ArchiveStore;
use clicktally_billing::Day;
use clicktally_billing::nights::wait_for_inputs;
use clicktally_billing::recalculation::{RecalculationOptions, recalculate, require_released};
use clicktally_database::Database;
use clicktally_database::reports::{Decision, Purpose};
use clicktally_node::config::Config;
use clicktally_node::jobs::cluster_file::require_own_database;
use clicktally_node::rules::with_rules;
use clicktally_proto::clock::SystemClock;

use super::Output;
use super::result::show;

#[derive(Debug, Args)]
pub struct RecalcCommand {
    /// A node's configuration file, which names Kafka, PostgreSQL and the archive.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The first day, as YYYY-MM-DD in UTC.
    #[arg(long, value_name = "DAY")]
    from: Day,
    /// The last day.
    #[arg(long, value_name = "DAY")]
    to: Day,
    /// Only shows what would change.
    #[arg(long)]
    dry_run: bool,
    /// Who decides this. It is recorded.
    #[arg(long, value_name = "WHO", required_unless_present = "dry_run", value_parser = NonEmptyStringValueParser::new())]
    by: Option<String>,
    /// Why the counts were wrong. It is recorded.
    #[arg(long, value_name = "TEXT", required_unless_present = "dry_run", value_parser = NonEmptyStringValueParser::new())]
    reason: Option<String>,
    /// Tasks that run at once, unless [billing] shards_at_once is higher.
    #[arg(long, value_name = "COUNT", default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=64))]
    workers: u8,
    /// How long to wait for the archive to catch up with Kafka, and for the terms of all campaigns.
    #[arg(long, default_value_t = 300)]
    wait_seconds: u64,
}

pub(super) async fn run(command: RecalcCommand, output: Output) -> anyhow::Result<()> {
    let RecalcCommand { from, to, .. } = command;
    ensure!(from <= to, "--from {from} is after --to {to}");
    let days: Vec<Day> = from.date().iter_days().take_while(|date| *date <= to.date()).map(Day::from).collect();
    let config = Config::load(command.config.as_deref())?;
    let url = &config.postgres.url;
    let database = if command.dry_run {
        Database::connect_to_read(url).await?
    } else {
        Database::connect_and_migrate(url).await?
    };
    require_own_database(&config.node.data_dir, &database).await?;
    let config = with_rules(&config, &database).await?;
    let groups = config.cluster.groups;
    require_released(&database, to, groups, config.event_time.retain_final_ms).await?;
    let store = ArchiveStore::open_shared(&config.archive_location(), &database).await?;
    let (log, deadline) = (config.log.connection(), Duration::from_secs(command.wait_seconds));
    let batch = wait_for_inputs(&database, &log, groups, deadline, config.batch_options(), &SystemClock).await?;
    let options = RecalculationOptions { batch, workers: usize::from(command.workers) };
    let decision = command.by.as_deref().zip(command.reason.as_deref()).map(|(by, reason)| Decision { by, reason });
    let purpose = decision.filter(|_| !command.dry_run).map_or(Purpose::Show, Purpose::Restate);
    show(&recalculate(&database, &store, &days, &options, purpose).await?, output)
}

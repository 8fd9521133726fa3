//! `clicktally attribution run`: does now what follows each nightly run.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use clicktally_billing::Day;
use clicktally_database::{AdvisoryLock, Database};
use clicktally_node::config::Config;
use clicktally_node::jobs::attribution::attribute_archived;
use clicktally_node::jobs::cluster_file::require_own_database;
use clicktally_proto::clock::SystemClock;
use serde_json::json;

use crate::cli::bars::with_stage_bar;
use crate::cli::expired_days::report_expired;
use crate::cli::result::show;
use crate::cli::{Output, say};

#[derive(Debug, Args)]
pub(super) struct RunArguments {
    /// A node's configuration file, which names Kafka, PostgreSQL and the archive.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Only this day, even if its inputs are unchanged or have partly expired. YYYY-MM-DD in UTC.
    #[arg(long)]
    day: Option<Day>,
    /// How long to wait for another attribution run to end, and for the archive to catch up with Kafka.
    #[arg(long, default_value_t = 300)]
    wait_seconds: u64,
}

pub(super) async fn run(arguments: RunArguments, output: Output) -> anyhow::Result<ExitCode> {
    let config = Config::load(arguments.config.as_deref())?;
    config.region.require_primary("attributes conversions")?;
    let deadline = Duration::from_secs(arguments.wait_seconds.max(1));
    let database = Database::connect_and_migrate(&config.postgres.url).await?;
    require_own_database(&config.node.data_dir, &database).await?;
    let mut session = tokio::time::timeout(deadline, database.lock(AdvisoryLock::Attribution))
        .await
        .context("another attribution run has not ended: try again later, or raise --wait-seconds")??;
    let progress = Arc::default();
    let days = attribute_archived(&config, &database, &mut session, arguments.day, deadline, &progress, &SystemClock);
    let days = with_stage_bar(&progress, days).await?;
    if days.is_empty() && output == Output::Table {
        say(
            "No day before today has new conversions or changed clicks. To attribute today so far, name it with --day.",
        );
        return Ok(ExitCode::SUCCESS);
    }
    show(&json!({ "days": days }), output)?;
    let expired: BTreeSet<Day> = days.into_iter().flat_map(|day| day.expired_days).collect();
    Ok(report_expired(&Vec::from_iter(expired), "their clicks earn no credit"))
}

//! `clicktally billing run` and `billing show`: what each day costs.

use std::time::Duration;

use clicktally_billing::Day;
use clicktally_billing::archive::ArchiveStore;
use clicktally_billing::batch::{self, Counting};
use clicktally_billing::nights::wait_for_inputs;
use clicktally_database::Database;
use clicktally_database::billing::{archived_days, statement};
use clicktally_node::config::Config;
use clicktally_proto::clock::SystemClock;

use super::Output;
use super::result::show;
use super::row_bar::with_row_bar;

/// `day`: `None` is every day that the archive has once it has caught up.
pub(super) async fn run_days(
    database: &Database,
    config: &Config,
    day: Option<Day>,
    (wait_seconds, by_sql): (u64, bool),
    output: Output,
) -> anyhow::Result<()> {
    let (log, groups) = (config.log.connection(), config.cluster.groups);
    let deadline = Duration::from_secs(wait_seconds);
    let mut options = wait_for_inputs(database, &log, groups, deadline, config.batch_options(), &SystemClock).await?;
    if by_sql {
        options.counting = Counting::Sql;
    }
    let days = match day {
        Some(day) => vec![day],
        None => archived_days(database).await?,
    };
    let store = ArchiveStore::open_own(&config.archive_location(), database).await?;
    for day in days {
        let run = batch::run(database, &store, day, &options, &SystemClock);
        show(&with_row_bar(&options.progress, run).await?, output)?;
    }
    Ok(())
}

pub(super) async fn show_days(database: &Database, days: &[Day], output: Output) -> anyhow::Result<()> {
    for day in days {
        show(&statement(database, *day).await?, output)?;
    }
    Ok(())
}

//! `clicktally archive`: the files of the raw log.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use clicktally_archive::{self as archive, ArchiveStore, lost_offsets, verify_archive};
use clicktally_database::Database;
use clicktally_database::billing::{ArchivedStream, LogGap, add_gaps, log_generations};
use clicktally_node::config::Config;
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::shard_key::Partitioner;

use super::Output;
use super::billing::NEEDS_OPERATOR;
use super::result::show;
use super::signature::Signature;

#[derive(Debug, Args)]
pub struct ArchiveCommand {
    /// A node's configuration file, which names PostgreSQL and the archive.
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(subcommand)]
    action: ArchiveAction,
}

#[derive(Debug, Subcommand)]
enum ArchiveAction {
    /// Verifies the hash, rows and offsets of every file against the manifest. Exits with 2 if a file differs.
    Verify {
        /// Deletes files that a crashed archiver wrote but did not add to the manifest. No query reads them.
        #[arg(long)]
        remove_orphans: bool,
    },
    /// Resumes archiving at the oldest offset in Kafka, after Kafka deleted clicks that were not archived. Those clicks
    /// are missing from every invoice, and each reconciliation reports them.
    Skip {
        #[command(flatten)]
        signature: Signature,
    },
}

pub(super) async fn run(command: ArchiveCommand, output: Output) -> anyhow::Result<ExitCode> {
    let config = Config::load(command.config.as_deref())?;
    let only_reads = matches!(command.action, ArchiveAction::Verify { remove_orphans: false });
    let url = &config.postgres.url;
    let database =
        if only_reads { Database::connect_to_read(url).await? } else { Database::connect_and_migrate(url).await? };
    let remove_orphans = match command.action {
        ArchiveAction::Verify { remove_orphans } => remove_orphans,
        ArchiveAction::Skip { signature } => return skip(&config, &database, signature, output).await,
    };
    let store = ArchiveStore::open_own(&config.archive_location(), &database).await?;
    let verified = verify_archive(&database, &store).await?;
    if remove_orphans {
        archive::remove_orphans(&database, &store).await?;
    }
    show(&verified, output)?;
    Ok(if verified.faults.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(NEEDS_OPERATOR) })
}

async fn skip(
    config: &Config,
    database: &Database,
    Signature { by, reason }: Signature,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let partitioner = Partitioner::new(config.cluster.groups);
    let lost = lost_offsets(&config.log.connection(), RAW_CLICKS, partitioner, database).await?;
    anyhow::ensure!(
        !lost.is_empty(),
        "the log has every click that is not archived yet, so nothing is skipped; \
         `clicktally cluster status` shows what is halted"
    );
    let log_generation = log_generations(database, ArchivedStream::Clicks).await?.newest();
    let decided_at_ms = SystemClock.now_ms();
    let gap = |(shard, offsets): (_, std::ops::Range<u64>)| LogGap {
        log_generation,
        shard,
        offset_from: offsets.start,
        offset_to: offsets.end,
        decided_by: by.clone(),
        reason: reason.clone(),
        decided_at_ms,
    };
    let gaps: Vec<LogGap> = lost.into_iter().map(gap).collect();
    add_gaps(database, &gaps).await?;
    gaps.iter().try_for_each(|gap| show(gap, output))?;
    Ok(ExitCode::SUCCESS)
}

//! `clicktally archive`: the files of the raw log.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use clicktally_archive::{
    self as archive, ArchiveFault, ArchiveStore, RelinkOptions, Relinked, lost_offsets, verify_archive,
};
use clicktally_billing_fraud::{FraudError, models};
use clicktally_billing_privacy::{PrivacyError, PrivacyRequests};
use clicktally_database::audit::horizon::raise_horizon;
use clicktally_database::audit::{AuditedRequest, add_requests};
use clicktally_database::billing::{ArchivedStream, LogGap, add_gaps, log_generations};
use clicktally_database::reports::tiering::incomplete_days;
use clicktally_database::{AdvisoryLock, Database, Day};
use clicktally_node::config::Config;
use clicktally_node::jobs::reports::count_incomplete;
use clicktally_node::rules::with_rules;
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::command::{Decision, Rejection};
use clicktally_proto::horizon::Horizon;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::text::time::format_time;
use serde::Serialize;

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
    /// Verifies every file that billing, proofs or erasures need. Exits with 2 if one is missing or differs.
    Verify {
        /// Deletes files that a crashed archiver wrote but did not add to the manifest. No query reads them.
        #[arg(long)]
        remove_orphans: bool,
    },
    /// Rebuilds lost and damaged files from their other versions, their parts, merged files or Kafka, and counts
    /// the days again whose reports have lost rows, which needs running nodes. Exits with 2 if records or reports are still missing.
    Repair(Damaged),
    /// Repairs the archive, and gives up the records that are still missing. Days are then billed without them, and each
    /// reconciliation reports them.
    GiveUp {
        #[command(flatten)]
        damaged: Damaged,
        #[command(flatten)]
        signature: Signature,
    },
    /// Resumes archiving at the oldest offset in Kafka, after Kafka deleted clicks that were not archived. Those clicks
    /// are missing from every invoice, and each reconciliation reports them.
    Skip {
        #[command(flatten)]
        signature: Signature,
    },
    /// Confirms that this machine's clock is right after a jump. Data then expires by it at once, for good.
    ConfirmClock,
}

#[derive(Debug, Args)]
struct Damaged {
    /// A file whose content differs, as `verify` names it. Repeatable. A missing file, or one of another size, needs no
    /// name.
    #[arg(long, value_name = "FILE")]
    damaged: Vec<String>,
}

pub(super) async fn run(command: ArchiveCommand, output: Output) -> anyhow::Result<ExitCode> {
    let config = Config::load(command.config.as_deref())?;
    let only_reads = matches!(command.action, ArchiveAction::Verify { remove_orphans: false });
    let url = &config.postgres.url;
    let database =
        if only_reads { Database::connect_to_read(url).await? } else { Database::connect_and_migrate(url).await? };
    let config = with_rules(&config, &database).await?;
    match command.action {
        ArchiveAction::Verify { remove_orphans } => verify(&config, &database, remove_orphans, output).await,
        ArchiveAction::Repair(damaged) => repair(&config, &database, damaged, None, output).await,
        ArchiveAction::GiveUp { damaged, signature: Signature { by, reason } } => {
            let decision = Decision { by, reason, at_ms: SystemClock.now_ms() };
            anyhow::ensure!(decision.is_complete(), "{}", Rejection::Unsigned);
            repair(&config, &database, damaged, Some(decision), output).await
        }
        ArchiveAction::Skip { signature } => skip(&config, &database, signature, output).await,
        ArchiveAction::ConfirmClock => {
            let now_ms = SystemClock.now_ms();
            raise_horizon(&database, Horizon::confirmed(now_ms)).await?;
            show(&serde_json::json!({ "confirmed": format_time(now_ms) }), output)?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

async fn verify(
    config: &Config,
    database: &Database,
    remove_orphans: bool,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let store = ArchiveStore::open_own(&config.archive_location(), database).await?;
    let mut verified = verify_archive(database, &store).await?;
    if !verified.faults.is_empty() {
        tracing::warn!(
            "put these files back from a copy, or run `clicktally archive repair`, with --damaged FILE for each that is still there"
        );
    }
    match models::load(&store, &models::chosen(database).await?).await {
        Err(FraudError::BadModel { file, detail }) => verified.faults.push(ArchiveFault { file, fault: detail }),
        loaded => drop(loaded?),
    }
    match (PrivacyRequests { database, store: &store }).verify().await {
        Err(PrivacyError::DamagedFile { file, source }) => {
            verified.faults.push(ArchiveFault { file, fault: source.to_string() })
        }
        checked => checked?,
    }
    if remove_orphans {
        archive::remove_orphans(database, &store).await?;
    }
    show(&verified, output)?;
    Ok(if verified.faults.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(NEEDS_OPERATOR) })
}

async fn repair(
    config: &Config,
    database: &Database,
    Damaged { damaged }: Damaged,
    decision: Option<Decision>,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let repaired = repaired(config, database, &damaged, decision.as_ref()).await?;
    if let Some(Decision { by, reason, at_ms }) = decision.filter(|_| !repaired.given_up.is_empty()) {
        let path = format!("{} archive files: {reason}", repaired.given_up.len());
        // No node has the id 0.
        add_requests(
            database,
            0,
            &[AuditedRequest { at_ms, caller: by, method: "GIVE-UP".to_owned(), path, status: 200 }],
        )
        .await?;
    }
    let days =
        async || anyhow::Ok(Vec::from_iter(incomplete_days(database).await?.iter().map(|incomplete| incomplete.day)));
    let mut recounted_days = days().await?;
    let counted = if recounted_days.is_empty() { Ok(()) } else { count_again(config, database).await };
    let incomplete_days = days().await?;
    recounted_days.retain(|day| !incomplete_days.contains(day));
    let has_records = repaired.missing.is_empty();
    show(&Repaired { files: repaired, recounted_days, incomplete_days: &incomplete_days }, output)?;
    if !has_records {
        tracing::warn!("records are missing: put the files back from a copy, or run `clicktally archive give-up`");
    }
    match &counted {
        Err(error) => tracing::warn!("reports still lack rows, and running nodes try again by themselves: {error:#}"),
        Ok(()) if incomplete_days.is_empty() => {}
        Ok(()) => tracing::warn!("running nodes count each incomplete day again as soon as it is over and final"),
    }
    Ok(if has_records && counted.is_ok() { ExitCode::SUCCESS } else { ExitCode::from(NEEDS_OPERATOR) })
}

#[derive(Serialize)]
struct Repaired<'a> {
    #[serde(flatten)]
    files: Relinked,
    /// The days whose reports are whole again.
    recounted_days: Vec<Day>,
    /// The days whose reports still lack rows.
    incomplete_days: &'a [Day],
}

async fn count_again(config: &Config, database: &Database) -> anyhow::Result<()> {
    tracing::warn!("reports have lost rows, so their days are counted again, after any nightly run that is under way");
    let _night = database.lock(AdvisoryLock::Nights).await?;
    let store = ArchiveStore::open_own(&config.archive_location(), database).await?;
    Ok(count_incomplete(config, database, &store).await?)
}

async fn repaired(
    config: &Config,
    database: &Database,
    damaged: &[String],
    decision: Option<&Decision>,
) -> anyhow::Result<Relinked> {
    let (store, log) = (ArchiveStore::open_own(&config.archive_location(), database).await?, config.kafka_reader()?);
    let truncates_addresses = config.privacy.truncate_addresses;
    let options = RelinkOptions { log: Some(&log), truncates_addresses, decision, damaged, restored_log: None };
    Ok(archive::repair(database, &store, options).await?)
}

async fn skip(
    config: &Config,
    database: &Database,
    Signature { by, reason }: Signature,
    output: Output,
) -> anyhow::Result<ExitCode> {
    // PostgreSQL may be an older copy, and the archive may have what Kafka has lost.
    let Relinked { added, missing, .. } = repaired(config, database, &[], None).await?;
    anyhow::ensure!(
        missing.is_empty(),
        "the archive lacks files, so nothing is skipped: run `clicktally archive repair` first"
    );
    if added > 0 {
        tracing::warn!(files = added, "files that the manifest lacked have entered it");
    }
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

//! What a run waits for: every click and every verdict that was in the log when it was asked for, and every price of
//! that time.

use std::time::Duration;

use clicktally_archive::wait_for_judged_clicks;
use clicktally_database::Database;
use clicktally_database::billing::delivering_regions;
use clicktally_database::catalog::pending_backdating;
use clicktally_kafka::KafkaConnection;
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::shard_key::Partitioner;

use crate::batch::{BatchOptions, wait_until_terms_exported};
use crate::error::BillingError;

/// Terms that are dated back are committed within this time of their request, or never.
const BACKDATING_COMMIT_MS: u64 = 60_000;

/// Returns the options with the rules by which the cluster counts, and how far the archive has each region.
///
/// # Errors
/// `ArchiveBehind`; `TermsBehind`; `RulesDiffer`; `OtherGroups`.
#[clicktally_proto::boxed]
pub async fn wait_for_inputs(
    database: &Database,
    log: &KafkaConnection,
    groups: u16,
    deadline: Duration,
    options: BatchOptions,
    clock: &dyn Clock,
) -> Result<BatchOptions, BillingError> {
    // Read before the end offsets, so that those cover all that the regions have delivered.
    let regions = delivering_regions(database).await?;
    let regions_complete_to = regions.into_iter().map(|region| (region.name, region.complete_to_ms)).collect();
    let asked_at_ms = clock.now_ms();
    wait_for_judged_clicks(database, log, Partitioner::new(groups), deadline).await?;
    let terms = wait_until_terms_exported(database, groups, asked_at_ms, deadline).await?;
    Ok(BatchOptions { max_ahead_ms: terms.max_ahead_ms, regions_complete_to, ..options })
}

/// Returns once PostgreSQL knows every day that the accepted clicks, verdicts and terms make due. If none of them is on
/// its way, it returns at once and needs no running node.
///
/// # Errors
/// As [`wait_for_inputs`].
#[clicktally_proto::boxed]
pub async fn wait_until_due_days_known(
    database: &Database,
    log: &KafkaConnection,
    groups: u16,
    deadline: Duration,
    clock: &dyn Clock,
) -> Result<(), BillingError> {
    let asked_at_ms = clock.now_ms();
    wait_for_judged_clicks(database, log, Partitioner::new(groups), deadline).await?;
    // Only terms that are dated back can make a past day due.
    if let Some(accepted_ms) = pending_backdating(database).await? {
        let until_ms = asked_at_ms.min(accepted_ms.saturating_add(BACKDATING_COMMIT_MS));
        wait_until_terms_exported(database, groups, until_ms, deadline).await?;
    }
    Ok(())
}

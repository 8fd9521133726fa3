//! Which days nodes no longer answer for from memory.

use clicktally_database::reports::complete_before;
use clicktally_database::{Database, Day};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::text::time::format_time;

use crate::error::BillingError;

/// Fails unless PostgreSQL alone answers for the day, because a node would keep reporting the old counts that it holds
/// in memory.
///
/// `groups` and `retain_final_ms` are the cluster's.
///
/// # Errors
/// `NotRecalculable`.
#[clicktally_proto::boxed]
pub async fn require_released(
    database: &Database,
    day: Day,
    groups: u16,
    retain_final_ms: u64,
) -> Result<(), BillingError> {
    let complete = complete_before(database).await?;
    let newest_ms: UnixMillis = if complete.len() < usize::from(groups) {
        0
    } else {
        complete.values().min().map_or(0, |minute| minute.start_ms().saturating_sub(retain_final_ms))
    };
    if day.end_ms() <= newest_ms {
        return Ok(());
    }
    let reason = format!(
        "nodes still answer for minutes from {} on, so repeat this when the whole day is older than that",
        format_time(newest_ms)
    );
    Err(BillingError::NotRecalculable { day, reason })
}

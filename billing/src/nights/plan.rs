//! Which days a nightly run bills.

use clicktally_database::billing::days_to_bill;
use clicktally_database::billing::deferral::{NightPlan, change_since_run, note_plan};
use clicktally_database::{Database, Day};
use clicktally_proto::event_time::UnixMillis;

use crate::deferral::{Deferral, Turn};
use crate::error::BillingError;

/// Returns the days to bill now, the oldest first, and records the days that wait.
pub(super) async fn plan_night(
    database: &Database,
    deferral: Option<Deferral>,
    now_ms: UnixMillis,
) -> Result<Vec<Day>, BillingError> {
    let today = Day::of(now_ms).ok_or(BillingError::Overflow("the time"))?;
    let mut plan = NightPlan::default();
    for day in days_to_bill(database, today).await? {
        if let Some(deferral) = deferral
            && let Some(change) = change_since_run(database, day).await?
        {
            match deferral.turn(day, change, now_ms) {
                Turn::Now => {}
                Turn::WeekEnded => plan.weekly.push(day),
                Turn::Later => {
                    tracing::info!(%day, records = change.late_records, "late clicks wait for the end of the day's week");
                    plan.deferred.push(day);
                    continue;
                }
            }
        }
        plan.billed.push(day);
    }
    note_plan(database, &plan).await?;
    Ok(plan.billed)
}

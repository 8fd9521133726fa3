//! Sums final minutes up by hour and by day, on one node of the cluster.
//!
//! *Reads* `reports.ad_minute`, and how far all groups are complete. *Writes* `reports.ad_hour`, `reports.ad_day` and
//! the same by campaign. *Promises*: each hour is rolled up once, whole or not at all. Reports never wait for it: they
//! read the minutes instead. *On restart* it goes on behind the last hour.

use std::sync::Arc;
use std::time::Duration;

use clicktally_database::reports::roll_up_next;
use clicktally_database::{AdvisoryLock, Database};
use tokio::sync::watch;

use super::turns::{Failure, Pace, Turn, take_turns};
use crate::halts::{Halts, Part};
use crate::sink::postgres_tables::OwnCluster;

/// How often it looks whether an hour is complete.
const PACE: Pace = Pace { delay: Duration::ZERO, interval: Duration::from_secs(10) };
/// Hours or days that one turn sums up. After a turn, a recalculation that waits for the lock gets it.
const STEPS_PER_TURN: usize = 24;

/// Runs on every node that serves, until stopped. `groups`: how many the cluster has.
pub async fn run(database: Database, own: OwnCluster, groups: u16, halts: Arc<Halts>, stop: watch::Receiver<bool>) {
    take_turns(Part::RollUps, PACE, &halts, stop, || take_turn(&database, &own, groups)).await;
}

async fn take_turn(database: &Database, own: &OwnCluster, groups: u16) -> Result<Turn, Failure> {
    let Some(mut session) = database.try_lock(AdvisoryLock::RollUps).await? else { return Ok(Turn::Done) };
    for _ in 0..STEPS_PER_TURN {
        if !roll_up_next(&mut session, own(), groups).await? {
            return Ok(Turn::Done);
        }
    }
    Ok(Turn::Behind)
}

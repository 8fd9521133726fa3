//! Lets old reports expire and deletes them, on one node of the cluster at a time.
//!
//! *Reads* and *writes* the tables of `reports`. *Promises*: a reader gets all of its rows or an error. *On restart* it
//! waits for an hour, which leaves time to correct a wrong setting.

use std::sync::Arc;
use std::time::Duration;

use clicktally_database::reports::{RetentionDays, delete_expired, expire};
use clicktally_database::{AdvisoryLock, Database};
use tokio::sync::watch;

use super::turns::{Failure, Pace, Turn, take_turns};
use crate::halts::{Halts, Part};
use crate::sink::postgres_tables::OwnCluster;

const HOUR: Duration = Duration::from_secs(60 * 60);
/// Each step deletes an hour of each table. After a turn, the roll-ups get the lock.
const STEPS_PER_TURN: usize = 24;

/// Runs on every node that serves, until stopped.
pub async fn run(
    database: Database,
    own: OwnCluster,
    days: RetentionDays,
    halts: Arc<Halts>,
    stop: watch::Receiver<bool>,
) {
    let pace = Pace { delay: HOUR, interval: HOUR };
    take_turns(Part::Retention, pace, &halts, stop, || take_turn(&database, &own, days)).await;
}

async fn take_turn(database: &Database, own: &OwnCluster, days: RetentionDays) -> Result<Turn, Failure> {
    // The roll-ups take the lock every few seconds, so a try might always miss it.
    let mut session = database.lock(AdvisoryLock::RollUps).await?;
    expire(&mut session, own(), days).await?;
    for _ in 0..STEPS_PER_TURN {
        if !delete_expired(&mut session).await? {
            return Ok(Turn::Done);
        }
    }
    Ok(Turn::Behind)
}

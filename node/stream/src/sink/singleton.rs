//! One worker in the whole cluster at a time, by an advisory lock of PostgreSQL.

use std::time::Duration;

use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_proto::next_move::NextMove;
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::retry::{self, Backoff};
use tokio::sync::watch;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Waits for the advisory lock `duty`. Returns `None` if the node stops first.
#[clicktally_proto::boxed]
pub async fn obtain(
    database: &Database,
    duty: AdvisoryLock,
    part: Part,
    halts: &Halts,
    stop: &mut watch::Receiver<bool>,
) -> Option<LockSession> {
    let mut backoff = Backoff::steady(RETRY_PAUSE);
    loop {
        let error = match database.try_lock(duty).await {
            Ok(Some(session)) => return Some(session),
            Ok(None) => {
                // Another node holds the lock.
                halts.works(part);
                tokio::select! {
                    // Ignore an error here: the next attempt to lock reports it.
                    _ = database.wait_until_free(duty) => continue,
                    _ = stop.wait_for(|stop| *stop) => return None,
                }
            }
            Err(error) => error,
        };
        if error.next_move() == NextMove::Retry {
            tracing::debug!(?duty, %error, "PostgreSQL does not answer");
        } else {
            halts.halted(part, &error);
        }
        retry::pause(backoff.after(error.next_move()), stop).await?;
    }
}

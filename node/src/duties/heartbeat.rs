//! Says when PostgreSQL has lost commits, as after a failover to a standby that was behind.
//!
//! *Writes* `audit.heartbeat`. *Promises*: a loss of two intervals or more is reported by each node that ran before
//! and after it. *On restart* it has nothing to compare with.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use clicktally_database::Database;
use clicktally_database::audit::{Heartbeat, send_heartbeat};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::text::time::format_time;
use clicktally_raft_store::metrics_registry::{FIXED, registered};
use prometheus::IntCounter;
use tokio::sync::watch;

use super::turns::{Pace, Turn, take_turns};
use crate::halts::{Halts, Part};

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs on every node, until stopped.
pub async fn run(database: Database, node: NodeId, halts: Arc<Halts>, stop: watch::Receiver<bool>) {
    let help = "Times that this node has found PostgreSQL without commits that it had acknowledged";
    let older_copies = registered(IntCounter::new("clicktally_postgres_older_copies_total", help).expect(FIXED));
    let last = AtomicI64::new(0);
    take_turns(Part::Heartbeat, Pace { delay: Duration::ZERO, interval: INTERVAL }, &halts, stop, || async {
        let number = match send_heartbeat(&database, node, last.load(Ordering::Relaxed)).await? {
            Heartbeat::Committed { number } => number,
            Heartbeat::Lost { kept_at_ms } => {
                older_copies.inc();
                tracing::error!(
                    complete_until = kept_at_ms.map_or_else(|| "unknown".to_owned(), format_time),
                    "PostgreSQL is an older copy and has lost commits: follow docs/runbooks/postgres-older-copy.md"
                );
                0
            }
        };
        last.store(number, Ordering::Relaxed);
        Ok(Turn::Done)
    })
    .await;
}

//! Writes who changed or read what into PostgreSQL (`audit.request`), and deletes what has expired.
//!
//! *Reads* what the routes of this node record. *Promises*: the order of the requests. *On restart*: requests of the
//! last moment before a crash may be missing, or there twice if PostgreSQL did not answer.

use std::sync::Arc;
use std::time::Duration;

use clicktally_database::Database;
use clicktally_database::audit::{AuditedRequest, RequestKind, add_requests, expire_requests};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::next_move::NextMove;
use tokio::sync::{mpsc, watch};

use crate::config::AccessSection;
use crate::halts::{Halts, Part};
use crate::retry::{self, Backoff};

const BATCH_MAX: usize = 500;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Runs until stopped. The first deletion is an hour after the start, which leaves time to correct a wrong setting.
pub async fn expire(database: Database, access: AccessSection, mut stop: watch::Receiver<bool>) {
    while retry::pause(EXPIRY_INTERVAL, &mut stop).await.is_some() {
        for (kind, days) in
            [(RequestKind::Change, access.changes_kept_days), (RequestKind::Read, access.reads_kept_days)]
        {
            if let Err(error) = expire_requests(&database, kind, days).await {
                tracing::warn!(%error, ?kind, "expired records of requests stay for another hour");
            }
        }
    }
}

/// Runs until stopped, and then writes what is left.
pub async fn run(
    database: Database,
    node: NodeId,
    mut requests: mpsc::Receiver<AuditedRequest>,
    halts: Arc<Halts>,
    mut stop: watch::Receiver<bool>,
) {
    let mut backoff = Backoff::steady(RETRY_PAUSE);
    let mut batch = Vec::new();
    loop {
        tokio::select! {
            _ = requests.recv_many(&mut batch, BATCH_MAX) => {}
            _ = stop.wait_for(|stop| *stop) => requests.close(),
        }
        while let Ok(request) = requests.try_recv() {
            batch.push(request);
        }
        while let Err(error) = add_requests(&database, node, &batch).await {
            if error.next_move() == NextMove::Retry {
                tracing::warn!(%error, "cannot record yet who changed what");
            } else {
                halts.halted(Part::RequestLog, &error);
            }
            if retry::pause(backoff.after(error.next_move()), &mut stop).await.is_none() {
                let lost = batch.len();
                tracing::error!(lost, %error, "the node stops, and requests were not recorded");
                return;
            }
        }
        halts.works(Part::RequestLog);
        batch.clear();
        if requests.is_closed() {
            return;
        }
    }
}

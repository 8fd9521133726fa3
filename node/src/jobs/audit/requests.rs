//! Writes who changed or read what into PostgreSQL (`audit.request`).
//!
//! *Reads* what the routes of this node record. *Promises*: the order of the requests. *On restart*: requests of the
//! last moment before a crash may be missing, or there twice if PostgreSQL did not answer.

use std::sync::Arc;
use std::time::Duration;

use clicktally_database::Database;
use clicktally_database::audit::{AuditedRequest, add_requests};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::next_move::NextMove;
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::retry::{self, Backoff};
use tokio::sync::{mpsc, watch};

const BATCH_MAX: usize = 500;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs until stopped, and then writes what is left.
pub(crate) async fn run(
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
                tracing::warn!(%error, "cannot write the audit log yet");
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

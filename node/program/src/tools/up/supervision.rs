//! Keeps the parts of an installation on one machine running.
//!
//! *Promises*: no part waits for another, so trackers redirect and spool while Kafka or PostgreSQL does not start. While
//! the node does not start, a node without a replica does that.

use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;

use clicktally_embedded::{EmbeddedError, Kafka, Postgres};
use clicktally_runtime::retry::Backoff;
use tokio::sync::watch;

use super::parts::{KAFKA_CORE, POSTGRES_CORE, Parts};
use super::system::{LocalNode, LocalSystem};
use crate::tools::key_files::ACCESS_FILE;

/// While this file exists, the node has not started since it failed to, so a restore may replace its Raft log.
pub(super) const NODE_FAILED_FILE: &str = "node-failed";
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// A start of Java takes seconds of a core, which the other parts need.
const FAILED_STARTS: Backoff = Backoff::growing(Duration::from_secs(5), Duration::from_secs(60));
/// Each try of the node interrupts the trackers for about a second.
const FAILED_NODE_STARTS: Backoff = Backoff::growing(Duration::from_secs(15), Duration::from_secs(15 * 60));

/// Runs until the future is dropped. `has_started` turns true once the node is ready or overdue. `way_back` says how to
/// restore a part.
///
/// # Errors
/// The node has never started, not even for trackers, as when its port is taken.
pub(super) async fn keep_running(
    LocalSystem { kafka, postgres, nodes, .. }: &mut LocalSystem,
    folder: &Path,
    way_back: &str,
    has_started: &watch::Sender<bool>,
) -> anyhow::Result<()> {
    let remedy =
        |part: &str| format!("If it is damaged, stop `up`, and move {} away. {way_back}", folder.join(part).display());
    let (of_kafka, of_postgres) = (remedy("kafka"), remedy("postgres"));
    // A start would make a missing part anew.
    let is_lost = |core: &str| Parts::are_made(folder) && !folder.join(core).exists();
    let node_failed = folder.join(NODE_FAILED_FILE);
    let access = folder.join(ACCESS_FILE);
    let of_node = format!("If the access file is damaged, correct it, or move {} away. {way_back}", access.display());
    tokio::select! {
        () = keep_restarting(("Kafka", &of_kafka), || is_lost(KAFKA_CORE), kafka, Kafka::exited, Kafka::restart) => Ok(()),
        () = keep_restarting(("PostgreSQL", &of_postgres), || is_lost(POSTGRES_CORE), postgres, Postgres::exited, Postgres::restart) => Ok(()),
        failed = keep_node(&mut nodes[0], &node_failed, (&of_node, way_back), has_started) => failed,
    }
}

/// `exited` returns at once for a part that does not run.
async fn keep_restarting<Part>(
    (name, remedy): (&str, &str),
    is_lost: impl Fn() -> bool,
    part: &mut Part,
    exited: impl AsyncFn(&mut Part) -> Option<ExitStatus>,
    restart: impl AsyncFn(&mut Part) -> Result<(), EmbeddedError>,
) {
    let mut failures = 0;
    loop {
        let has_ended = has_ended(name, exited(part).await).await;
        let restarted = if is_lost() {
            Err("its files are gone".to_owned())
        } else {
            restart(part).await.map_err(|error| error.to_string())
        };
        match restarted {
            Ok(()) if has_ended || std::mem::take(&mut failures) > 0 => tracing::info!("{name} runs again"),
            Ok(()) => {}
            Err(error) => {
                tracing::error!("{name} does not start, and is tried again: {error}\n{remedy}");
                failures += 1;
                tokio::time::sleep(FAILED_STARTS.after_failures(failures)).await;
            }
        }
    }
}

async fn has_ended(name: &str, status: Option<ExitStatus>) -> bool {
    if let Some(status) = status {
        tracing::warn!("{name} has ended with {status}, and is started again");
        tokio::time::sleep(RESTART_PAUSE).await;
    }
    status.is_some()
}

async fn keep_node(
    node: &mut LocalNode,
    failed: &Path,
    (remedy, way_back): (&str, &str),
    has_started: &watch::Sender<bool>,
) -> anyhow::Result<()> {
    let (mut failures, mut has_listened) = (0, false);
    loop {
        let Err(error) = node.restart().await else {
            // The file is absent after most starts.
            let _ = std::fs::remove_file(failed);
            if has_started.send_replace(true) {
                tracing::info!("the node runs again");
            }
            (failures, has_listened) = (0, true);
            has_ended("the node", node.exited().await).await;
            continue;
        };
        let outage = format!(
            "The node does not start. If its Raft log is damaged, a restore rebuilds it, and loses no click. {remedy}"
        );
        match node.start_for_trackers(&outage).await {
            Ok(()) => has_listened = true,
            Err(_) if !has_listened => anyhow::bail!("{error}\nIf a key file is damaged, move it away. {way_back}"),
            Err(error) => tracing::error!("trackers are down too: {error}"),
        }
        // A full disk must not end the supervision.
        let _ = std::fs::write(failed, "");
        tracing::error!("{error}\nOnly trackers work. {outage}");
        failures += 1;
        let _ = tokio::time::timeout(FAILED_NODE_STARTS.after_failures(failures), node.exited()).await;
        tokio::time::sleep(RESTART_PAUSE * u32::from(!node.is_running())).await;
    }
}

//! Supplies a capture node that holds no replica: its worker id, the groups' rules, ads, and the owners of campaigns.
//!
//! *Reads* the answers of the leader of group 0, every second and for a click with an unknown ad.
//! *Writes* its incarnation into the data folder.
//! *Promises*: without answers the node captures by its copy, and reports a halted part. It mints no id once another
//! node may have its worker id. *On restart* it copies everything again, and takes over the previous process's id.

use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use async_trait::async_trait;
use clicktally_api::state::catalogue_copy::CatalogueCopy;
use clicktally_api::state::id_minter::IdMinter;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::EventTimeRules;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::region::worker_in_region;
use clicktally_raft_store::peers::capture_claims::MINTING_LIFE;
use clicktally_raft_store::peers::capture_messages::Renewal;
use clicktally_raft_store::peers::transport::PeerTransport;
use clicktally_raft_store::remote_cluster::RemoteCluster;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_runtime::whole_file;
use clicktally_state::catalogue_changes::ChangeCursor;
use tokio::time::{Instant, sleep, timeout};

use crate::config::Config;

const PART: Part = Part::Job {
    name: "cluster link",
    consequence: "this node lacks new ads, and after 30 minutes refuses clicks without an event_id",
};
const INTERVAL: Duration = Duration::from_secs(1);
/// Bounds the calls that clicks for unknown ads cause.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const STALE_AFTER: Duration = Duration::from_secs(10);
const ENTER_DEADLINE: Duration = Duration::from_secs(60);
const LEAVE_DEADLINE: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

pub(super) struct ClusterLink {
    pub(super) cluster: Arc<RemoteCluster>,
    pub(super) catalogue: Arc<CatalogueCopy>,
    pub(super) minter: IdMinter,
    pub(super) rules: Vec<EventTimeRules>,
    node: NodeId,
    /// The number of the region, if there are regions.
    region: Option<u8>,
    /// The next request.
    renewal: Renewal,
    answered: Instant,
}

impl ClusterLink {
    /// Returns with a worker id and a complete copy. Writes the node's id into `config`.
    ///
    /// # Errors
    /// No leader has answered for a minute.
    pub(super) async fn enter(config: &mut Config, transport: Arc<dyn PeerTransport>) -> anyhow::Result<ClusterLink> {
        let file = config.node.data_dir.join(format!("incarnation-{}", config.node.id));
        let previous = std::fs::read_to_string(&file).ok().and_then(|text| text.parse().ok()).unwrap_or(0);
        let region = config.region.is_set().then_some(config.region.number);
        let (incarnation, cursors) = (draw_incarnation(), vec![ChangeCursor::default(); config.cluster.groups.into()]);
        let mut link = ClusterLink {
            cluster: Arc::new(RemoteCluster::new(transport, config.founders()?.into_values().collect())),
            catalogue: Arc::default(),
            minter: IdMinter::default(),
            rules: Vec::new(),
            node: 0,
            region,
            renewal: Renewal { incarnation, previous, worker: None, is_regional: region.is_some(), cursors },
            answered: Instant::now(),
        };
        let mut reported = String::new();
        while let Err(reason) = link.catch_up().await {
            if link.answered.elapsed() > ENTER_DEADLINE {
                bail!("this node cannot join the cluster: {reason}; check [cluster] peers, and that those nodes run");
            }
            if reason != reported {
                tracing::info!(reason, "waiting to join the cluster");
                reported = reason;
            }
            sleep(RETRY_PAUSE).await;
        }
        let kept = std::fs::create_dir_all(&config.node.data_dir)
            .and_then(|()| whole_file::replace(&file, incarnation.to_string().as_bytes(), whole_file::PUBLIC));
        if let Err(error) = kept {
            tracing::warn!(%error, file = %file.display(), "cannot write: after a crash this node needs another id");
        }
        config.node.id = link.node;
        tracing::info!(node = link.node, "this node only captures, and holds no replica");
        Ok(link)
    }

    pub(super) fn departure(&self) -> Departure {
        Departure { cluster: Arc::clone(&self.cluster), incarnation: self.renewal.incarnation }
    }

    async fn catch_up(&mut self) -> Result<(), String> {
        let began = Instant::now();
        loop {
            let asked_ms = SystemClock.now_ms();
            let renewed = self.cluster.renew(self.renewal.clone()).await?;
            let worker = self.region.map_or(renewed.worker, |number| worker_in_region(number, renewed.worker));
            self.minter.arm_until(worker, asked_ms + MINTING_LIFE.as_secs() * 1_000);
            self.renewal.worker = Some(renewed.worker);
            self.node = renewed.node;
            self.rules = renewed.rules;
            self.answered = Instant::now();
            for (group, changes) in renewed.changes {
                if let Some(cursor) = self.renewal.cursors.get_mut(group) {
                    *cursor = changes.next;
                }
                self.catalogue.apply(changes);
            }
            if !renewed.is_behind {
                self.catalogue.note_complete(began);
                return Ok(());
            }
        }
    }
}

#[async_trait]
impl Job for ClusterLink {
    fn plan(&self) -> Plan {
        Plan::every(PAUSE_MIN, PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let _ = timeout(INTERVAL, self.catalogue.until_wanted()).await;
        let Err(reason) = self.catch_up().await else { return Ok(Progress::Done) };
        if self.answered.elapsed() < STALE_AFTER {
            return Err(JobError::retry(reason));
        }
        // The cluster may be restored meanwhile, with other revisions.
        self.renewal.cursors.fill(ChangeCursor::default());
        Err(JobError::halt(format!("the copy of the catalogue is stale: {reason}; check the counting nodes")))
    }
}

/// Frees the node's id after its stop.
pub(super) struct Departure {
    cluster: Arc<RemoteCluster>,
    incarnation: u64,
}

impl Departure {
    /// With clicks in its spool the node keeps its id, so that it is missed.
    pub(super) async fn leave(self, is_spool_empty: bool) {
        if !is_spool_empty {
            return;
        }
        let released = async {
            while self.cluster.release(self.incarnation).await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
        };
        match timeout(LEAVE_DEADLINE, released).await {
            Ok(()) => tracing::info!("this node has left the cluster"),
            Err(_) => tracing::warn!("no leader has answered: this node's id is free again after an hour"),
        }
    }
}

#[allow(clippy::disallowed_methods)] // Containers that start in the same millisecond have the same process id.
fn draw_incarnation() -> u64 {
    rand::random::<u64>().max(1)
}

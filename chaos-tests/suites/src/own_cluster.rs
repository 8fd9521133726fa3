//! A cluster that a run starts for itself: Kafka, PostgreSQL and three nodes, in a folder that goes with it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clicktally_embedded::Kafka;
use rdkafka::producer::FutureProducer;
use tempfile::TempDir;

use crate::broker_link::BrokerLink;
use crate::cluster::{Cluster, ClusterOptions};
use crate::database_link::DatabaseLink;
use crate::eventually::eventually;
use crate::node_process::NodeProcess;
use crate::peer_links::PeerLinks;
use crate::schedule::NodeChoice;
use crate::services::Services;

const NODES: u64 = 3;
const LEADER_DEADLINE: Duration = Duration::from_secs(30);

/// For a node to start, to stop, or to notice something.
pub const NODE_DEADLINE: Duration = Duration::from_secs(60);

pub struct OwnCluster {
    pub cluster: Cluster,
    pub services: Services,
    pub links: PeerLinks,
    pub database_link: DatabaseLink,
    /// While a node reaches Kafka through it.
    pub broker_link: Option<BrokerLink>,
    /// The id by which the cluster knows each node. A replacement has the number and the addresses of the node before
    /// it, and a new id.
    pub members: BTreeMap<u64, u64>,
    last_member: u64,
    /// A fourth node, while it is a member.
    pub guest: Option<NodeProcess>,
    /// While it has the partitions of the raw log.
    pub second_broker: Option<Kafka>,
    /// How long nodes took to report a part that a fault had halted, in milliseconds.
    pub halts_noticed_ms: Vec<u64>,
    /// Changes the system calls of a node, while a fault of its disk lasts.
    pub tracer: Option<tokio::process::Child>,
    /// A foreign producer whose transaction is open.
    pub transaction: Option<FutureProducer>,
    /// The binary that all nodes began with.
    pub first_program: PathBuf,
    /// How often a node was upgraded or rolled back.
    pub upgrade_steps: u32,
    // After the processes that live in it.
    dir: TempDir,
}

pub fn this_program() -> anyhow::Result<PathBuf> {
    std::env::current_exe().context("cannot tell where this program is")
}

impl OwnCluster {
    /// Returns when all nodes run the program and are ready. Of the options, it chooses nodes and links itself.
    pub async fn start(program: &Path, options: ClusterOptions) -> anyhow::Result<OwnCluster> {
        let dir = tempfile::Builder::new().prefix("clicktally-chaos-").tempdir()?;
        let services = Services::for_tests(dir.path()).await?;
        let database_link = DatabaseLink::open(&services.postgres).await?;
        let database_url = Some(database_link.url().to_owned());
        let options = ClusterOptions { nodes: NODES, has_doors: true, database_url, ..options };
        let mut cluster = Cluster::prepare(dir.path(), program, &services, options)?;
        cluster.client = cluster.client.impatient();
        let links = PeerLinks::open(&cluster).await?;
        cluster.start().await?;
        Ok(OwnCluster {
            cluster,
            services,
            links,
            database_link,
            broker_link: None,
            members: (1..=NODES).zip(1..).collect(),
            last_member: NODES,
            guest: None,
            second_broker: None,
            halts_noticed_ms: Vec::new(),
            tracer: None,
            transaction: None,
            first_program: program.to_owned(),
            upgrade_steps: 0,
            dir,
        })
    }

    /// All files of the cluster are in it.
    pub fn folder(&self) -> &Path {
        self.dir.path()
    }

    /// An id that no node has had.
    pub fn new_member(&mut self) -> u64 {
        self.last_member += 1;
        self.last_member
    }

    /// Runs `clicktally cluster …` as a runbook says, until it succeeds. `absent`: a node that must not be asked.
    pub async fn operate(&self, arguments: &[&str], absent: Option<u64>) -> anyhow::Result<()> {
        let node = self.cluster.nodes.iter().find(|node| Some(node.id) != absent).context("there is no other node")?;
        let command = async || self.cluster.command(&node.url, arguments).await;
        eventually("the command of the runbook succeeds", NODE_DEADLINE, command).await
    }

    /// Kills the node if it still runs, and returns when it is ready.
    pub async fn start_again(&mut self, node: u64, environment: &[(&str, &str)]) -> anyhow::Result<()> {
        let (client, node) = (self.cluster.client.clone(), self.cluster.node(node)?);
        node.restart(environment).await?;
        let is_ready = async || client.is_ready(&node.url).await.then_some(()).ok_or_else(|| node.log_tail());
        eventually("the node is ready again", NODE_DEADLINE, is_ready).await
    }

    /// The node that is meant at this moment.
    pub async fn choose(&self, choice: NodeChoice) -> anyhow::Result<u64> {
        let leader = eventually("the first group has a leader", LEADER_DEADLINE, async || {
            let leader = self.cluster.client.cluster().await?.leader();
            let found = self.members.iter().find(|(_, member)| Some(**member) == leader);
            found.map(|(node, _)| *node).context("it has none")
        })
        .await?;
        match choice {
            NodeChoice::Leader => Ok(leader),
            NodeChoice::Follower => {
                let others = self.cluster.nodes.iter().map(|node| node.id).find(|node| *node != leader);
                others.context("the leader is alone")
            }
        }
    }

    /// Copies the log of every node, for a person who looks for the reason of a broken promise.
    pub fn copy_logs(&self, folder: &Path) -> anyhow::Result<()> {
        for node in &self.cluster.nodes {
            let name = format!("node-{}.log", node.id);
            let (from, to) = (self.dir.path().join(&name), folder.join(&name));
            std::fs::copy(&from, &to).with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))?;
        }
        Ok(())
    }

    pub async fn stop(mut self) -> anyhow::Result<()> {
        self.cluster.stop().await?;
        self.services.postgres.stop().await?;
        self.services.kafka.stop().await?;
        Ok(())
    }
}

//! The links between the nodes of a cluster, each of which can be cut, slowed down or made to break.
//!
//! The nodes know each other by the address of a door. Behind each door is a proxy in this process that leads to the
//! node. It needs no privilege. A link has a direction: from 1 to 2 go the requests of node 1 and the answers to
//! node 2. Like TCP, a cut link loses nothing: what was on its way arrives when the link is whole again, unless one
//! side has given up the connection.

mod proxy;
pub mod quality;
pub mod socket_owner;

pub use quality::LinkQuality;

use std::sync::Arc;

use anyhow::Context;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::node_process::NodeProcess;
use proxy::Door;
use quality::Qualities;
use socket_owner::SocketOwners;

/// The doors before all nodes. Dropping it closes them.
#[derive(Debug)]
pub struct PeerLinks {
    nodes: Vec<u64>,
    qualities: Arc<watch::Sender<Qualities>>,
    owners: Arc<SocketOwners>,
    _doors: JoinSet<()>,
}

impl PeerLinks {
    /// Opens the doors of a cluster that has them. Its nodes may start then.
    pub async fn open(cluster: &Cluster) -> anyhow::Result<PeerLinks> {
        let qualities = Arc::new(watch::Sender::new(Qualities::default()));
        let configs = cluster.nodes.iter().map(|node| (node.id, node.config().to_owned())).collect();
        let owners = Arc::new(SocketOwners::new(configs));
        let mut doors = JoinSet::new();
        for node in &cluster.nodes {
            let (port, leads_to) = cluster.peer_ports(node.id);
            let listener = TcpListener::bind(("127.0.0.1", port)).await.context("opening the door of a node")?;
            let (owners, qualities) = (Arc::clone(&owners), Arc::clone(&qualities));
            let door = Door { node: node.id, port, leads_to, owners, qualities };
            doors.spawn(Arc::new(door).serve(listener));
        }
        Ok(PeerLinks { nodes: cluster.nodes.iter().map(|node| node.id).collect(), qualities, owners, _doors: doors })
    }

    /// Lets a node that joins later through the doors. It has no door of its own.
    pub fn admit(&self, node: &NodeProcess) {
        self.owners.add(node.id, node.config().to_owned());
    }

    /// Changes one direction between two nodes.
    pub fn set(&self, from: u64, to: u64, quality: LinkQuality) {
        self.qualities.send_modify(|qualities| {
            qualities.links.insert((from, to), quality);
        });
    }

    /// Changes both directions between a node and all others.
    pub fn set_around(&self, node: u64, quality: LinkQuality) {
        for other in self.nodes.iter().copied().filter(|other| *other != node) {
            self.set(node, other, quality);
            self.set(other, node, quality);
        }
    }

    /// Changes the network between all nodes. Links keep what is wrong with them alone.
    pub fn set_everywhere(&self, quality: LinkQuality) {
        self.qualities.send_modify(|qualities| qualities.everywhere = quality);
    }
}

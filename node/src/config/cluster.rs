//! `[cluster]`: what all nodes of one cluster share.

use anyhow::Context;
use clicktally_listener::CertificateWatch;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use clicktally_proto::command::STATE_BYTES_MAX_DEFAULT;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GROUPS_MAX;
use clicktally_proto::limits::NODE_ID_MAX;
use clicktally_raft_store::store_config::SnapshotRules;
use clicktally_state::limits::STATE_BYTES_MAX_LIMIT;

use super::bound::{Bound, CLUSTER_NAME, OPTIONAL_FILE, OneOf, RESTORE_NAME, Switch, is_host_and_port};
use super::error::{ConfigError, invalid};
use super::node::{NodeSection, Role};
use super::section::section;

/// Below this, a node spends most of its time on snapshots; above it, a restart replays for long.
const SNAPSHOT_EVERY_ENTRIES: RangeInclusive<u64> = 10..=1_000_000;
/// Each group's log takes two such stretches on the disk, or twice its snapshot if that is more.
const SNAPSHOT_EVERY_BYTES: RangeInclusive<u64> = 1024 * 1024..=1024 * 1024 * 1024;
/// Below this, a single checkpoint of one shard might not fit.
const STATE_BYTES: RangeInclusive<u64> = 16 * 1024 * 1024..=STATE_BYTES_MAX_LIMIT;
/// An hour. A longer time would be a mistake of unit.
const ELECTION_MS_MAX: u64 = 60 * 60 * 1_000;

/// Members by id with the addresses of their peer interfaces.
struct Peers;

impl Bound<BTreeMap<String, String>> for Peers {
    fn allowed(&self) -> String {
        format!("a table of different ids from 1 to {NODE_ID_MAX} with different addresses HOST:PORT")
    }

    fn allows(&self, value: &BTreeMap<String, String>) -> bool {
        // "1" and "01" would be one id.
        let is_id =
            |text: &str| text.parse::<u64>().is_ok_and(|id| (1..=NODE_ID_MAX).contains(&id) && id.to_string() == text);
        let addresses: BTreeSet<&String> = value.values().collect();
        value.iter().all(|(id, address)| is_id(id) && is_host_and_port(address)) && addresses.len() == value.len()
    }

    fn shown(&self, value: &BTreeMap<String, String>) -> Option<String> {
        Some(format!("{value:?}"))
    }
}

section! {
    #[derive(Debug)]
    ["cluster"] pub struct ClusterSection {
        /// Nodes of a cluster with another name are refused.
        pub name: String = "clicktally".into(), in CLUSTER_NAME;
        /// Raft groups, over which campaigns are spread.
        pub groups: u16 = 1, in 1..=GROUPS_MAX;
        /// How many nodes vote in each group; the same on every node. The other nodes keep a replica as well, and one
        /// of them replaces a voter that is lost. 3 voters survive the loss of one at a time, 5 that of two.
        pub voters: u8 = 3, in OneOf(&[3, 5]);
        /// The founding members, `id = "host:port"` of their peer interfaces; the same on every node. A single node
        /// needs none. A founding member is among them.
        pub peers: BTreeMap<String, String> = BTreeMap::new(), in Peers;
        /// This node joins a running cluster by `clicktally cluster add`, and is not among its founding members.
        pub joins: bool = false, in Switch;
        /// This node takes its id from its data folder, or from `peers` at the founding. Otherwise it draws a new id,
        /// adds itself, and removes the member that had its address. So it returns by itself after a lost disk.
        pub auto_join: bool = false, in Switch;
        /// false, with `auto_join` and only the role `capture`: the node does not become a member, and needs little
        /// memory. It answers only capture, verdicts, privacy requests, health and metrics. A member converts at its
        /// next orderly restart.
        pub holds_replicas: bool = true, in Switch;
        /// For members that an autoscaler starts and stops, with `auto_join`. The node is always drained, and removes
        /// itself from the cluster when it stops with an empty spool.
        pub transient: bool = false, in Switch;
        /// The CA certificates for node certificates, as PEM. Nodes then use only TLS 1.3, and reject a peer without
        /// such a certificate. All nodes must start with it at the same time. Empty: traffic between nodes is not
        /// encrypted.
        pub tls_ca: String = String::new(), in OPTIONAL_FILE;
        /// The certificate of this node, as PEM. It names the host of its address in `peers`.
        pub tls_certificate: String = String::new(), in OPTIONAL_FILE;
        /// The private key of the certificate, as PEM.
        pub tls_key: String = String::new(), in OPTIONAL_FILE;
        /// The node finalises an upgrade when it starts, so the upgrade cannot be rolled back. Otherwise
        /// `clicktally cluster upgrade finalize` does that.
        pub auto_finalize: bool = false, in Switch;
        /// How often a leader sends a heartbeat. At most half of `election_min_ms`.
        pub heartbeat_ms: u64 = 50, in 1..=ELECTION_MS_MAX;
        /// A follower starts an election when it has heard no leader for `election_max_ms`, plus a random time between
        /// this and `election_max_ms`. Keep it above twice the round trip between nodes.
        pub election_min_ms: u64 = 150, in 2..=ELECTION_MS_MAX;
        /// See `election_min_ms`, which is below it.
        pub election_max_ms: u64 = 300, in 3..=ELECTION_MS_MAX;
        /// A node silent for this long loses its shards. At least `election_max_ms`.
        pub node_lease_ms: u64 = 1_000, in 3..=ELECTION_MS_MAX;
        /// A group snapshots its state after this many Raft log entries, or after `snapshot_every_bytes`, whichever
        /// comes first. A large state waits until the log has grown by the size of its last snapshot, but at most for
        /// 20 times as many entries, and not if this is below its default. The Raft log holds two such intervals, and
        /// up to six while a node catches up.
        pub snapshot_every_entries: u64 = SnapshotRules::default().every_entries, in SNAPSHOT_EVERY_ENTRIES;
        /// See `snapshot_every_entries`.
        pub snapshot_every_bytes: u64 = SnapshotRules::default().every_bytes, in SNAPSHOT_EVERY_BYTES;
        /// The approximate memory limit for one group's cells and seen ids. At the limit its shards wait for windows to
        /// become final. A restart may raise the limit later, never lower it.
        pub state_bytes_max: u64 = STATE_BYTES_MAX_DEFAULT, in STATE_BYTES;
        /// The name that `clicktally restore` has printed. A founding member with an empty data folder begins with that
        /// state. Remove it once all founding members have run.
        pub restore: String = String::new(), in RESTORE_NAME;
    }
}

impl ClusterSection {
    /// The certificates for what only members of the cluster may call. `None` if it has none.
    pub fn certificates(&self) -> anyhow::Result<Option<CertificateWatch>> {
        let files = (!self.tls_ca.is_empty())
            .then(|| CertificateWatch::mutual(&self.tls_certificate, &self.tls_key, &self.tls_ca));
        files.transpose().context("[cluster]")
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()?;
        let files = [&self.tls_ca, &self.tls_certificate, &self.tls_key];
        if files.iter().any(|file| file.is_empty()) && files.iter().any(|file| !file.is_empty()) {
            return invalid("cluster.tls_ca, cluster.tls_certificate and cluster.tls_key must all be set, or none");
        }
        if self.heartbeat_ms.saturating_mul(2) > self.election_min_ms || self.election_min_ms >= self.election_max_ms {
            return invalid(
                "cluster: heartbeat_ms must be at most half of election_min_ms, and election_min_ms below election_max_ms",
            );
        }
        if self.node_lease_ms < self.election_max_ms {
            return invalid("cluster.node_lease_ms must not be below election_max_ms");
        }
        self.founders().map(drop)
    }

    /// # Errors
    /// A founding member that is not listed would wait for a leader for ever, and so would one with a wrong id.
    pub(super) fn check_membership(&self, own: &NodeSection) -> Result<(), ConfigError> {
        if self.transient && (!self.auto_join || own.roles.contains(&Role::Aggregate)) {
            return invalid("cluster.transient needs cluster.auto_join, and node.roles without aggregate");
        }
        if !self.holds_replicas {
            return self.check_without_replicas(own);
        }
        if self.auto_join {
            return self.check_auto_join(own);
        }
        let (node, founders) = (own.id, self.founders()?);
        match (self.joins, founders.contains_key(&node)) {
            (false, false) if !founders.is_empty() => invalid(format!(
                "cluster.peers lacks this node ({node}): add it with its peer address, or correct node.id. A node that joins \
                 a running cluster has cluster.joins = true instead"
            )),
            (true, true) => invalid(format!(
                "cluster.peers has this node ({node}) as a founding member: remove cluster.joins = true"
            )),
            (true, false) if founders.is_empty() => {
                invalid("cluster.joins needs cluster.peers: name the founding members of the cluster")
            }
            _ => Ok(()),
        }
    }

    fn check_without_replicas(&self, own: &NodeSection) -> Result<(), ConfigError> {
        if own.roles != [Role::Capture] {
            return invalid("cluster.holds_replicas = false needs node.roles = [\"capture\"]: the others read them");
        }
        if !self.auto_join || self.joins {
            return invalid("cluster.holds_replicas = false needs cluster.auto_join, and no cluster.joins");
        }
        if self.peers.is_empty() || self.peers.values().any(|address| *address == own.peer_advertise) {
            return invalid("cluster.holds_replicas = false needs the founders in cluster.peers, without this node");
        }
        Ok(())
    }

    fn check_auto_join(&self, own: &NodeSection) -> Result<(), ConfigError> {
        if self.joins || own.peer_advertise.is_empty() {
            return invalid("cluster.auto_join needs node.peer_advertise, and no cluster.joins");
        }
        // With fewer, a founder with an empty disk cannot tell a lost disk from a new cluster.
        if self.peers.len() < 3 {
            return invalid("cluster.auto_join needs at least three founding members in cluster.peers");
        }
        Ok(())
    }

    /// The founding members by id.
    pub(super) fn founders(&self) -> Result<BTreeMap<NodeId, String>, ConfigError> {
        let parse = |(id, address): (&String, &String)| match id.parse::<NodeId>() {
            Ok(id) if id > 0 => Ok((id, address.clone())),
            _ => invalid(format!("cluster.peers: '{id}' is not a node id (a number above 0)")),
        };
        self.peers.iter().map(parse).collect()
    }
}

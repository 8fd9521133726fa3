//! `[node]`: what one process is and where it listens.

use std::path::PathBuf;

use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::limits::NODE_ID_MAX;
use serde::{Deserialize, Serialize};

use super::bound::{ADVERTISED_ADDRESS, BASE_URL, Bound, Folder, LISTEN_ADDRESS, OPTIONAL_FILE, Switch, TLS_VERSION};
use super::error::{ConfigError, invalid};
use super::section::section;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Takes clicks over HTTP.
    Capture,
    /// Counts shards.
    Aggregate,
    /// Answers queries and budget checks, writes windows to PostgreSQL.
    Serve,
    /// Moves the raw log into the Parquet archive.
    Archive,
    /// Judges clicks within seconds, unless `[fraud] mode` is `off`.
    Score,
}

/// What a node does.
struct Roles;

impl Bound<Vec<Role>> for Roles {
    fn allowed(&self) -> String {
        "one or more of capture, aggregate, serve, archive, score, each once".to_owned()
    }

    fn allows(&self, value: &Vec<Role>) -> bool {
        !value.is_empty() && value.iter().enumerate().all(|(at, role)| !value[..at].contains(role))
    }

    fn shown(&self, value: &Vec<Role>) -> Option<String> {
        Some(format!("{value:?}").to_lowercase())
    }
}

section! {
    #[derive(Debug)]
    ["node"] pub struct NodeSection {
        /// Unique, and never reused for another machine. With `cluster.auto_join` it only names the spool's folder.
        pub id: NodeId = 1, in 1..=NODE_ID_MAX;
        /// What this node does: `capture`, `aggregate`, `serve`, `archive`, `score`.
        pub roles: Vec<Role> = vec![Role::Capture, Role::Aggregate, Role::Serve, Role::Archive, Role::Score], in Roles;
        /// The address of the HTTP interface, `IP:PORT`.
        pub http_listen: String = "127.0.0.1:8080".into(), in LISTEN_ADDRESS;
        /// Where browsers reach the cluster, such as `https://clicks.example.com`. New trackers and sign-in links begin
        /// with it.
        pub public_url: String = String::new(), in BASE_URL;
        /// Where `cluster status` asks this node; empty: `admin.listen`, or else `http_listen`.
        pub http_advertise: String = String::new(), in ADVERTISED_ADDRESS;
        /// The certificate chain as PEM, with this node's certificate first. The HTTP interface then accepts only TLS.
        /// A new certificate takes effect within seconds. Empty: connections are not encrypted.
        pub tls_certificate: String = String::new(), in OPTIONAL_FILE;
        /// The private key of the certificate, as PEM.
        pub tls_key: String = String::new(), in OPTIONAL_FILE;
        /// The oldest version of TLS that `http_listen` accepts. The ports for peers and operators always require 1.3.
        pub tls_version_min: String = "1.3".into(), in TLS_VERSION;
        /// The address of the interface for other nodes, `IP:PORT`.
        pub peer_listen: String = "127.0.0.1:7080".into(), in LISTEN_ADDRESS;
        /// Where other nodes reach `peer_listen`, spelt as in `cluster.peers`. `cluster.auto_join` needs it.
        pub peer_advertise: String = String::new(), in ADVERTISED_ADDRESS;
        /// Allows interfaces without TLS on non-loopback addresses, for example behind a TLS proxy, and Kafka and
        /// PostgreSQL on other machines without TLS. The node's log output and `/readyz` list them.
        pub insecure: bool = false, in Switch;
        /// The folder of everything that this node stores.
        pub data_dir: PathBuf = PathBuf::from("clicktally-data"), in Folder;
        /// Threads that host the actors of shards and of their placement.
        pub actor_threads: usize = 2, in 1..=64;
    }
}

impl NodeSection {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_keys()?;
        if self.http_listen == self.peer_listen {
            return invalid("node.http_listen and node.peer_listen must differ: each is an interface of its own");
        }
        if self.tls_certificate.is_empty() != self.tls_key.is_empty() {
            return invalid("node.tls_certificate and node.tls_key must both be set, or neither");
        }
        Ok(())
    }
}

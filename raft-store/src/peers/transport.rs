//! The Network seam: how one node calls another. Production uses HTTP/2, with TLS if it is configured, and one
//! connection per peer that all groups share. A simulation provides its own network.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::text::cause::root_cause;
use parking_lot::Mutex;
use reqwest::StatusCode;
use thiserror::Error;

use super::reachability::Reachability;

/// Limit of the time that a connection may take to open. A live peer answers within a millisecond.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// A connection that answers no ping is closed, so that calls to a vanished peer do not wait until their deadlines.
pub const PING_INTERVAL: Duration = Duration::from_secs(1);
pub const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// Bytes in flight per stream and per connection before the sender waits.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// No node has this id. Whichever node has the address answers [`PeerCall::Introduce`] and [`PeerCall::Services`] for it.
pub(crate) const ANY_NODE: NodeId = 0;

/// The calls between nodes. Their names are part of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum PeerCall {
    Append,
    Vote,
    PreVote,
    Snapshot,
    TransferLeader,
    /// Any request that only the leader can carry out: propose, read index, change members.
    Lead,
    KnownOf,
    /// Asks whether a node is a member.
    Standing,
    /// Asks which commands a node's build applies.
    CommandLevel,
    /// Fetches a piece of the newest snapshot, for a member that lost its own.
    FetchSnapshot,
    /// Announces that a node is alive. It concerns the node, not the group in the path.
    Heartbeat,
    /// Announces how long clicks at a node have waited for the log.
    Unwritten,
    /// Asks for the id of the node at an address, and for the members that it knows.
    Introduce,
    /// Several calls of one kind, each with its own group.
    Bundle,
    /// Frees the id of a capture node that holds no replica.
    Capture,
    /// Asks which Kafka and which database the node at an address uses.
    Services,
    /// Renews the worker id of a capture node that holds no replica, and sends it the changes of the catalogue.
    Renew,
}

impl PeerCall {
    pub const ALL: [PeerCall; 17] = [
        PeerCall::Append,
        PeerCall::Vote,
        PeerCall::PreVote,
        PeerCall::Snapshot,
        PeerCall::TransferLeader,
        PeerCall::Lead,
        PeerCall::KnownOf,
        PeerCall::Standing,
        PeerCall::CommandLevel,
        PeerCall::FetchSnapshot,
        PeerCall::Heartbeat,
        PeerCall::Unwritten,
        PeerCall::Introduce,
        PeerCall::Bundle,
        PeerCall::Capture,
        PeerCall::Services,
        PeerCall::Renew,
    ];

    pub fn name(self) -> &'static str {
        match self {
            PeerCall::Append => "append",
            PeerCall::Vote => "vote",
            PeerCall::PreVote => "pre-vote",
            PeerCall::Snapshot => "snapshot",
            PeerCall::TransferLeader => "transfer-leader",
            PeerCall::Lead => "lead",
            PeerCall::KnownOf => "known-of",
            PeerCall::Standing => "standing",
            PeerCall::Introduce => "introduce",
            PeerCall::Capture => "capture",
            PeerCall::Services => "services",
            PeerCall::Renew => "renew-with-moves",
            PeerCall::CommandLevel => "command-level",
            PeerCall::FetchSnapshot => "fetch-snapshot",
            PeerCall::Heartbeat => "heartbeat",
            PeerCall::Unwritten => "unwritten",
            PeerCall::Bundle => "bundle",
        }
    }

    pub fn from_name(name: &str) -> Option<PeerCall> {
        PeerCall::ALL.into_iter().find(|call| call.name() == name)
    }
}

/// The receiver of a call. A node refuses a call that is not for it, because its address may have belonged to another
/// node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerTarget {
    pub node: NodeId,
    /// The `host:port` of the node's peer interface.
    pub address: String,
    pub group: GroupId,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TransportError {
    /// No node answers at the address. Wait before the next try.
    #[error("{0} cannot be reached: {1}")]
    Unreachable(String, String),
    /// The call may or may not have been carried out.
    #[error("no answer from {0} in time: {1}")]
    Lost(String, String),
    /// The peer did not carry it out.
    #[error("{0} refused the call: {1}")]
    Refused(String, String),
    /// The peer knows no such call or group.
    #[error("{0} refused the call: {1}")]
    Unknown(String, String),
}

pub type PeerReply<'a> = Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send + 'a>>;

/// Sends a frame and returns the answering frame. Every call ends by its deadline.
pub trait PeerTransport: Send + Sync + 'static {
    fn call<'a>(&'a self, to: &'a PeerTarget, call: PeerCall, body: Bytes, deadline: Duration) -> PeerReply<'a>;
}

/// What this node shows to its peers, and whom it believes. All as PEM.
#[derive(Clone)]
pub struct PeerTls {
    /// The certificates that may sign those of peers.
    pub ca: Vec<u8>,
    /// The certificate of this node, behind its key.
    pub identity: Vec<u8>,
}

/// Calls peers with `POST http://peer/raft/{cluster}/{node}/{group}/{call}`, or `https` with TLS.
pub struct HttpTransport {
    cluster: String,
    scheme: &'static str,
    client: reqwest::Client,
    peers: Mutex<Reachability>,
}

impl HttpTransport {
    /// Every path contains `cluster`, so that two clusters that reach each other by mistake do not mix.
    pub fn new(cluster: &str) -> Result<HttpTransport, TransportError> {
        HttpTransport::with_tls(cluster, None)
    }

    /// # Errors
    /// `Refused` if a certificate or the key cannot be used.
    pub fn with_tls(cluster: &str, tls: Option<&PeerTls>) -> Result<HttpTransport, TransportError> {
        let unusable =
            |error: reqwest::Error| TransportError::Refused("the HTTP client".to_owned(), root_cause(&error));
        #[allow(clippy::disallowed_methods)] // The one client behind the Network seam.
        let mut client = reqwest::Client::builder();
        if let Some(tls) = tls {
            client = client
                .use_rustls_tls()
                .tls_built_in_root_certs(false)
                .identity(reqwest::Identity::from_pem(&tls.identity).map_err(unusable)?);
            for certificate in reqwest::Certificate::from_pem_bundle(&tls.ca).map_err(unusable)? {
                client = client.add_root_certificate(certificate);
            }
        }
        let client = client
            .http2_prior_knowledge()
            .no_proxy()
            .tcp_nodelay(true)
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(PING_TIMEOUT)
            .http2_keep_alive_while_idle(true)
            .http2_initial_stream_window_size(STREAM_WINDOW_BYTES)
            .http2_initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .build()
            .map_err(unusable)?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        Ok(HttpTransport { cluster: cluster.to_owned(), scheme, client, peers: Mutex::default() })
    }

    fn log_change(&self, to: &PeerTarget, failure: Option<&TransportError>) {
        let silence =
            failure.filter(|error| !matches!(error, TransportError::Refused(..) | TransportError::Unknown(..)));
        if to.node != ANY_NODE && self.peers.lock().has_changed(to.node, silence.is_none(), SystemClock.monotonic()) {
            match silence {
                Some(error) => tracing::warn!(peer = to.node, %error, "a peer has stopped answering"),
                None => tracing::info!(peer = to.node, "a peer answers again"),
            }
        }
    }
}

impl PeerTransport for HttpTransport {
    fn call<'a>(&'a self, to: &'a PeerTarget, call: PeerCall, body: Bytes, deadline: Duration) -> PeerReply<'a> {
        let PeerTarget { node, address, group } = to;
        let HttpTransport { cluster, scheme, .. } = self;
        let url = format!("{scheme}://{address}/raft/{cluster}/{node}/{}/{}", group.0, call.name());
        let request = self.client.post(url).timeout(deadline).body(body);
        let called = async move {
            let failed = |error: reqwest::Error| {
                let reason = root_cause(&error);
                if error.is_connect() {
                    TransportError::Unreachable(address.clone(), reason)
                } else {
                    TransportError::Lost(address.clone(), reason)
                }
            };
            let response = request.send().await.map_err(failed)?;
            let status = response.status();
            let body = response.bytes().await.map_err(failed)?;
            if status == StatusCode::OK {
                return Ok(body);
            }
            let reason = format!("{status} {}", String::from_utf8_lossy(&body));
            Err(match status {
                StatusCode::NOT_FOUND => TransportError::Unknown(address.clone(), reason),
                _ => TransportError::Refused(address.clone(), reason),
            })
        };
        Box::pin(async move {
            let answer = called.await;
            self.log_change(to, answer.as_ref().err());
            answer
        })
    }
}

//! The client through which a capture node without a replica calls the cluster. Errors are messages for the operator.
//! All are transient, so the caller may retry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;
use futures::future::join_all;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::peers::capture_claims::FREE;
use crate::peers::capture_messages::{CaptureRequest, Renewal, Renewed, WithHandovers, WithMoves};
use crate::peers::network::ask;
use crate::peers::transport::{PeerCall, PeerTarget, PeerTransport, TransportError};
use crate::remote_group::RemoteGroup;
use crate::serving::announcer::ANNOUNCE_DEADLINE;

const CALL_DEADLINE: Duration = Duration::from_secs(10);
const PROBE_DEADLINE: Duration = Duration::from_secs(2);

pub struct RemoteCluster {
    transport: Arc<dyn PeerTransport>,
    founders: Vec<String>,
    known: Mutex<Known>,
}

#[derive(Debug, thiserror::Error)]
enum CallError {
    /// The leader does not know the call.
    #[error("node {0} runs an earlier release: upgrade the counting nodes first")]
    EarlierRelease(NodeId),
    #[error("{0}")]
    Failed(String),
}

/// As of the last answer.
#[derive(Default)]
struct Known {
    node: NodeId,
    members: BTreeMap<NodeId, String>,
    /// `None` after a failed call.
    leader: Option<PeerTarget>,
}

impl RemoteCluster {
    /// `founders`: their peer addresses.
    pub fn new(transport: Arc<dyn PeerTransport>, founders: Vec<String>) -> RemoteCluster {
        RemoteCluster { transport, founders, known: Mutex::default() }
    }

    #[clicktally_proto::boxed]
    pub async fn renew(&self, renewal: Renewal) -> Result<Renewed, String> {
        let answer = match self.ask_leader::<WithMoves>(PeerCall::RenewWithMoves, &renewal).await {
            // While a member runs the previous release, no move is recorded.
            Err(CallError::EarlierRelease(_)) => {
                self.ask_leader::<WithHandovers>(PeerCall::Renew, &renewal).await.map(Renewed::from)
            }
            answer => answer.map(Renewed::from),
        };
        let renewed = match answer {
            // The release before it has no handovers either.
            Err(CallError::EarlierRelease(_)) => self.ask_for_capture(&CaptureRequest::Renew(renewal)).await?,
            answer => answer.map_err(|error| error.to_string())?,
        };
        let mut known = self.known.lock();
        known.node = renewed.node;
        known.members.clone_from(&renewed.members);
        Ok(renewed)
    }

    /// Frees the id of an incarnation that mints no more.
    #[clicktally_proto::boxed]
    pub async fn release(&self, incarnation: u64) -> Result<(), String> {
        self.ask_for_capture(&CaptureRequest::Release(incarnation)).await
    }

    /// Whether a voter of group 0 says that it does not know [`PeerCall::Capture`]. Any voter may lead next.
    #[clicktally_proto::boxed]
    pub async fn has_earlier_voter(&self) -> bool {
        let Ok(first) = RemoteGroup::find(self.transport.as_ref(), &self.founders, GroupId(0)).await else {
            return false;
        };
        let mut probes = Vec::new();
        for (&node, address) in &first.view().members {
            if first.view().voters.contains(&node) {
                probes.push(self.is_earlier(PeerTarget { node, address: address.clone(), group: GroupId(0) }));
            }
        }
        join_all(probes).await.contains(&true)
    }

    async fn is_earlier(&self, peer: PeerTarget) -> bool {
        // It frees nothing.
        let request = CaptureRequest::Release(FREE);
        let answer: Result<(), _> =
            ask(self.transport.as_ref(), &peer, PeerCall::Capture, &request, PROBE_DEADLINE).await;
        matches!(answer, Err(TransportError::Unknown(..)))
    }

    /// Tells every member how long clicks at this node have waited for the log. It needs no leader, and does not wait.
    pub fn announce_unwritten(&self, waited: Duration) {
        let known = self.known.lock();
        for (&node, address) in &known.members {
            let peer = PeerTarget { node, address: address.clone(), group: GroupId(0) };
            let (transport, message) = (Arc::clone(&self.transport), (known.node, waited));
            tokio::spawn(async move {
                let sent: Result<(), _> =
                    ask(transport.as_ref(), &peer, PeerCall::Unwritten, &message, ANNOUNCE_DEADLINE).await;
                if let Err(error) = sent {
                    tracing::debug!(peer = peer.node, %error, "announcement not delivered");
                }
            });
        }
    }

    async fn ask_for_capture<A: DeserializeOwned>(&self, request: &CaptureRequest) -> Result<A, String> {
        self.ask_leader(PeerCall::Capture, request).await.map_err(|error| error.to_string())
    }

    async fn ask_leader<A: DeserializeOwned>(
        &self,
        call: PeerCall,
        request: &(impl Serialize + Sync),
    ) -> Result<A, CallError> {
        let known = self.known.lock().leader.take();
        let leader = match known {
            Some(leader) => leader,
            None => self.find_leader().await.map_err(CallError::Failed)?,
        };
        let answer = match ask(self.transport.as_ref(), &leader, call, request, CALL_DEADLINE).await {
            Ok(answer) => Ok(answer),
            Err(TransportError::Unknown(..)) => Err(CallError::EarlierRelease(leader.node)),
            Err(error) => return Err(CallError::Failed(error.to_string())),
        };
        self.known.lock().leader = Some(leader);
        answer
    }

    async fn find_leader(&self) -> Result<PeerTarget, String> {
        let mut addresses: Vec<String> = self.known.lock().members.values().cloned().collect();
        addresses.extend_from_slice(&self.founders);
        addresses.sort_unstable();
        addresses.dedup();
        let first = RemoteGroup::find(self.transport.as_ref(), &addresses, GroupId(0)).await?;
        self.known.lock().members.clone_from(&first.view().members);
        Ok(first.leader)
    }
}

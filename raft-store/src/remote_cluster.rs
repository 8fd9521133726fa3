//! The client through which a capture node without a replica calls the cluster. Errors are messages for the operator.
//! All are transient, so the caller may retry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::peers::capture_messages::{CaptureRequest, Renewal, Renewed, WithMoves};
use crate::peers::introduction::OlderPeer;
use crate::peers::network::ask;
use crate::peers::transport::{PeerCall, PeerTarget, PeerTransport, TransportError};
use crate::remote_group::RemoteGroup;
use crate::serving::announcer::ANNOUNCE_DEADLINE;

const CALL_DEADLINE: Duration = Duration::from_secs(10);

pub struct RemoteCluster {
    transport: Arc<dyn PeerTransport>,
    founders: Vec<String>,
    known: Mutex<Known>,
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
        let renewed = Renewed::from(self.ask_leader::<WithMoves>(PeerCall::Renew, &renewal).await?);
        let mut known = self.known.lock();
        known.node = renewed.node;
        known.members.clone_from(&renewed.members);
        Ok(renewed)
    }

    /// Frees the id of an incarnation that mints no more.
    #[clicktally_proto::boxed]
    pub async fn release(&self, incarnation: u64) -> Result<(), String> {
        self.ask_leader(PeerCall::Capture, &CaptureRequest::Release(incarnation)).await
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

    async fn ask_leader<A: DeserializeOwned>(
        &self,
        call: PeerCall,
        request: &(impl Serialize + Sync),
    ) -> Result<A, String> {
        let known = self.known.lock().leader.take();
        let leader = match known {
            Some(leader) => leader,
            None => self.find_leader().await?,
        };
        let answer = ask(self.transport.as_ref(), &leader, call, request, CALL_DEADLINE).await;
        let answer = answer.map_err(|error| match error {
            TransportError::Unknown(..) => OlderPeer(leader.node).to_string(),
            error => error.to_string(),
        })?;
        self.known.lock().leader = Some(leader);
        Ok(answer)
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

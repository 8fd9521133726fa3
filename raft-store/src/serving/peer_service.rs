//! Answers the requests of other nodes about this node's groups. [`crate::serving::peer_server`] receives the
//! requests over HTTP; a simulation receives them from its own network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;
use futures::future::join_all;
use openraft::raft::{AppendEntriesRequest, SnapshotResponse};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::blocking;
use crate::group::group_core::GroupCore;
use crate::peers::bundles::{Bundle, BundledAnswer, CALLS_MAX};
use crate::peers::capture_messages::{CaptureRequest, Renewal, Renewed, WithMoves};
use crate::peers::introduction::{Introduction, Services};
use crate::peers::messages::{
    self, FIRST_INDEX, FetchReply, FetchSnapshot, KnownOf, MembersSeen, SnapshotPiece, SnapshotReply, Standing,
};
use crate::peers::raft_messages::{AppendReply, VoteCall};
use crate::peers::snapshot_transfer::{DECODES_AT_ONCE_MAX, IncomingSnapshots, Taken, read_piece};
use crate::peers::transport::PeerCall;
use crate::serving::capture_service;
use crate::type_config::TypeConfig;
use clicktally_state::snapshot::SnapshotError;

/// Well below the time that a starting node waits for the answer.
const CONFIRM_DEADLINE: Duration = Duration::from_millis(500);

/// Why a call was not carried out. The caller receives it as a [`crate::peers::transport::TransportError`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The call is for another node or cluster: the address now belongs to another node, or is misconfigured.
    #[error("{0}")]
    Misdirected(String),
    #[error("no such group or call: {0}")]
    Unknown(String),
    #[error("cannot decode the request: {0}")]
    Malformed(String),
    #[error("{0}")]
    Stopped(String),
    #[error("this node has joined with an empty disk; it votes once it holds every committed entry")]
    Newcomer,
    #[error("the answer cannot be encoded: {0}")]
    Unanswerable(String),
}

/// The service that answers every call of a peer.
pub struct PeerService {
    cluster: String,
    pub(super) node: NodeId,
    groups: BTreeMap<GroupId, ServedGroup>,
    database: Mutex<Option<i64>>,
}

struct ServedGroup {
    core: Arc<GroupCore>,
    incoming: IncomingSnapshots,
}

impl PeerService {
    pub(crate) fn new(cluster: &str, node: NodeId, cores: &[Arc<GroupCore>]) -> PeerService {
        let decodes = Arc::new(Semaphore::new(DECODES_AT_ONCE_MAX));
        let served = |core: &Arc<GroupCore>| {
            let incoming = IncomingSnapshots::new(core.snapshots.clone(), Arc::clone(&decodes));
            (core.id, ServedGroup { core: core.clone(), incoming })
        };
        let groups = cores.iter().map(served).collect();
        PeerService { cluster: cluster.to_owned(), node, groups, database: Mutex::default() }
    }

    /// Sets what peers are told as [`Services::database`].
    pub fn set_database(&self, database: Option<i64>) {
        *self.database.lock() = database;
    }

    /// Checks that a call that names this cluster and node has reached the right node.
    pub(crate) fn check_address(&self, cluster: &str, node: NodeId) -> Result<(), Refusal> {
        if cluster == self.cluster && node == self.node {
            return Ok(());
        }
        let here = format!("this is node {} of cluster {}; check the peer addresses", self.node, self.cluster);
        Err(Refusal::Misdirected(here))
    }

    /// Carries out a call for `node`, which must be this node, and returns the encoded answer. May take as long as an
    /// fsync or the installation of a snapshot.
    #[clicktally_proto::boxed]
    pub async fn answer(&self, node: NodeId, group: GroupId, call: PeerCall, body: &[u8]) -> Result<Bytes, Refusal> {
        self.check_address(&self.cluster, node)?;
        if call == PeerCall::Bundle {
            return self.answer_bundle(read(body)?).await;
        }
        self.answer_group(group, call, body).await
    }

    async fn answer_bundle(&self, bundle: Bundle) -> Result<Bytes, Refusal> {
        let Bundle { call, patience, bodies } = bundle;
        if bodies.len() > CALLS_MAX {
            return Err(Refusal::Malformed(format!("a bundle of {} calls; the limit is {CALLS_MAX}", bodies.len())));
        }
        let call = PeerCall::from_name(&call).ok_or_else(|| Refusal::Unknown(format!("call {call}")))?;
        let mut answers = Vec::new();
        for (group, body) in bodies {
            answers.push(self.answer_bundled(group, call, body, patience));
        }
        let answers: Vec<BundledAnswer> = join_all(answers).await;
        reply(&answers)
    }

    async fn answer_bundled(
        &self,
        group: GroupId,
        call: PeerCall,
        body: Bytes,
        patience: Option<Duration>,
    ) -> BundledAnswer {
        let answer = self.answer_group(group, call, &body);
        let answer = match patience {
            Some(patience) => timeout(patience, answer).await.ok(),
            None => Some(answer.await),
        };
        match answer {
            Some(Ok(body)) => BundledAnswer::Answered(body),
            Some(Err(refusal)) => BundledAnswer::Refused(refusal.to_string()),
            None => BundledAnswer::Unfinished,
        }
    }

    async fn answer_group(&self, group: GroupId, call: PeerCall, body: &[u8]) -> Result<Bytes, Refusal> {
        let served = self.groups.get(&group).ok_or_else(|| Refusal::Unknown(format!("group {}", group.0)))?;
        served.answer(call, body, self).await
    }

    async fn answer_capture(&self, request: CaptureRequest) -> Result<Bytes, Refusal> {
        match request {
            CaptureRequest::Renew(_) => Err(stopped("the capture node runs a release before 0.4.0: upgrade it")),
            CaptureRequest::Release(incarnation) => {
                let first = self.groups.values().next().ok_or_else(|| Refusal::Unknown("group 0".to_owned()))?;
                capture_service::release(&first.core, incarnation).await.map_err(stopped)?;
                reply(&())
            }
        }
    }

    async fn renew(&self, renewal: Renewal) -> Result<Renewed, Refusal> {
        let cores = self.groups.values().map(|served| Arc::clone(&served.core)).collect();
        capture_service::renew(cores, renewal).await.map_err(stopped)
    }
}

impl ServedGroup {
    async fn answer(&self, call: PeerCall, body: &[u8], service: &PeerService) -> Result<Bytes, Refusal> {
        let raft = &self.core.raft;
        let vote_request = || read(body).map(|call: VoteCall| call.into_request(self.core.metrics().vote));
        match call {
            PeerCall::Append | PeerCall::Vote | PeerCall::PreVote | PeerCall::Snapshot | PeerCall::TransferLeader
                if self.core.awaits_founders.load(Ordering::Acquire) =>
            {
                Err(stopped("this node has an empty disk, and takes part once most founders have answered it"))
            }
            PeerCall::Vote | PeerCall::PreVote if self.core.is_newcomer() => Err(Refusal::Newcomer),
            PeerCall::Append => reply(&self.append(read(body)?).await?),
            PeerCall::Vote => reply(&raft.vote(vote_request()?).await.map_err(stopped)?),
            PeerCall::PreVote => reply(&raft.pre_vote(vote_request()?).await.map_err(stopped)?),
            PeerCall::TransferLeader => reply(&raft.handle_transfer_leader(read(body)?).await.map_err(stopped)?),
            PeerCall::Snapshot => reply(&self.receive_snapshot(read(body)?).await?),
            PeerCall::Lead => reply(&self.core.lead_for_peer(&read(body)?).await),
            PeerCall::KnownOf => reply(&self.known_of(read(body)?).await?),
            PeerCall::Standing => reply(&self.standing(read(body)?)),
            PeerCall::Introduce => reply(&self.introduction().await),
            PeerCall::Capture => Box::pin(service.answer_capture(read(body)?)).await,
            PeerCall::Renew => reply(&WithMoves::from(Box::pin(service.renew(read(body)?)).await?)),
            PeerCall::Services => {
                let (cluster, log) = self.core.replica.read(|state| (state.cluster_id(), state.log_id()));
                reply(&Services { cluster, log, database: *service.database.lock() })
            }
            PeerCall::CommandLevel => reply(&self.core.command_level),
            PeerCall::FetchSnapshot => reply(&self.fetch_snapshot(read(body)?).await?),
            PeerCall::Bundle => Err(Refusal::Malformed("a bundle within a bundle".to_owned())),
            PeerCall::Unwritten => {
                let (node, waited) = read(body)?;
                self.core.heartbeats.record_unwritten((node, waited));
                self.core.capture_claims.lock().note_unwritten(node, waited, self.core.clock.monotonic());
                reply(&())
            }
            PeerCall::Heartbeat => {
                self.core.heartbeats.record(read(body)?, self.core.clock.monotonic());
                reply(&())
            }
        }
    }

    async fn append(&self, request: AppendEntriesRequest<TypeConfig>) -> Result<AppendReply, Refusal> {
        let last = request.last_log_id();
        Ok(AppendReply::of(self.core.raft.append_entries(request).await.map_err(stopped)?, last))
    }

    async fn receive_snapshot(&self, piece: SnapshotPiece) -> Result<SnapshotReply, Refusal> {
        self.core.received_pieces.fetch_add(1, Ordering::Relaxed);
        let (vote, snapshot) = match self.incoming.take(piece).await.map_err(stopped)? {
            Taken::Whole(vote, snapshot) => (vote, snapshot),
            Taken::Continue(at) => return Ok(SnapshotReply::Continue(at)),
            Taken::Damaged(reason) => {
                tracing::warn!(
                    group = self.core.id.0,
                    reason,
                    "received a damaged snapshot; nothing of it was applied"
                );
                return Ok(SnapshotReply::Damaged(reason));
            }
        };
        let response: SnapshotResponse<TypeConfig> =
            self.core.raft.install_full_snapshot(vote, snapshot).await.map_err(stopped)?;
        Ok(SnapshotReply::Installed(response))
    }

    async fn fetch_snapshot(
        &self,
        FetchSnapshot { at_least, name, offset }: FetchSnapshot,
    ) -> Result<FetchReply, Refusal> {
        let snapshots = self.core.snapshots.clone();
        let read = move || -> Result<Option<FetchReply>, SnapshotError> {
            let stored = match name {
                Some(name) => Some(snapshots.open(name)?),
                None => snapshots.newest()?.filter(|stored| stored.name.index >= at_least),
            };
            let Some(mut stored) = stored else { return Ok(None) };
            let bytes = read_piece(&mut stored, offset)?;
            Ok(Some(FetchReply::Piece { name: stored.name, total_bytes: stored.bytes, bytes }))
        };
        match blocking::run(read).await.map_err(stopped)? {
            Ok(Some(piece)) => Ok(piece),
            Ok(None) if self.core.metrics().last_applied.is_none_or(|last| last.index < at_least) => {
                Ok(FetchReply::NotYet)
            }
            Ok(None) => {
                self.core.raft.trigger().snapshot().await.map_err(stopped)?;
                Ok(FetchReply::NotYet)
            }
            // The snapshot was removed or has rotted. The peer's next request asks for the newest.
            Err(error) if name.is_some() => {
                tracing::debug!(%error, "cannot continue to read a snapshot");
                Ok(FetchReply::NotYet)
            }
            Err(error) => Err(stopped(error)),
        }
    }

    async fn known_of(&self, node: NodeId) -> Result<KnownOf, Refusal> {
        let metrics = self.core.metrics();
        // Each founder writes the entry before the first one itself. A founder that is alone with it may die for good,
        // and then the others must not wait for it.
        let has_begun = metrics.current_leader.is_some() || metrics.last_log_index >= Some(FIRST_INDEX);
        let acknowledged = metrics.replication.and_then(|all| all.get(&node).copied().flatten());
        let mut acknowledged = acknowledged.map(|log_id| log_id.index);
        let mut is_in_doubt = false;
        if acknowledged.is_none() {
            match self.has_taken_part(node).await {
                Some(true) => acknowledged = Some(FIRST_INDEX),
                Some(false) => {}
                None => is_in_doubt = true,
            }
        }
        Ok(KnownOf { has_begun, acknowledged, is_in_doubt, vote: metrics.vote })
    }

    async fn introduction(&self) -> Introduction {
        let is_fresh = matches!(timeout(CONFIRM_DEADLINE, self.core.confirm_fresh()).await, Ok(Ok(())));
        let metrics = self.core.metrics();
        let membership = metrics.membership_config.membership();
        let registered: Vec<NodeId> = self.core.replica.read(|state| state.nodes().keys().copied().collect());
        let replicated = metrics.replication.iter().flatten().filter_map(|(&node, log_id)| log_id.map(|_| node));
        Introduction {
            node: self.core.node,
            is_fresh,
            leader: metrics.current_leader,
            members: membership.nodes().map(|(node, at)| (*node, at.addr.clone())).collect(),
            voters: membership.voter_ids().collect(),
            have_taken_part: replicated.chain(registered).collect(),
            seen: MembersSeen(*metrics.membership_config.log_id()),
        }
    }

    fn standing(&self, node: NodeId) -> Standing {
        let members = self.core.metrics().membership_config;
        match members.get_node(&node) {
            None if members.nodes().next().is_none() => Standing::Unknown,
            None => Standing::NoMember,
            Some(_) if members.membership().voter_ids().any(|voter| voter == node) => Standing::Voter,
            Some(_) => Standing::Learner,
        }
    }

    /// Whether the node is a member, and has registered itself: then its log has held entries. Any replica knows that,
    /// if no leader remembers which entries they were. Learners count, because they may have voted.
    ///
    /// `None`: it seems so, but the node may have been removed since. Only a replica that reaches a leader knows.
    async fn has_taken_part(&self, node: NodeId) -> Option<bool> {
        let seems_so = || {
            let is_member = self.core.metrics().membership_config.get_node(&node).is_some();
            is_member && self.core.replica.read(|state| state.nodes().contains_key(&node))
        };
        if !seems_so() {
            return Some(false);
        }
        let is_fresh = matches!(timeout(CONFIRM_DEADLINE, self.core.confirm_fresh()).await, Ok(Ok(())));
        if seems_so() { is_fresh.then_some(true) } else { Some(false) }
    }
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    messages::decode(body).map_err(|e| Refusal::Malformed(e.to_string()))
}

fn reply<T: Serialize>(message: &T) -> Result<Bytes, Refusal> {
    messages::encode(message).map_err(|e| Refusal::Unanswerable(e.to_string()))
}

fn stopped(error: impl std::fmt::Display) -> Refusal {
    Refusal::Stopped(error.to_string())
}

#[cfg(test)]
mod tests {
    use clicktally_proto::clock::SystemClock;
    use clicktally_proto::codec;
    use clicktally_proto::command::{COMMAND_LEVEL, Command, Outcome};
    use tokio::net::TcpListener;

    use super::*;
    use crate::disk_storage::DiskStorage;
    use crate::peers::messages::{LeaderAnswer, LeaderReply, LeaderRequest};
    use crate::peers::transport::HttpTransport;
    use crate::store::RaftStore;
    use crate::store_config::{RaftTiming, SnapshotRules, StoreConfig};

    /// A frame that no build can read is taken for a command of a newer build. Once committed, it stops every replica.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_frame_that_cannot_be_read_is_not_proposed_for_a_peer() {
        let folder = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let config = StoreConfig {
            cluster: "peers".to_owned(),
            node: 1,
            groups: 1,
            founders: BTreeMap::from([(1, listener.local_addr().unwrap().to_string())]),
            timing: RaftTiming::default(),
            snapshots: SnapshotRules::default(),
            heartbeat_gap_max: Duration::from_secs(1),
            command_level: COMMAND_LEVEL,
        };
        let transport = Arc::new(HttpTransport::new("peers").unwrap());
        let storage = Arc::new(DiskStorage::new(folder.path()));
        let store = RaftStore::open(config, storage, transport, Arc::new(SystemClock)).await.unwrap();
        let service = store.peer_service();
        let propose = async |frame: Vec<u8>, level| {
            let request = LeaderRequest::Propose { command: frame.into(), level };
            let body = messages::encode(&request).unwrap();
            read::<LeaderReply>(&service.answer(1, GroupId(0), PeerCall::Lead, &body).await.unwrap()).unwrap()
        };
        let lease = Command::LeaseWorker { node: 1, incarnation: 1 };
        let readable = codec::encode(&lease).unwrap();
        let answered = async || {
            loop {
                // Until the node leads.
                if let LeaderReply::Done(LeaderAnswer::Outcome(outcome)) =
                    propose(readable.clone(), lease.level()).await
                {
                    return outcome;
                }
            }
        };
        let before = answered().await;
        assert!(matches!(before, Outcome::WorkerLeased { .. }), "{before:?}");
        let of_no_build = codec::encode(&(99_u32, 7_u64)).unwrap();
        for frame in [of_no_build, b"garbage".to_vec(), Vec::new()] {
            let reply = propose(frame, COMMAND_LEVEL).await;
            assert!(matches!(&reply, LeaderReply::Refused(reason) if reason.contains("cannot be read")), "{reply:?}");
        }
        assert_eq!(answered().await, before, "the replica goes on");

        let request = LeaderRequest::Propose { command: readable.clone().into(), level: lease.level() };
        let bodies = [0, 7].map(|group| (GroupId(group), messages::encode(&request).unwrap())).to_vec();
        let bundle = messages::encode(&Bundle { call: "lead".to_owned(), patience: None, bodies }).unwrap();
        let answers = service.answer(1, GroupId(0), PeerCall::Bundle, &bundle).await.unwrap();
        let answers: Vec<BundledAnswer> = read(&answers).unwrap();
        assert!(matches!(answers[..], [BundledAnswer::Answered(_), BundledAnswer::Refused(_)]), "{answers:?}");
        let bodies = vec![(GroupId(0), Bytes::new()); CALLS_MAX + 1];
        let bundle = messages::encode(&Bundle { call: "lead".to_owned(), patience: None, bodies }).unwrap();
        assert!(service.answer(1, GroupId(0), PeerCall::Bundle, &bundle).await.is_err());
        store.shutdown().await;
    }
}

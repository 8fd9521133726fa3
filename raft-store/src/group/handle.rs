//! One Raft group as the rest of a node uses it: propose a command, read the local replica, learn how fresh it is and
//! which node leads.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clicktally_proto::codec;
use clicktally_proto::command::{Command, Outcome, Rejection, ShardCheckpoint};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_state::limits::COMMAND_BYTES_MAX;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::group::errors::{MemberError, ProposeError};
use crate::group::group_core::{GroupCore, propose_error};
use crate::group::status::GroupStatus;
use crate::peers::capture_claims::FREE;
use crate::peers::messages::{FIRST_INDEX, LeaderAnswer, LeaderReply, LeaderRequest, MemberChange, MembersSeen};
use clicktally_state::group_state::{FrozenState, GroupState};
use clicktally_state::leadership::GroupReign;
use clicktally_state::liveness::HeartbeatView;
use clicktally_state::voters::VoterChange;

/// A change of voters is over after this long, where the network is well.
const MEMBERS_PAUSE: Duration = Duration::from_millis(200);
const FOLLOWER_SLEEP_MAX: Duration = Duration::from_secs(1);
/// An operator's drain or rebalance begins after this time at the latest.
const CALM_SLEEP_MAX: Duration = Duration::from_millis(500);

/// The local replica of one group. Clones share it. It can be used from any thread and any runtime.
#[derive(Clone)]
pub struct Group {
    core: Arc<GroupCore>,
    /// The runtime that drives the peers' connections. A busy actor thread must not delay a heartbeat.
    runtime: Handle,
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Group({} on node {})", self.core.id.0, self.core.node)
    }
}

impl Group {
    pub(crate) fn new(core: Arc<GroupCore>, runtime: Handle) -> Group {
        Group { core, runtime }
    }

    pub fn id(&self) -> GroupId {
        self.core.id
    }

    /// The node id of this process.
    pub fn node(&self) -> NodeId {
        self.core.node
    }

    /// Commits a checkpoint in one entry with the others that this node proposes at the same moment.
    ///
    /// `may_wait`: other shards are cutting their checkpoints now too.
    #[clicktally_proto::boxed]
    pub async fn propose_checkpoint(&self, own: Arc<ShardCheckpoint>, may_wait: bool) -> Result<Outcome, ProposeError> {
        let node = Some(self.core.node);
        let owned = self.read(|state| state.shards().values().filter(|entry| entry.owner == node).count());
        let expected = if may_wait { owned } else { 1 };
        let joint = self.core.checkpoints.commit(Arc::clone(&own), expected, async |all| self.propose(&all).await);
        match Box::pin(joint).await? {
            Some(outcome) => Ok(outcome),
            // The entry was rejected as a whole, perhaps only for the size of all its checkpoints together.
            None => self.propose(&Command::Checkpoints(vec![own])).await.map(Outcome::of_only_part),
        }
    }

    /// Commits a command through the group's leader, on whichever node that is, and returns the outcome of its apply.
    ///
    /// Rejects a command above [`COMMAND_BYTES_MAX`] without proposing it. Also rejects a command that this build, or
    /// the build of some member, does not apply. Gives up after five seconds.
    #[clicktally_proto::boxed]
    pub async fn propose(&self, command: &Command) -> Result<Outcome, ProposeError> {
        let level = command.level();
        if level > self.core.command_level {
            return Ok(Outcome::Rejected(Rejection::NeedsUpgrade { node: self.core.node }));
        }
        let frame = match codec::encode(command) {
            Ok(frame) if frame.len() <= COMMAND_BYTES_MAX => frame,
            Ok(frame) => {
                let limit = format!("the command has {} bytes; the limit is {COMMAND_BYTES_MAX}", frame.len());
                return Ok(Outcome::Rejected(Rejection::Limit(limit)));
            }
            Err(error) => return Ok(Outcome::Rejected(Rejection::Limit(error.to_string()))),
        };
        match self.ask_leader(LeaderRequest::propose(Bytes::from(frame), level)).await? {
            Ok(LeaderAnswer::Outcome(outcome)) => Ok(outcome),
            Ok(other) => Err(ProposeError::Retry(format!("unexpected answer {other:?}"))),
            Err(reply) => Err(propose_error(reply)),
        }
    }

    /// Reads the local replica under a lock that is held only for the closure. Copy out what you need; do not compute
    /// in the closure.
    pub fn read<R>(&self, look: impl FnOnce(&GroupState) -> R) -> R {
        self.core.replica.read(look)
    }

    /// The same, with the index of the last applied log entry. While it stays the same, so does the state.
    pub fn read_at<R>(&self, look: impl FnOnce(&GroupState, u64) -> R) -> R {
        self.core.replica.read_at(look)
    }

    /// Waits for the entry at `index`, and returns the state right after it. `None`: the replica has passed it.
    #[clicktally_proto::boxed]
    pub async fn freeze_at(&self, index: u64) -> Option<FrozenState> {
        self.core.replica.freeze_at(index).await.ok()
    }

    /// The index of the last applied log entry. It changes whenever the replica has applied more.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.core.replica.applied()
    }

    /// Whether a power cut now would leave entries of the group in this replica's log. Applied entries alone do not
    /// tell: they are applied once a majority has them, which may be a majority of others.
    pub fn has_durable_entries(&self) -> bool {
        self.core.log.durable_index() >= Some(FIRST_INDEX)
    }

    /// How long ago, in monotonic time, this replica was last proven to hold every committed entry. `None` means it
    /// was never proven.
    pub fn staleness(&self) -> Option<Duration> {
        self.core.staleness()
    }

    /// Waits until the local replica holds every entry that was committed before the call (a linearizable read
    /// barrier).
    #[clicktally_proto::boxed]
    pub async fn read_barrier(&self) -> Result<(), ProposeError> {
        let core = self.core.clone();
        self.on_runtime(async move { core.confirm_fresh().await }).await?
    }

    pub fn leader(&self) -> Option<NodeId> {
        self.core.leader()
    }

    /// The leader and the term, both read at the same moment.
    pub fn leader_and_term(&self) -> (Option<NodeId>, u64) {
        self.core.leader_and_term()
    }

    pub fn is_leader(&self) -> bool {
        self.core.is_leader()
    }

    /// When this node last heard from each node, and the load that each announced. The same for every group.
    pub fn heartbeats(&self) -> HeartbeatView {
        self.core.heartbeats.view(self.core.clock.monotonic())
    }

    /// How long each capture node without a replica has been silent. Only the leader of group 0 hears them.
    pub fn capture_silences(&self) -> Vec<(NodeId, Duration)> {
        let (leader, term) = self.core.leader_and_term();
        if leader != Some(self.core.node) {
            return Vec::new();
        }
        let leased: Vec<NodeId> = self.read(|state| {
            state
                .worker_leases()
                .values()
                .filter(|(_, incarnation)| *incarnation != FREE)
                .map(|(node, _)| *node)
                .collect()
        });
        Vec::from_iter(self.core.capture_claims.lock().silences(&leased, term, self.core.clock.monotonic()))
    }

    /// Whether this node has heard more than half of the group's voters within `time`.
    pub fn hears_majority(&self, time: Duration) -> bool {
        let voters = self.core.metrics().membership_config.membership().voter_ids().collect();
        self.heartbeats().hears_majority(&voters, time)
    }

    /// Asks the leader to rebalance the load in its next round, even if the gain is small.
    #[clicktally_proto::boxed]
    pub async fn ask_rebalance(&self) -> Result<(), ProposeError> {
        match self.ask_leader(LeaderRequest::Rebalance).await? {
            Ok(_) => Ok(()),
            Err(reply) => Err(propose_error(reply)),
        }
    }

    /// On the leader: whether it was asked to rebalance since the last call.
    pub fn take_rebalance(&self) -> bool {
        self.core.take_rebalance()
    }

    /// Whether this replica, which was never proven fresh, has come closer since the last call: it has received a piece
    /// of a snapshot, is decoding one, or has applied entries.
    pub fn take_catch_up(&self) -> bool {
        self.core.take_catch_up()
    }

    /// The leader of the group. If this node leads, also how far each member is behind.
    pub fn reign(&self) -> GroupReign {
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = metrics.last_log_index.unwrap_or(0);
        let behind =
            metrics.replication.iter().flatten().filter_map(|(&node, acknowledged)| {
                acknowledged.map(|log_id| (node, last.saturating_sub(log_id.index)))
            });
        let membership = metrics.membership_config.membership();
        GroupReign {
            group: self.core.id,
            leader: metrics.current_leader,
            voters: membership.voter_ids().collect(),
            learners: membership.non_write_voter_ids().collect(),
            is_changing: membership.get_joint_config().len() > 1,
            behind: behind.collect(),
        }
    }

    /// Adds a node whose peer interface is at `address` as a learner, and waits until it has caught up. This takes as
    /// long as the transfer of a snapshot. [`clicktally_state::voters`] decides whether it gets a vote.
    #[clicktally_proto::boxed]
    pub async fn add_member(&self, node: NodeId, address: &str) -> Result<(), MemberError> {
        self.change_members(&MemberChange::Add { node, address: address.to_owned() }).await
    }

    /// Removes a node. The node may be the leader, or may be gone for good. If it votes, a learner that has caught up
    /// takes over its vote.
    #[clicktally_proto::boxed]
    pub async fn remove_member(&self, node: NodeId) -> Result<(), MemberError> {
        self.change_members(&MemberChange::Remove { node }).await
    }

    /// The leader may change the voters at the same moment. The condition of this change then fails, although nothing
    /// speaks against it, so this asks again for as long as the caller waits.
    async fn change_members(&self, change: &MemberChange) -> Result<(), MemberError> {
        let mut seen = self.members_seen().await?;
        loop {
            let failed = match self.change_members_if(change.clone(), seen).await {
                Err(MemberError::Retry(reason)) => MemberError::Retry(reason),
                decided => return decided,
            };
            sleep(MEMBERS_PAUSE).await;
            let now = self.members_seen().await?;
            if now == seen {
                return Err(failed);
            }
            seen = now;
        }
    }

    /// The entry with the newest members that this replica knows.
    pub fn members_known(&self) -> MembersSeen {
        self.core.members_seen()
    }

    /// Changes which members vote, if this node leads and the members are still those of `seen`.
    #[clicktally_proto::boxed]
    pub async fn change_voters(&self, change: VoterChange, seen: MembersSeen) -> Result<(), MemberError> {
        let core = self.core.clone();
        let reply = self.on_runtime(async move { core.change_voters(change, seen).await }).await;
        member_answer(reply.map_err(|error| MemberError::Halt(error.to_string()))?).map(|_| ())
    }

    /// The present members, as the condition of a change. Ask before the change, in the caller's own future: a caller
    /// that has stopped waiting then changes nothing later.
    #[clicktally_proto::boxed]
    pub async fn members_seen(&self) -> Result<MembersSeen, MemberError> {
        match self.ask_members(LeaderRequest::MembersEntry).await? {
            LeaderAnswer::MembersEntry(seen) => Ok(seen),
            other => Err(MemberError::Retry(format!("unexpected answer {other:?}"))),
        }
    }

    /// Changes the members if they are still those of `seen`.
    #[clicktally_proto::boxed]
    pub async fn change_members_if(&self, change: MemberChange, seen: MembersSeen) -> Result<(), MemberError> {
        self.ask_members(LeaderRequest::ChangeMembersIf { change, seen }).await.map(|_| ())
    }

    /// Transfers leadership to an up-to-date voter without waiting for an election. [`clicktally_state::leadership`]
    /// chooses the voter.
    #[clicktally_proto::boxed]
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), MemberError> {
        self.ask_members(LeaderRequest::ChangeMembers(MemberChange::TransferLeader { to })).await.map(|_| ())
    }

    pub fn status(&self) -> GroupStatus {
        let metrics = self.core.metrics();
        let membership = metrics.membership_config.membership();
        let voter_ids: Vec<NodeId> = membership.voter_ids().collect();
        let (voters, learners) = membership
            .nodes()
            .map(|(node, at)| (*node, at.addr.clone()))
            .partition(|(node, _)| voter_ids.contains(node));
        let acknowledged =
            metrics.replication.iter().flatten().map(|(node, log_id)| (*node, log_id.map(|id| id.index)));
        GroupStatus {
            group: self.core.id,
            node: self.core.node,
            role: format!("{:?}", metrics.state).to_lowercase(),
            leader: metrics.current_leader,
            term: metrics.current_term,
            last_log: metrics.last_log_index,
            applied: metrics.last_applied.map(|id| id.index),
            snapshot: metrics.snapshot.map(|id| id.index),
            purged: metrics.purged.map(|id| id.index),
            log_bytes: self.core.log.used_bytes(),
            voters,
            learners,
            acknowledged: acknowledged.collect(),
            stale_ms: self.staleness().map(|stale| u64::try_from(stale.as_millis()).unwrap_or(u64::MAX)),
        }
    }

    async fn ask_members(&self, request: LeaderRequest) -> Result<LeaderAnswer, MemberError> {
        let reply = self.ask_leader(request).await;
        member_answer(reply.map_err(|error| MemberError::Halt(error.to_string()))?)
    }

    async fn ask_leader(&self, request: LeaderRequest) -> Result<Result<LeaderAnswer, LeaderReply>, ProposeError> {
        let core = self.core.clone();
        self.on_runtime(async move { core.ask_leader(request, None).await }).await
    }

    async fn on_runtime<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, ProposeError> {
        self.runtime.spawn(work).await.map_err(|_| ProposeError::Halt("the node is shutting down".to_owned()))
    }
}

/// For a loop that has work only on a leader. Returns at once if this node leads one of the groups. Otherwise it waits
/// until a leader, a term or the members change, and at most a second.
#[clicktally_proto::boxed]
pub async fn sleep_while_following(groups: &[Group]) {
    sleep_until_role_changes(groups, async {}).await;
}

/// For a loop that moves shards, leaders or votes. A follower waits as in [`sleep_while_following`]. A leader returns at
/// once while anything is under way. Otherwise it waits until a node says that it leaves, a node's silence could outlast
/// its lease, or a role changes.
#[clicktally_proto::boxed]
pub async fn sleep_while_calm(groups: &[Group], lease: Duration) {
    let as_leader = async {
        let Some(first) = groups.first() else { return };
        let (leaving, heard) = (first.core.heartbeats.leaving.notified(), first.heartbeats());
        let calm_for = |state: &GroupState| {
            let is_placed = state.shards().values().all(|entry| entry.owner.is_some() && entry.heir.is_none());
            let is_settled = is_placed && state.draining().is_empty();
            if is_settled { heard.calm_for(state.nodes().keys().copied(), lease) } else { Duration::ZERO }
        };
        let pause = groups.iter().map(|group| group.read(calm_for)).min().unwrap_or_default();
        let _ = timeout(pause.min(CALM_SLEEP_MAX), leaving).await;
    };
    sleep_until_role_changes(groups, as_leader).await;
}

/// A leader of any group waits no longer than for `as_leader`, and a follower no longer than a second.
async fn sleep_until_role_changes(groups: &[Group], as_leader: impl Future<Output = ()>) {
    let mut roles: Vec<_> = groups.iter().map(|group| group.core.raft.server_metrics()).collect();
    // Every role is marked as seen, so this must not stop at the first leader.
    let led = roles.iter_mut().filter_map(|role| role.borrow_and_update().state.is_leader().then_some(())).count();
    let mut changes: FuturesUnordered<_> = roles.iter_mut().map(WatchReceiver::changed).collect();
    tokio::select! {
        biased;
        () = as_leader, if led > 0 => {}
        () = sleep(FOLLOWER_SLEEP_MAX), if led == 0 => {}
        _ = changes.next() => {}
    }
}

fn member_answer(reply: Result<LeaderAnswer, LeaderReply>) -> Result<LeaderAnswer, MemberError> {
    reply.map_err(|reply| match reply {
        LeaderReply::Refused(reason) => MemberError::Reject(reason),
        LeaderReply::Halted(reason) => MemberError::Halt(reason),
        reply => MemberError::Retry(propose_error(reply).to_string()),
    })
}

//! Changes the members of a group for a node that is not a running member itself: it joins, or it has stopped.
//!
//! *Promises*: a change takes effect only while the members are those that the caller has seen.

use std::time::Duration;

use clicktally_proto::codec;
use clicktally_proto::command::Command;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;
use futures::future::join_all;

use crate::peers::introduction::{Introduction, introduce};
use crate::peers::messages::{LeaderReply, LeaderRequest, MemberChange};
use crate::peers::network::ask;
use crate::peers::transport::{PeerCall, PeerTarget, PeerTransport};

/// An added node may need longer to catch up. It is a member by then, which the caller's next look shows.
const CHANGE_DEADLINE: Duration = Duration::from_secs(10);

/// A view of a remote group at one moment. Find the group again after each change. Errors are messages for the
/// operator. All are transient, so the caller may retry.
pub struct RemoteGroup<'a> {
    transport: &'a dyn PeerTransport,
    pub(crate) leader: PeerTarget,
    view: Introduction,
}

impl RemoteGroup<'_> {
    /// Asks the nodes at these addresses, and believes one whose replica is fresh.
    #[clicktally_proto::boxed]
    pub async fn find<'a>(
        transport: &'a dyn PeerTransport,
        addresses: &[String],
        group: GroupId,
    ) -> Result<RemoteGroup<'a>, String> {
        let answers = join_all(addresses.iter().map(|address| introduce(transport, address, group))).await;
        let mut obstacles = Vec::new();
        for answer in answers {
            match answer {
                Err(error) => obstacles.push(error.to_string()),
                Ok(view) => match leader_of(&view, group) {
                    Some(leader) => return Ok(RemoteGroup { transport, leader, view }),
                    None => obstacles.push(format!("node {} reaches no leader", view.node)),
                },
            }
        }
        Err(obstacles.join("; "))
    }

    pub fn view(&self) -> &Introduction {
        &self.view
    }

    /// Adds the node as a learner.
    #[clicktally_proto::boxed]
    pub async fn add(&self, node: NodeId, address: &str) -> Result<(), String> {
        self.change(MemberChange::Add { node, address: address.to_owned() }).await
    }

    /// Releases the node's shards and its worker id, and then removes it.
    #[clicktally_proto::boxed]
    pub async fn remove(&self, node: NodeId) -> Result<(), String> {
        let release = Command::RemoveNode(node);
        let command = codec::encode(&release).map_err(|error| error.to_string())?.into();
        self.ask_leader(LeaderRequest::propose(command, release.level())).await?;
        self.change(MemberChange::Remove { node }).await
    }

    async fn change(&self, change: MemberChange) -> Result<(), String> {
        self.ask_leader(LeaderRequest::ChangeMembersIf { change, seen: self.view.seen }).await
    }

    async fn ask_leader(&self, request: LeaderRequest) -> Result<(), String> {
        let reply: Result<LeaderReply, _> =
            ask(self.transport, &self.leader, PeerCall::Lead, &request, CHANGE_DEADLINE).await;
        match reply.map_err(|error| error.to_string())? {
            LeaderReply::Done(_) => Ok(()),
            LeaderReply::NotLeader(_) => Err(format!("node {} no longer leads", self.leader.node)),
            LeaderReply::Undecided(reason) | LeaderReply::Refused(reason) | LeaderReply::Halted(reason) => Err(reason),
        }
    }
}

fn leader_of(view: &Introduction, group: GroupId) -> Option<PeerTarget> {
    let node = view.leader.filter(|_| view.is_fresh)?;
    Some(PeerTarget { node, address: view.members.get(&node)?.clone(), group })
}

//! What a node tells a caller that knows only its address.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clicktally_proto::command::COMMAND_LEVEL_MIN;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::GroupId;
use futures::future::join_all;
use serde::{Deserialize, Serialize};

use super::messages::MembersSeen;
use super::network::ask;
use super::transport::{ANY_NODE, PeerCall, PeerTarget, PeerTransport, TransportError};

const INTRODUCTION_DEADLINE: Duration = Duration::from_secs(2);
const LEVEL_DEADLINE: Duration = Duration::from_secs(2);

/// A node's id, and the members of one group as its replica has them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    pub node: NodeId,
    /// A leader has just confirmed that the replica holds every committed entry.
    pub is_fresh: bool,
    pub leader: Option<NodeId>,
    /// The peer address of each voter and learner. Empty while the replica has no entries.
    pub members: BTreeMap<NodeId, String>,
    pub voters: BTreeSet<NodeId>,
    /// The nodes whose disks are known to have held entries.
    pub have_taken_part: BTreeSet<NodeId>,
    /// The entry that holds `members`.
    pub seen: MembersSeen,
}

/// Asks the node at this address, whichever id it has.
#[clicktally_proto::boxed]
pub async fn introduce(
    transport: &dyn PeerTransport,
    address: &str,
    group: GroupId,
) -> Result<Introduction, TransportError> {
    let target = PeerTarget { node: ANY_NODE, address: address.to_owned(), group };
    ask(transport, &target, PeerCall::Introduce, &(), INTRODUCTION_DEADLINE).await
}

/// A peer whose release this one does not run beside.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "node {0} runs a release before 0.4.0, and this release does not run beside it: stop every node, upgrade all of \
     them, and start them again (docs/operating/older-data.md)"
)]
pub struct OlderPeer(pub NodeId);

/// Asks these peers for the command level of their builds. A peer that does not answer passes. If it returns with an
/// older release, it stops at the first command or snapshot that it does not know.
///
/// # Errors
/// A peer runs a release that is too old.
#[clicktally_proto::boxed]
pub async fn require_supported(
    transport: &dyn PeerTransport,
    peers: BTreeMap<NodeId, String>,
) -> Result<(), OlderPeer> {
    let asked = peers.into_iter().map(|(node, address)| async move {
        let target = PeerTarget { node, address, group: GroupId(0) };
        let level: Result<u16, _> = ask(transport, &target, PeerCall::CommandLevel, &(), LEVEL_DEADLINE).await;
        match level {
            // The first release does not know the call.
            Ok(..COMMAND_LEVEL_MIN) | Err(TransportError::Unknown(..)) => Err(OlderPeer(node)),
            _ => Ok(()),
        }
    });
    join_all(asked).await.into_iter().collect()
}

/// What a member knows of its cluster's services. `None`: it does not know, or not yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Services {
    /// The owner that PostgreSQL must name.
    pub cluster: Option<ClusterId>,
    /// The raw topic.
    pub log: Option<LogId>,
    /// Tells the member's own database from others with the same owner. Only while that database answers.
    pub database: Option<i64>,
}

/// Asks the member at this address, whichever id it has.
#[clicktally_proto::boxed]
pub async fn services_at(transport: &dyn PeerTransport, address: &str) -> Result<Services, TransportError> {
    let target = PeerTarget { node: ANY_NODE, address: address.to_owned(), group: GroupId(0) };
    ask(transport, &target, PeerCall::Services, &(), INTRODUCTION_DEADLINE).await
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::messages;
    use super::super::transport::PeerReply;
    use super::*;

    /// Node 1 is down, node 2 does not know the call, and every other node has its id as its level.
    struct Builds;

    impl PeerTransport for Builds {
        fn call<'a>(&'a self, to: &'a PeerTarget, _: PeerCall, _: Bytes, _: Duration) -> PeerReply<'a> {
            Box::pin(std::future::ready(match to.node {
                1 => Err(TransportError::Unreachable(to.address.clone(), "refused".to_owned())),
                2 => Err(TransportError::Unknown(to.address.clone(), "no such call".to_owned())),
                level => Ok(messages::encode(&u16::try_from(level).unwrap()).unwrap()),
            }))
        }
    }

    #[tokio::test]
    async fn only_a_running_peer_before_level_9_is_refused() {
        let beside = |nodes: &[NodeId]| require_supported(&Builds, nodes.iter().map(|n| (*n, String::new())).collect());
        assert_eq!(beside(&[1, 9, 10]).await, Ok(()));
        assert_eq!(beside(&[1, 8, 9]).await, Err(OlderPeer(8)));
        assert_eq!(beside(&[2, 9]).await, Err(OlderPeer(2)));
    }
}

//! What a node tells a caller that knows only its address.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::GroupId;
use serde::{Deserialize, Serialize};

use super::messages::MembersSeen;
use super::network::ask;
use super::transport::{ANY_NODE, PeerCall, PeerTarget, PeerTransport, TransportError};

const INTRODUCTION_DEADLINE: Duration = Duration::from_secs(2);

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

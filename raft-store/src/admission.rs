//! Whether a starting node may take part in a group, and how. It asks the other founders what they know of it.
//!
//! An empty disk is new, or has replaced one with votes and entries. Only other nodes can tell. So a founder with an
//! empty disk takes no part until a majority of the founders has been heard, itself included. If it did, a member that
//! missed its removal could form a majority with it, and lead without the last committed entries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;
use futures::future::join_all;
use openraft::BasicNode;
use openraft::raft::VoteRequest;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::group::group_core::GroupCore;
use crate::group::state_machine::Raft;
use crate::group_log::GroupLog;
use crate::open_error::OpenError;
use crate::peers::messages::{KnownOf, Standing};
use crate::peers::network::ask;
use crate::peers::transport::{PeerCall, PeerTarget, PeerTransport};
use crate::store_config::StoreConfig;
use crate::type_config::Vote;

/// How long a starting node waits for each founder to answer what it knows of the node.
const KNOWN_OF_DEADLINE: Duration = Duration::from_secs(2);
/// Between two rounds of questions.
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// How a node with an empty disk takes part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    /// It bootstraps the group.
    Founder,
    /// The group has begun, and knows it as a voter that has not taken part yet.
    LateFounder,
    /// See [`is_newcomer`].
    Newcomer,
    /// Too few founders have answered.
    Undecided,
}

/// For a node with an empty disk. `may_found`: what [`must_found`] made of `known`.
pub(crate) async fn admit(
    config: &StoreConfig,
    group: GroupId,
    transport: &Arc<dyn PeerTransport>,
    may_found: bool,
    known: &[KnownOf],
) -> Admission {
    let is_majority = |answers: usize| 2 * (answers + 1) > config.founders.len();
    if may_found {
        return if is_majority(known.len()) { Admission::Founder } else { Admission::Undecided };
    }
    let standings = ask_founders(config, group, transport, PeerCall::Standing).await;
    if is_newcomer(config, &standings) {
        return Admission::Newcomer;
    }
    if is_majority(known.len().min(standings.len())) { Admission::LateFounder } else { Admission::Undecided }
}

pub(crate) async fn bootstrap(config: &StoreConfig, group: GroupId, raft: &Raft) -> Result<(), OpenError> {
    let founders: BTreeMap<NodeId, BasicNode> =
        config.founders.iter().map(|(node, address)| (*node, BasicNode::new(address))).collect();
    raft.initialize(founders).await.map_err(|error| OpenError::Raft { group: group.0, reason: error.to_string() })
}

/// Asks until the admission of a running replica is decided. `refused` gets the newest reason against it.
pub(crate) async fn await_founders(core: Arc<GroupCore>, config: StoreConfig, refused: watch::Sender<Option<String>>) {
    tracing::info!(group = core.id.0, "this node has an empty disk; waiting until most of [cluster] peers answer");
    loop {
        tokio::time::sleep(ASK_AGAIN).await;
        match try_to_enter(&core, &config).await {
            Ok(Admission::Undecided) => {}
            Ok(_) => return core.awaits_founders.store(false, Ordering::Release),
            Err(error) => drop(refused.send_replace(Some(error.to_string()))),
        }
    }
}

async fn try_to_enter(core: &GroupCore, config: &StoreConfig) -> Result<Admission, OpenError> {
    let known: Vec<KnownOf> = ask_founders(config, core.id, &core.transport, PeerCall::KnownOf).await;
    let may_found = must_found(config, core.id, &core.log, None, &known)?;
    let admission = admit(config, core.id, &core.transport, may_found, &known).await;
    match admission {
        Admission::Founder => bootstrap(config, core.id, &core.raft).await?,
        Admission::Newcomer => {
            core.log.keep_newcomer(true).await?;
            core.is_newcomer.store(true, Ordering::Release);
            // What `GroupLog::follow_from` does, now that openraft owns the vote.
            for KnownOf { vote, .. } in &known {
                let vote = VoteRequest::new(Vote::new(vote.leader_id.term, vote.leader_id.node_id), None);
                let voted = core.raft.vote(vote).await;
                voted.map_err(|error| OpenError::Raft { group: core.id.0, reason: error.to_string() })?;
            }
        }
        Admission::LateFounder | Admission::Undecided => {}
    }
    Ok(admission)
}

/// The other founders.
pub(crate) fn others(config: &StoreConfig, group: GroupId) -> impl Iterator<Item = PeerTarget> {
    let others = config.founders.iter().filter(|(node, _)| **node != config.node);
    others.map(move |(node, address)| PeerTarget { node: *node, address: address.clone(), group })
}

/// Asks the other founders about this node. Founders that do not answer are left out.
pub(crate) async fn ask_founders<A: DeserializeOwned>(
    config: &StoreConfig,
    group: GroupId,
    transport: &Arc<dyn PeerTransport>,
    about: PeerCall,
) -> Vec<A> {
    let questions = others(config, group).map(|target| async move {
        let answer: Result<A, _> = ask(transport.as_ref(), &target, about, &config.node, KNOWN_OF_DEADLINE).await;
        answer.ok()
    });
    join_all(questions).await.into_iter().flatten().collect()
}

/// Decides whether this node bootstraps the group, and rejects a disk that lost acknowledged entries.
///
/// 1. A founder with an empty disk bootstraps the group, unless another founder reports that the group has
///    begun. Any other node with an empty disk waits for the leader.
/// 2. Any node is refused if a peer knows of acknowledgements that the disk should hold but does not, although its own
///    record reports no damage. Then the folder is an old copy or was emptied, and so was its vote. A voter that
///    forgets its vote may vote twice.
///
/// 3. A node with an empty disk waits while its peers cannot tell whether 2 holds for it.
///
/// `applied` is the last entry that the newest valid snapshot covers. The log may be shorter: a node that installs a
/// snapshot first gives up the entries that contradict it.
pub(crate) fn must_found(
    config: &StoreConfig,
    group: GroupId,
    log: &GroupLog,
    applied: Option<u64>,
    known: &[KnownOf],
) -> Result<bool, OpenError> {
    let mut found = log.is_pristine() && config.founders.contains_key(&config.node);
    let was_emptied = log.was_emptied()?;
    for known in known {
        // An earlier leader may not know yet that some of its entries were never committed and were replaced. So its
        // answer counts only if its vote is not older than ours.
        let is_outdated = Some(known.vote) < log.vote();
        match (known.acknowledged, log.last_index().max(applied)) {
            // A disk that was emptied by its leader is told from a new one by the note that this leaves.
            (Some(acknowledged), None) if !(was_emptied && is_outdated) => {
                return Err(OpenError::Wiped { group: group.0, acknowledged });
            }
            (Some(acknowledged), Some(last))
                if acknowledged > last && !is_outdated && !is_broken("log-lost-ignored") =>
            {
                return Err(OpenError::LogLost { group: group.0, acknowledged, last });
            }
            _ => {}
        }
        found &= !known.has_begun;
    }
    if log.last_index().max(applied).is_none() && !was_emptied && known.iter().any(|known| known.is_in_doubt) {
        return Err(OpenError::InDoubt { group: group.0 });
    }
    Ok(found)
}

/// Whether a node that starts with an empty disk may have had another disk before, and was removed since.
///
/// It does not know what it acknowledged and voted for then. A member that was down since before the removal still
/// takes it for a voter. With its vote, that member could lead without the last committed entries. So a newcomer grants
/// no vote until it holds all entries that were committed when it came, and follows no leader of an earlier term.
///
/// A founder that starts for the first time is different: its vote may be the one that is missing. The others know it
/// as a voter, and refuse a voter whose entries are lost ([`must_found`]).
fn is_newcomer(config: &StoreConfig, standings: &[Standing]) -> bool {
    let is_late_founder = config.founders.contains_key(&config.node);
    !is_late_founder || standings.iter().any(|standing| matches!(standing, Standing::NoMember | Standing::Learner))
}

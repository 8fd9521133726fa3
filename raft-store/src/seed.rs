//! Begins the groups of a restored cluster with a state, instead of empty.
//!
//! A seed becomes the first snapshot of each founder. All founders derive the same snapshot from the same seed, as they
//! write the same first entry of a new cluster. The log begins behind it, so later members receive it as a snapshot.
//!
//! The seed's term is above every term of an earlier cluster. So no replica without the seed can lead one that has it.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::codec;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_state::group_state::GroupState;
use clicktally_state::snapshot::{self, SnapshotError};
use openraft::impls::leader_id_adv::LeaderId;
use openraft::{BasicNode, Membership};

use crate::admission::ask_founders;
use crate::group_log::GroupLog;
use crate::open_error::OpenError;
use crate::peers::messages::KnownOf;
use crate::peers::transport::{PeerCall, PeerTransport};
use crate::snapshots::group_snapshots::GroupSnapshots;
use crate::storage::Storage;
use crate::store_config::StoreConfig;
use crate::type_config::{LogId, SnapshotMeta, StoredMembership};

/// The seed of a group whose log begins behind `index`. No revision in the state may be above it.
pub fn encode(index: u64, state: &GroupState) -> Result<Vec<u8>, SnapshotError> {
    let mut seed = Vec::new();
    snapshot::encode(&codec::encode(&index).map_err(SnapshotError::Contents)?, state, &mut seed)?;
    Ok(seed)
}

/// Gives each empty replica of a founder its seed. Call it before the store is opened. A repeat changes nothing, and
/// loads no seed.
///
/// # Errors
/// The folder or a running founder belongs to a cluster from before `term`; a seed is missing or damaged.
pub async fn plant<Loading: Future<Output = Result<Vec<u8>, String>>>(
    config: &StoreConfig,
    storage: &dyn Storage,
    transport: &Arc<dyn PeerTransport>,
    term: u64,
    load: impl Fn(GroupId) -> Loading,
) -> Result<(), OpenError> {
    if !config.founders.contains_key(&config.node) {
        return Ok(());
    }
    let logs = storage.open_log()?;
    let planting = async {
        for group in (0..config.groups).map(GroupId) {
            let refused = |reason: String| OpenError::Raft { group: group.0, reason };
            let mut log = GroupLog::open(Arc::clone(&logs), storage.open_promises(group)?, group)?;
            if log.vote().is_some_and(|vote| vote.leader_id.term < term) {
                let place = storage.place();
                return Err(refused(format!("{place} is older than [cluster] restore: move the data folder away")));
            }
            if !log.is_pristine() {
                continue;
            }
            let known: Vec<KnownOf> = ask_founders(config, group, transport, PeerCall::KnownOf).await;
            if known.iter().any(|known| known.has_begun && known.vote.leader_id.term < term) {
                let remedy = "stop all nodes, move their data folders away, and set the key on each";
                return Err(refused(format!("another founder runs without this [cluster] restore: {remedy}")));
            }
            // This node has lost a disk since the restore. Its admission deals with that.
            if known.iter().any(|known| known.acknowledged.is_some() || known.is_in_doubt) {
                continue;
            }
            let seed = load(group).await.map_err(refused)?;
            let last = save(config, storage, group, term, &seed)?;
            log.restart_behind(last).await?;
            tracing::warn!(group = group.0, index = last.index, "this replica begins with the restored state");
        }
        Ok::<(), OpenError>(())
    };
    let planted = planting.await;
    logs.close();
    planted
}

/// Stores the seed as a snapshot. Returns the id of the entry that it stands for.
fn save(
    config: &StoreConfig,
    storage: &dyn Storage,
    group: GroupId,
    term: u64,
    mut seed: &[u8],
) -> Result<LogId, OpenError> {
    let unusable = |source| OpenError::Snapshot { group: group.0, source };
    let (index, state) = snapshot::decode(group, &mut seed, config.command_level).map_err(unusable)?;
    let index: u64 = codec::decode(&index).map_err(|error| unusable(SnapshotError::Contents(error)))?;
    // No node has the id 0, so no founder takes itself for the leader of this term.
    let last = LogId::new(LeaderId { term, node_id: 0 }, index);
    let founders: BTreeMap<NodeId, BasicNode> =
        config.founders.iter().map(|(node, address)| (*node, BasicNode::new(address))).collect();
    let members = Membership::<NodeId, BasicNode>::new(vec![config.founders.keys().copied().collect()], founders)
        .map_err(|error| OpenError::Raft { group: group.0, reason: error.to_string() })?;
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership: StoredMembership::new(Some(last), members) };
    let snapshots = GroupSnapshots::new(group, storage.open_snapshots(group)?, config.command_level);
    snapshots.save(&meta, &state.freeze()).map_err(unusable)?;
    Ok(last)
}

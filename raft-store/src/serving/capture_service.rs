//! Answers the capture nodes that hold no replica. Only the leader of group 0 does.
//!
//! *Reads* this node's replicas. *Writes* leases of worker ids. *Promises*: see [`crate::peers::capture_claims`].
//! *On restart* it counts every silence anew.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::codec;
use clicktally_proto::command::{Command, Outcome};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::region::REGION_WORKERS;
use clicktally_state::catalogue_changes::{ChangeCursor, PAGE_ADS};
use clicktally_state::group_state::GroupState;

use crate::blocking;
use crate::group::group_core::GroupCore;
use crate::peers::capture_claims::{CAPTURE_IDS, FREE};
use crate::peers::capture_messages::{Renewal, Renewed};
use crate::peers::messages::{LeaderAnswer, LeaderReply, LeaderRequest};

/// The ids of capture nodes at one moment, as a confirmed leader has them.
struct Leases {
    term: u64,
    incarnations: BTreeMap<NodeId, u64>,
    workers: BTreeMap<NodeId, u16>,
}

impl Leases {
    async fn confirmed(first: &GroupCore) -> Result<Leases, String> {
        let (_, term) = first.leader_and_term();
        let require_leader = || match first.leader_and_term() == (Some(first.node), term) {
            true => Ok(()),
            false => Err(format!("node {} does not lead group 0", first.node)),
        };
        require_leader()?;
        first.confirm_fresh().await.map_err(|error| error.to_string())?;
        let read = first.replica.read_unblocked(move |state| Leases::of(state, term));
        let leases = read.await.map_err(|error| error.to_string())?;
        require_leader().map(|()| leases)
    }

    fn of(state: &GroupState, term: u64) -> Leases {
        // An operator may have given a member such an id.
        let usable = CAPTURE_IDS.filter(|id| !state.nodes().contains_key(id));
        let mut leases = Leases { term, incarnations: usable.map(|id| (id, FREE)).collect(), workers: BTreeMap::new() };
        for (&worker, &(node, incarnation)) in state.worker_leases() {
            if let Some(holder) = leases.incarnations.get_mut(&node) {
                *holder = incarnation;
                leases.workers.insert(node, worker);
            }
        }
        leases
    }
}

/// Answers a capture node's renewal. `cores` holds all groups, in order. An error is a message for the operator.
pub(super) async fn renew(cores: Vec<Arc<GroupCore>>, renewal: Renewal) -> Result<Renewed, String> {
    let Some(first) = cores.first().filter(|_| cores.len() == renewal.cursors.len()) else {
        return Err(format!("this cluster has {} groups: correct [cluster] groups", cores.len()));
    };
    let (node, worker) = worker_for(first, &renewal).await?;
    let members = first.metrics().membership_config.nodes().map(|(node, at)| (*node, at.addr.clone())).collect();
    let renewed = Renewed { node, worker, members, rules: Vec::new(), changes: Vec::new(), is_behind: false };
    blocking::run(move || with_changes(renewed, &cores, &renewal.cursors)).await.map_err(|error| error.to_string())?
}

pub(super) async fn release(first: &GroupCore, incarnation: u64) -> Result<(), String> {
    let leases = Leases::confirmed(first).await?;
    let own = leases.incarnations.iter().find(|(_, holder)| **holder == incarnation).map(|(id, _)| *id);
    if let Some(id) = own.filter(|_| incarnation != FREE) {
        lease(first, id, FREE).await?;
        first.capture_claims.lock().release(id);
    }
    Ok(())
}

async fn worker_for(first: &GroupCore, renewal: &Renewal) -> Result<(NodeId, u16), String> {
    let Leases { term, incarnations, workers } = Leases::confirmed(first).await?;
    let (own, now) = (renewal.incarnation, first.clock.monotonic());
    let claimed = first.capture_claims.lock().claim([own, renewal.previous], &incarnations, term, now);
    let id = claimed.ok_or_else(|| {
        format!("all {} ids of capture nodes are in use: stop a node, or wait for an hour", incarnations.len())
    })?;
    let mut held = workers.get(&id).copied().filter(|_| incarnations.get(&id) == Some(&own));
    for _ in 0..REGION_WORKERS {
        let worker = match held.take() {
            Some(worker) => worker,
            None => lease(first, id, own).await?,
        };
        // Of two leases that map to one id of a region, the later one gives way.
        if !renewal.is_regional || renewal.worker == Some(worker) {
            return Ok((id, worker));
        }
        let is_shared = first.replica.read_unblocked(move |state| state.shares_region_worker(worker));
        if !is_shared.await.map_err(|error| error.to_string())? {
            return Ok((id, worker));
        }
        lease(first, id, FREE).await?;
    }
    Err(format!("all {REGION_WORKERS} worker ids of the region are leased: remove nodes that are gone"))
}

/// It is never forwarded, because another leader has other claims.
async fn lease(first: &GroupCore, node: NodeId, incarnation: u64) -> Result<u16, String> {
    let lease = Command::LeaseWorker { node, incarnation };
    let command = codec::encode(&lease).map_err(|error| error.to_string())?.into();
    let request = LeaderRequest::propose(command, lease.level());
    match first.lead_for_peer(&request).await {
        LeaderReply::Done(LeaderAnswer::Outcome(Outcome::WorkerLeased { worker })) => Ok(worker),
        other => Err(format!("no worker id was leased: {other:?}")),
    }
}

fn with_changes(mut renewed: Renewed, cores: &[Arc<GroupCore>], cursors: &[ChangeCursor]) -> Result<Renewed, String> {
    let mut entries = 0;
    for (group, (core, &cursor)) in cores.iter().zip(cursors).enumerate() {
        let (settings, has_changes) = core.replica.read(|state| (state.settings(), state.has_changes_after(cursor)));
        renewed.rules.push(settings.ok_or_else(|| format!("group {group} has no settings yet"))?.event_time);
        if has_changes && entries >= PAGE_ADS {
            renewed.is_behind = true;
        } else if has_changes {
            let page = core.replica.read(GroupState::clone).changes_after(cursor);
            entries += page.ads.len() + page.owners.len();
            renewed.is_behind |= page.next.is_in_pass();
            renewed.changes.push((group, page));
        }
    }
    Ok(renewed)
}

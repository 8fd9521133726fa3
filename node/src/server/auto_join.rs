//! `[cluster] auto_join`: a node manages its own membership, as a pod must.
//!
//! *Reads* the id in the data folder, and what the founders' addresses answer. *Writes* changes of members.
//! *Promises*: no id is used with a second disk. A member is removed only by the node that answers at its address.
//! *On restart* the node continues with the id in its folder, unless the cluster has removed that id.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use clicktally_proto::command::{Command, Outcome};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::next_move::NextMove;
use clicktally_raft_store::disk_storage::DiskStorage;
use clicktally_raft_store::group::Group;
use clicktally_raft_store::peers::introduction::introduce;
use clicktally_raft_store::peers::transport::PeerTransport;
use clicktally_raft_store::remote_group::RemoteGroup;
use clicktally_raft_store::store::owner_of;
use clicktally_stream::cluster::auto_join::{Start, Step, next_step};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use crate::config::Config;

const RETRY_PAUSE: Duration = Duration::from_millis(500);
const LEAVE_DEADLINE: Duration = Duration::from_secs(15);
/// Drawn ids have ten digits, which an operator can still type.
const DRAWN_ID_MIN: NodeId = 1_000_000_000;

pub(super) struct AutoJoin {
    node: NodeId,
    /// The id was drawn at this start, so the folder is empty.
    is_new: bool,
    is_transient: bool,
    address: String,
    /// The addresses of the other founders, and this node's own.
    contacts: Vec<String>,
    groups: u16,
    folder: PathBuf,
    transport: Arc<dyn PeerTransport>,
}

impl AutoJoin {
    /// Chooses the id, before the store opens. Writes it into `config`, together with the founders' present ids.
    /// `None`: the node only captures, and does not become a member.
    pub(super) async fn prepare(
        config: &mut Config,
        transport: Arc<dyn PeerTransport>,
    ) -> anyhow::Result<Option<AutoJoin>> {
        let (address, founders, folder) =
            (config.node.peer_advertise.clone(), config.founders()?, config.raft_folder());
        let mut contacts: Vec<String> = founders.values().filter(|other| **other != address).cloned().collect();
        let answers = join_all(contacts.iter().map(|other| introduce(transport.as_ref(), other, GroupId(0)))).await;
        let answered = contacts.iter().zip(answers).filter_map(|(other, answer)| Some((other.clone(), answer.ok()?)));
        let heard: BTreeMap<_, _> = answered.collect();
        let stored = owner_of(&DiskStorage::new(&folder))?.map(|(_, node)| node);
        let start = Start { address: &address, founders: &founders, stored, heard: &heard };
        if !config.cluster.holds_replicas && !start.is_member() {
            set_aside(&folder)?;
            return Ok(None);
        }
        let kept = start.id_to_keep();
        let node = kept.unwrap_or_else(draw_id);
        config.node.id = node;
        config.cluster.peers = start.present_founders(node).into_iter().map(|(id, at)| (id.to_string(), at)).collect();
        contacts.push(address.clone());
        // A member that is to hold no replicas leaves at its stop, and so converts.
        let is_transient = config.cluster.transient || !config.cluster.holds_replicas;
        let (is_new, groups) = (kept.is_none(), config.cluster.groups);
        let auto_join = AutoJoin { node, is_new, is_transient, address, contacts, groups, folder, transport };
        if is_new {
            auto_join.set_folder_aside()?;
            tracing::info!(node, previous = stored, "this node joins under a new id");
        }
        Ok(Some(auto_join))
    }

    /// Makes room for a new id. The previous Raft state stays beside it until the next time.
    pub(super) fn set_folder_aside(&self) -> anyhow::Result<()> {
        set_aside(&self.folder)
    }

    /// Makes this node the only member at its address, in every group. Waits for leaders as long as it takes.
    ///
    /// # Errors
    /// The node cannot be a member under this id and address.
    pub(super) async fn enter(&self) -> anyhow::Result<()> {
        for group in (0..self.groups).map(GroupId) {
            let mut reported = String::new();
            loop {
                match self.take_step(group).await? {
                    Ok(true) => break,
                    Ok(false) => {}
                    Err(reason) if reason == reported => sleep(RETRY_PAUSE).await,
                    Err(reason) => {
                        tracing::info!(group = group.0, reason, "waiting to join the cluster");
                        reported = reason;
                        sleep(RETRY_PAUSE).await;
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns whether nothing was left to do. The inner error may pass.
    async fn take_step(&self, group: GroupId) -> anyhow::Result<Result<bool, String>> {
        let AutoJoin { node, address, .. } = self;
        let remote = match RemoteGroup::find(self.transport.as_ref(), &self.contacts, group).await {
            Ok(remote) => remote,
            Err(reason) => return Ok(Err(reason)),
        };
        // Group 0 decides whether the node is a member. A crash may have left the other groups behind.
        let previous = match next_step(*node, address, self.is_new || group.0 > 0, &remote.view().members) {
            Step::Done => return Ok(Ok(true)),
            Step::RefuseRemoved => bail!("node {node} is not a member: start it again, and it joins under a new id"),
            Step::RefuseMoved(known) => {
                bail!("this data folder belongs to node {node} at {known}: correct [node] peer_advertise or data_dir")
            }
            Step::Remove(previous) => Some(previous),
            Step::Add => None,
        };
        match introduce(self.transport.as_ref(), address, group).await {
            Ok(own) if own.node == *node => {}
            Ok(other) => {
                bail!("node {} answers at {address}: give each node its own [node] peer_advertise", other.node)
            }
            Err(error) => return Ok(Err(format!("this node does not reach itself: {error}"))),
        }
        let changed = match previous {
            Some(previous) => {
                tracing::warn!(group = group.0, previous, "removing the member that had this node's address");
                remote.remove(previous).await
            }
            None => remote.add(*node, address).await,
        };
        Ok(changed.map(|()| false))
    }

    /// Drains a transient node, once it is registered. A draining node votes only in place of a dead voter.
    pub(super) async fn drain_if_transient(&self, groups: &[Group]) -> anyhow::Result<()> {
        for group in groups.iter().filter(|_| self.is_transient) {
            loop {
                match group.propose(&Command::SetDraining { node: self.node, is_draining: true }).await {
                    Ok(Outcome::Rejected(reason)) => bail!("the cluster refused to drain this node: {reason}"),
                    Ok(_) => break,
                    Err(error) if error.next_move() == NextMove::Retry => sleep(RETRY_PAUSE).await,
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(())
    }

    /// Removes a transient node after its stop. With clicks in its spool it stays a member, so that it is missed.
    pub(super) async fn leave_if_transient(&self, is_spool_empty: bool) {
        if !self.is_transient {
            return;
        }
        let left = match is_spool_empty {
            true => timeout(LEAVE_DEADLINE, self.leave()).await.unwrap_or(Err("no leader has answered in time")),
            false => Err("its spool holds clicks"),
        };
        match left {
            Ok(()) => tracing::info!(node = self.node, "this node has left the cluster"),
            Err(reason) => tracing::warn!(node = self.node, reason, "this node stays a member: start it again"),
        }
    }

    async fn leave(&self) -> Result<(), &'static str> {
        for group in (0..self.groups).map(GroupId) {
            loop {
                let removed = match RemoteGroup::find(self.transport.as_ref(), &self.contacts, group).await {
                    Ok(remote) if !remote.view().members.contains_key(&self.node) => break,
                    // The group may need this vote for its majority.
                    Ok(remote) if remote.view().voters.contains(&self.node) => return Err("it has a vote"),
                    Ok(remote) => remote.remove(self.node).await,
                    Err(reason) => Err(reason),
                };
                match removed {
                    Ok(()) => break,
                    Err(reason) => tracing::debug!(group = group.0, reason, "this node has not left yet"),
                }
                sleep(RETRY_PAUSE).await;
            }
        }
        if let Err(error) = std::fs::remove_dir_all(&self.folder) {
            tracing::warn!(%error, folder = %self.folder.display(), "cannot delete the replicas of this removed node");
        }
        Ok(())
    }
}

fn set_aside(folder: &Path) -> anyhow::Result<()> {
    if !folder.exists() {
        return Ok(());
    }
    let aside = folder.with_extension("replaced");
    let failed = || format!("cannot move {} to {}", folder.display(), aside.display());
    if aside.exists() {
        std::fs::remove_dir_all(&aside).with_context(failed)?;
    }
    std::fs::rename(folder, &aside).with_context(failed)
}

#[allow(clippy::disallowed_methods)] // Nodes that join at the same moment must not draw the same id.
fn draw_id() -> NodeId {
    DRAWN_ID_MIN + rand::random::<u64>() % (9 * DRAWN_ID_MIN)
}

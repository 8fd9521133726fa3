//! The operator, who changes the membership by the book. The operator replaces a node that refuses to start, takes a
//! healthy one out under load and adds it back, and drains a node and takes that back. A client's part is done from any
//! host that has joined. The driver does what concerns hosts and disks.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use clicktally_proto::command::{Command, Outcome, Rejection};
use clicktally_proto::identity::ids::NodeId;
use clicktally_raft_store::group::Group;

use super::network::address;
use super::world::World;

const PAUSE: Duration = Duration::from_millis(400);
/// After this, another host may try.
const PATIENCE: Duration = Duration::from_secs(6);

/// The next task for a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Chore {
    /// The roster must lose the node, which stays a member: the first half of [`Chore::Leave`].
    Deregister,
    /// The node is a member, at work or refusing to start. It must leave every group.
    Leave,
    /// The node has left. The driver must start it anew.
    StartAnew,
    /// The node has started, and must be added to every group.
    Return,
    /// The node must give away its shards.
    Drain,
    /// The node is drained until the driver ends that.
    Rest,
    /// The node must take shards again.
    Undrain,
}

impl Chore {
    /// The node is not a member at the moment.
    pub(super) fn is_away(self) -> bool {
        matches!(self, Chore::Leave | Chore::StartAnew | Chore::Return)
    }

    fn next(self) -> Option<Chore> {
        match self {
            Chore::Leave => Some(Chore::StartAnew),
            Chore::StartAnew => Some(Chore::Return),
            Chore::Drain => Some(Chore::Rest),
            Chore::Rest => Some(Chore::Undrain),
            Chore::Deregister | Chore::Return | Chore::Undrain => None,
        }
    }
}

/// At most one for each node.
#[derive(Debug, Default)]
pub struct Chores(BTreeMap<NodeId, Chore>);

impl Chores {
    pub fn set(&mut self, node: NodeId, chore: Chore) {
        self.0.insert(node, chore);
    }

    /// Marks a chore as done, unless another one has replaced it. Returns whether it was current.
    pub fn done(&mut self, node: NodeId, chore: Chore) -> bool {
        let is_current = self.0.get(&node) == Some(&chore);
        match chore.next() {
            _ if !is_current => {}
            Some(next) => drop(self.0.insert(node, next)),
            None => drop(self.0.remove(&node)),
        }
        is_current
    }

    pub fn all(&self) -> Vec<(NodeId, Chore)> {
        self.0.iter().map(|(node, chore)| (*node, *chore)).collect()
    }

    pub fn of(&self, node: NodeId) -> Option<Chore> {
        self.0.get(&node).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl World {
    pub(super) fn set_chore(&self, node: NodeId, chore: Chore) {
        self.line(format_args!("the operator: {chore:?} node {node}"));
        self.chores.lock().set(node, chore);
    }

    pub(super) fn chore_done(&self, node: NodeId, chore: Chore) {
        if self.chores.lock().done(node, chore) {
            self.line(format_args!("the operator: {chore:?} node {node} done"));
        }
    }
}

/// Once the operator has decided so. Every host asks, so requests are repeated.
async fn adopt_new_log(world: &World, groups: &[Group]) {
    let (new, adoption) = {
        let log = world.log.lock();
        if !log.was_made_again() || log.awaits_adoption() {
            return;
        }
        (log.id(), log.adoption(world.now_ms()))
    };
    for group in groups {
        if group.read(|state| state.log_id()) != Some(new) {
            // The next round asks again if this fails.
            let _ = group.propose(&adoption).await;
        }
    }
}

/// Runs as long as the host's node lives.
pub(super) async fn run(world: Arc<World>, host: NodeId, groups: Arc<[Group]>) {
    loop {
        tokio::time::sleep(PAUSE).await;
        adopt_new_log(&world, &groups).await;
        let chores = world.chores.lock().all();
        for &(node, chore) in &chores {
            let is_hand = |other: &&NodeId| {
                let is_away = chores.iter().any(|(away, chore)| away == *other && chore.is_away());
                **other != node && !is_away && world.host(**other, |host| host.has_joined)
            };
            // One host begins the chore at a time.
            if world.nodes.iter().find(is_hand) != Some(&host) {
                continue;
            }
            let work = while_due(&world, node, chore, carry_out(&groups, node, chore, world.shape.voters()));
            let carried_out = tokio::time::timeout(PATIENCE, work).await;
            if carried_out.unwrap_or(false) {
                world.chore_done(node, chore);
            } else if chore == Chore::Return {
                take_back_late_drains(&world, &groups);
            }
        }
    }
}

/// Gives the work up once another host has done the chore. A removal that still waits would remove the node again
/// after its return.
async fn while_due(world: &World, node: NodeId, chore: Chore, work: impl Future<Output = bool>) -> bool {
    let mut work = pin!(work);
    poll_fn(|context| {
        let is_due = world.chores.lock().of(node) == Some(chore);
        if is_due { work.as_mut().poll(context) } else { Poll::Ready(false) }
    })
    .await
}

/// A drain whose outcome was unknown may take effect after it was taken back. Its node then gets no vote, and the
/// operator who waits for that vote sees why in the status.
fn take_back_late_drains(world: &World, groups: &[Group]) {
    for node in groups.iter().flat_map(|group| group.read(|state| state.draining().clone())) {
        let is_unintended = world.chores.lock().of(node).is_none();
        if is_unintended {
            world.set_chore(node, Chore::Undrain);
        }
    }
}

/// Returns true if it is done in every group.
async fn carry_out(groups: &[Group], node: NodeId, chore: Chore, voters: usize) -> bool {
    for group in groups {
        let done = match chore {
            Chore::Deregister => group.propose(&Command::RemoveNode(node)).await.is_ok(),
            Chore::Leave => remove(group, node).await,
            Chore::Return => add(group, node).await,
            Chore::Drain | Chore::Undrain => {
                let is_draining = chore == Chore::Drain;
                let drained = group.propose(&Command::SetDraining { node, is_draining }).await;
                // The command is refused in the middle of an upgrade.
                drained.is_ok_and(|outcome| !matches!(outcome, Outcome::Rejected(Rejection::NeedsUpgrade { .. })))
            }
            Chore::StartAnew | Chore::Rest => false,
        };
        if !done {
            return false;
        }
    }
    // Until no vote is missing, a group may not survive the loss of another disk. A node gets no vote before it is a
    // member of every group. During a change, the voters that go are listed together with those that come.
    let has_all_votes = |group: &Group| !group.reign().is_changing && group.status().voters.len() >= voters;
    chore != Chore::Return || groups.iter().all(has_all_votes)
}

async fn add(group: &Group, node: NodeId) -> bool {
    if group.read_barrier().await.is_err() {
        return false;
    }
    group.status().is_member(node) || group.add_member(node, &address(node)).await.is_ok()
}

/// Its shards first, while all groups agree who it was.
async fn remove(group: &Group, node: NodeId) -> bool {
    if group.propose(&Command::RemoveNode(node)).await.is_err() {
        return false;
    }
    !group.status().is_member(node) || group.remove_member(node).await.is_ok()
}

//! Makes this node known: settings, registration, a Snowflake worker id.

use std::time::Duration;

use clicktally_proto::clock::Clock;
use clicktally_proto::command::{COMMAND_LEVEL_MIN, Command, GroupSettings, NodeRecord, Outcome};
use clicktally_proto::next_move::NextMove;
use clicktally_proto::region::{REGION_WORKERS, worker_in_region};
use clicktally_raft_store::group::{Group, ProposeError};
use clicktally_runtime::retry;
use clicktally_state::group_state::GroupState;
use thiserror::Error;
use tokio::sync::watch;

/// The pause between two attempts while there is no leader.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The command level of release 0.4.0. An upgrade from an earlier release cannot be rolled back, so the node announces
/// its new level at once.
const ROLLBACK_LEVEL_MIN: u16 = COMMAND_LEVEL_MIN;

/// The command level of this build, and when the node announces it.
#[derive(Debug, Clone, Copy)]
pub struct BuildLevel {
    pub level: u16,
    /// Announce the level at start, instead of when an operator finalises the upgrade.
    pub auto_finalize: bool,
}

impl BuildLevel {
    /// Returns the level to announce. Until the upgrade is finalised, it is capped at the highest level that any node
    /// has announced. The group then commits no command and writes no snapshot that the previous release cannot read.
    fn to_announce(self, state: &GroupState) -> u16 {
        let announced = state.nodes().keys().map(|node| state.command_level(*node)).max();
        let held = announced.filter(|level| *level >= ROLLBACK_LEVEL_MIN && !self.auto_finalize);
        held.map_or(self.level, |held| held.min(self.level))
    }
}

#[derive(Debug, Error)]
pub enum JoinError {
    #[error("the cluster refused this node: {0}")]
    Refused(String),
    #[error(transparent)]
    Halted(ProposeError),
    #[error("a node without replicas cannot join as a member")]
    NoReplicas,
    #[error("shutting down")]
    Stopped,
}

/// Returns a number that changes each time this node restarts: wall time mixed with the process id.
pub fn new_incarnation(clock: &dyn Clock) -> u64 {
    (clock.now_ms() << 20) | u64::from(std::process::id() & 0xf_ffff)
}

/// Proposes `command` until it has an outcome, however long the group has no leader. Retries are safe because the
/// commands are fenced.
async fn propose_until_decided(
    group: &Group,
    command: &Command,
    stop: &mut watch::Receiver<bool>,
) -> Result<Outcome, JoinError> {
    loop {
        match group.propose(command).await {
            Ok(Outcome::Rejected(reason)) => return Err(JoinError::Refused(reason.to_string())),
            Ok(outcome) => return Ok(outcome),
            Err(error) if error.next_move() == NextMove::Retry => {
                tracing::debug!(group = group.id().0, %error, "not joined yet");
                retry::pause(RETRY_PAUSE, stop).await.ok_or(JoinError::Stopped)?;
            }
            Err(error) => return Err(JoinError::Halted(error)),
        }
    }
}

/// The group's rejection does not say which setting differs, so this node reads the stored ones.
async fn configure(group: &Group, own: GroupSettings, stop: &mut watch::Receiver<bool>) -> Result<(), JoinError> {
    match propose_until_decided(group, &Command::Configure(own), stop).await {
        Err(JoinError::Refused(reason)) => {
            // This replica may not have applied them yet.
            let _ = group.read_barrier().await;
            let named = group.read(GroupState::settings).and_then(|stored| differences(stored, own));
            Err(JoinError::Refused(named.unwrap_or(reason)))
        }
        outcome => outcome.map(drop),
    }
}

fn differences(stored: GroupSettings, own: GroupSettings) -> Option<String> {
    let keys = |GroupSettings { groups, event_time, .. }: GroupSettings| {
        [
            ("[cluster] groups", u64::from(groups)),
            ("[event_time] out_of_orderness_ms", event_time.out_of_orderness_ms),
            ("[event_time] allowed_lateness_ms", event_time.allowed_lateness_ms),
            ("[event_time] retain_final_ms", event_time.retain_final_ms),
            ("[event_time] max_ahead_ms", event_time.max_ahead_ms),
        ]
    };
    let differing = keys(stored).into_iter().zip(keys(own)).filter(|(stored, own)| stored != own);
    let named = Vec::from_iter(differing.map(|((key, stored), (_, own))| format!("{key} = {stored} (not {own})")));
    (!named.is_empty()).then(|| format!("set {}, which the first start has fixed", named.join(" and ")))
}

/// Waits until the disk of this replica holds entries of the group. A registered member whose disk is empty has lost
/// them, and is refused when it starts.
async fn has_entries(group: &Group, stop: &mut watch::Receiver<bool>) -> Result<(), JoinError> {
    let mut applied = group.applied();
    tokio::select! {
        held = applied.wait_for(|index| *index > 0) => held.map(drop).map_err(|_| JoinError::Stopped)?,
        _ = stop.wait_for(|stop| *stop) => return Err(JoinError::Stopped),
    }
    while !group.has_durable_entries() {
        retry::pause(RETRY_PAUSE, stop).await.ok_or(JoinError::Stopped)?;
    }
    Ok(())
}

/// Waits until the group has this node as a member. A removed node that started again could otherwise register itself,
/// and its peers would take that as proof that its next, empty disk has held entries.
async fn is_member(group: &Group, stop: &mut watch::Receiver<bool>) -> Result<(), JoinError> {
    loop {
        if group.read_barrier().await.is_ok() {
            let status = group.status();
            if status.is_member(status.node) {
                return Ok(());
            }
        }
        retry::pause(RETRY_PAUSE, stop).await.ok_or(JoinError::Stopped)?;
    }
}

/// Makes this node known in every group, and leases its worker id from group 0.
#[clicktally_proto::boxed]
pub async fn join(
    groups: &[Group],
    settings: GroupSettings,
    record: NodeRecord,
    incarnation: u64,
    build: BuildLevel,
    mut stop: watch::Receiver<bool>,
) -> Result<u16, JoinError> {
    let mut worker = None;
    for group in groups {
        configure(group, settings, &mut stop).await?;
        has_entries(group, &mut stop).await?;
        is_member(group, &mut stop).await?;
        propose_until_decided(group, &Command::RegisterNode(record.clone()), &mut stop).await?;
        let level = group.read(|state| build.to_announce(state));
        if level < build.level && group.id().0 == 0 {
            tracing::warn!(level, "new commands are held back until `clicktally cluster upgrade finalize` is run");
        }
        let announce = Command::AnnounceLevel { node: record.node, level };
        propose_until_decided(group, &announce, &mut stop).await?;
        if group.id().0 == 0 {
            let lease = Command::LeaseWorker { node: record.node, incarnation };
            match propose_until_decided(group, &lease, &mut stop).await? {
                Outcome::WorkerLeased { worker: leased } => worker = Some(leased),
                other => return Err(JoinError::Refused(format!("unexpected outcome {other:?}"))),
            }
        }
    }
    worker.ok_or_else(|| JoinError::Refused("there is no group 0".into()))
}

/// Maps the worker id from [`join`] into the range of a region. `group` is group 0.
///
/// If the leases of two nodes map to one id, the later node sees the other's lease, and leases again.
#[clicktally_proto::boxed]
pub async fn join_region(
    group: &Group,
    number: u8,
    mut leased: u16,
    clock: &dyn Clock,
    mut stop: watch::Receiver<bool>,
) -> Result<u16, JoinError> {
    for attempt in 1..=u64::from(REGION_WORKERS) {
        // The read barrier in `is_member` brings every earlier lease to this replica.
        is_member(group, &mut stop).await?;
        if !group.read(|state| state.shares_region_worker(leased)) {
            return Ok(worker_in_region(number, leased));
        }
        let lease = Command::LeaseWorker { node: group.node(), incarnation: new_incarnation(clock) + attempt };
        if let Outcome::WorkerLeased { worker } = propose_until_decided(group, &lease, &mut stop).await? {
            leased = worker;
        }
    }
    Err(JoinError::Refused(format!(
        "all {REGION_WORKERS} worker ids of the region are leased: remove nodes that are gone"
    )))
}

#[cfg(test)]
mod tests {
    use clicktally_proto::codec;
    use clicktally_proto::command::COMMAND_LEVEL;
    use clicktally_proto::event_time::EventTimeRules;
    use clicktally_proto::identity::shard_key::GroupId;

    use super::*;

    /// What a build of level 11 announces to nodes that have announced these levels.
    fn announced(levels: &[u16], auto_finalize: bool) -> u16 {
        let mut state = GroupState::new(GroupId(0));
        for (node, &level) in (1..).zip(levels) {
            let record =
                NodeRecord { node, http_address: "a:1".into(), peer_address: "a:2".into(), can_aggregate: true };
            for command in [Command::RegisterNode(record), Command::AnnounceLevel { node, level }] {
                state.apply(node, &codec::encode(&command).unwrap(), COMMAND_LEVEL).unwrap();
            }
        }
        BuildLevel { level: 11, auto_finalize }.to_announce(&state)
    }

    #[test]
    fn a_refusal_names_the_key_that_differs_and_its_stored_value() {
        let with = |lateness_ms| {
            GroupSettings::new(1, EventTimeRules { allowed_lateness_ms: lateness_ms, ..EventTimeRules::default() })
        };
        let named = differences(with(5), with(9)).unwrap();
        assert_eq!(named, "set [event_time] allowed_lateness_ms = 5 (not 9), which the first start has fixed");
        assert_eq!(differences(with(5), GroupSettings { state_bytes_max: 1, ..with(5) }), None);
    }

    #[test]
    fn an_upgraded_node_keeps_the_level_of_its_cluster_until_some_node_is_finalised() {
        assert_eq!([announced(&[9, 9, 1], false), announced(&[10], false)], [9, 10]);
        assert_eq!([announced(&[9, 11, 9], false), announced(&[9, 9, 9], true)], [11, 11]);
        assert_eq!(announced(&[], false), 11, "a new cluster");
        assert_eq!(announced(&[8, 8], false), 11, "a release that cannot be rolled back to");
        assert_eq!(announced(&[12, 12], false), 11, "never more than it applies");
    }
}

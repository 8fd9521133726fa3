//! Which fault begins when, at which node, and when it is undone: a pure function of suite, seed and length.
//!
//! Faults overlap, within two rules:
//!
//! 1. At most one node is disturbed at a time, so that a majority always works. The exceptions stop all nodes.
//! 2. While a fault stops all counting, there is no other fault. Otherwise no recovery could be told from the other.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use clicktally_chaos_report::{FaultKind, FaultTarget};
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::suite::Suite;

/// Clicks flow undisturbed for so long before the first fault.
const FIRST_MS: u64 = 5_000;
/// Between two faults of one lane, for the recovery.
const REST_MS: u64 = 5_000;
/// From one beginning to the next.
const STEP_MS: RangeInclusive<u64> = 500..=3_000;

/// What happens when. All times are since the beginning of the schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlannedFault {
    pub kind: FaultKind,
    pub begin_ms: u64,
    pub end_ms: u64,
    /// For a fault of a node.
    pub target: NodeChoice,
    /// Decides what is left to chance, such as the step at which a node crashes.
    pub draw: u64,
}

/// The node is looked up when the fault begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeChoice {
    /// The leader of the first group.
    Leader,
    /// A node that does not lead it.
    Follower,
}

/// Faults of one lane follow one another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    Nodes,
    Network,
    Log,
    Database,
    Traffic,
}

pub fn lane(kind: FaultKind) -> Lane {
    match kind.target() {
        FaultTarget::OneNode | FaultTarget::FourthNode | FaultTarget::AllNodes => Lane::Nodes,
        FaultTarget::Links | FaultTarget::Regions => Lane::Network,
        FaultTarget::Kafka | FaultTarget::RawLog => Lane::Log,
        FaultTarget::Postgres => Lane::Database,
        FaultTarget::Traffic => Lane::Traffic,
    }
}

/// Any shard may stand still while such a fault lasts.
pub fn stops_all_counting(kind: FaultKind) -> bool {
    kind.target() == FaultTarget::AllNodes || lane(kind) == Lane::Log
}

/// The lock of a frozen holder cannot move while PostgreSQL has a fault too.
fn is_alone(kind: FaultKind) -> bool {
    stops_all_counting(kind) || kind == FaultKind::LockHolderFrozen
}

/// How long a fault lasts.
fn lasts_ms(kind: FaultKind) -> RangeInclusive<u64> {
    use FaultKind::*;
    match kind {
        // They end when the nodes run again.
        Restart | Upgrade | RestartAll | CrashWriters | PoisonRecords => 500..=1_000,
        // Only the suite `regions` injects them, by its own schedule.
        MirrorKilled | RegionCut | PrimaryDown => 500..=1_000,
        ShortPause => 100..=900,
        LongPause => 30_000..=60_000,
        // They begin with a wait for the next holder of a lock.
        LockHolderFrozen | PostgresSilent => 1_000..=3_000,
        ReplicationStalled => 12_000..=20_000,
        BrokerDown | ForeignProducer | MembershipChurn | FatalProducer => 1_000..=5_000,
        LeaderMoved | LogTruncated | TopicRecreated | TopicSettings => 1_000..=5_000,
        NodeReplaced | ClockDrift | ClocksAhead | PostgresSlow | UnknownCommit | PostgresOlderCopy => 4_000..=8_000,
        Kill | Pause | Partition | OneWayPartition | Overload => 4_000..=8_000,
        TornWrite | BitRot | SlowDisk | FailingDisk | FullDisk | ClockJump | Bandwidth => 4_000..=8_000,
        Delay | Loss | CrashPoint | PostgresDown | PostgresFrozen | BrokerFrozen | LateStorm | DuplicateStorm
        | HotKey => 6_000..=12_000,
    }
}

/// The faults in the order of their beginnings. All are undone before `length_ms`. But a run that has at least the
/// length of its suite goes on until it has had each fault.
pub fn plan(suite: &Suite, seed: u64, length_ms: u64) -> Vec<PlannedFault> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut planned: Vec<PlannedFault> = Vec::new();
    let mut free_from: BTreeMap<Lane, u64> = BTreeMap::new();
    let (mut begin_ms, mut alone_until) = (FIRST_MS, 0);
    loop {
        let mut round = suite.faults.to_vec();
        round.shuffle(&mut random);
        for kind in round {
            let lane_free = free_from.get(&lane(kind)).copied().unwrap_or(0);
            let all_free = free_from.values().copied().max().unwrap_or(0);
            let earliest = if is_alone(kind) { all_free } else { lane_free.max(alone_until) };
            begin_ms = earliest.max(begin_ms + random.random_range(STEP_MS));
            let end_ms = begin_ms + random.random_range(lasts_ms(kind));
            let is_owed = planned.len() < suite.faults.len() && length_ms >= suite.length_s * 1_000;
            if end_ms + REST_MS > length_ms && !is_owed {
                return planned;
            }
            let target = if random.random_bool(0.5) { NodeChoice::Leader } else { NodeChoice::Follower };
            planned.push(PlannedFault { kind, begin_ms, end_ms, target, draw: random.random() });
            free_from.insert(lane(kind), end_ms + REST_MS);
            if is_alone(kind) {
                alone_until = end_ms + REST_MS;
            }
        }
    }
}

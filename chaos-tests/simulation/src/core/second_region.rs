//! A secondary region: it mints click ids, writes heartbeats, and its mirror stops, repeats and skips records.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use clicktally_chaos::checks::{Invariant, Violation};
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::click_log::{OutRecord, RAW_CLICKS};
use clicktally_proto::command::Command;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::SnowflakeMinter;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner, ShardId};
use clicktally_proto::region::{Heartbeat, worker_in_region};

use super::world::World;
use crate::random::Stream;
use crate::sim_log::Fate;

const NAME: &str = "second";
/// Both clusters have leased this worker id. The other traffic has another one.
const LEASED: u16 = 9;
/// The records of a partition that a restarted mirror sends again.
const REPEATED_MAX: usize = 4;

#[derive(Debug, Clone)]
struct Record {
    value: Vec<u8>,
    ids: Vec<u64>,
    /// When the region accepted it, if it is a click that the primary does not have yet.
    owed_since_ms: Option<UnixMillis>,
}

#[derive(Debug, Default)]
struct Partition {
    waiting: VecDeque<Record>,
    mirrored: VecDeque<Record>,
}

#[derive(Debug, Default)]
pub(super) struct SecondRegion {
    partitions: BTreeMap<ShardId, Partition>,
    minted: BTreeSet<u64>,
    heartbeat_ms: UnixMillis,
    cut_until_ms: UnixMillis,
    /// When the clicks were accepted that the mirror has skipped.
    skipped_ms: Vec<UnixMillis>,
    has_skipped: bool,
}

impl SecondRegion {
    /// When each click was accepted that waits for the mirror.
    pub(super) fn waiting_ms(&self) -> impl Iterator<Item = UnixMillis> + '_ {
        self.partitions.values().flat_map(|partition| &partition.waiting).filter_map(|record| record.owed_since_ms)
    }
}

pub(super) fn step(world: &mut World, random: &mut Stream) {
    let state = &world.consensus.state;
    let unlisted: Vec<u64> =
        state.nodes().keys().copied().filter(|node| state.secondaries_of(*node).is_empty()).collect();
    if world.consensus.leader.is_some() {
        for node in unlisted {
            world.commit_unannounced(Command::ExpectRegions { node, secondaries: [NAME.to_owned()].into() });
        }
    }
    if world.consensus.state.regions_complete_to_ms().is_some() {
        accept(world, random);
        mirror(world, random);
        check(world);
    }
}

/// Each region accepts a click in the same millisecond. Then the secondary writes its heartbeats.
fn accept(world: &mut World, random: &mut Stream) {
    let now_ms = world.log_ms();
    for number in [0, 1] {
        let id = SnowflakeMinter::new(worker_in_region(number, LEASED)).mint(now_ms);
        if !world.region.minted.insert(id.0) {
            let detail = format!("two regions minted the id {}, so their clicks count as one", id.0);
            world.watch.found([Violation { invariant: Invariant::Conservation, detail }]);
        }
        let campaign_id = random.between(1, 4);
        let click = Click {
            click_id: id.0,
            campaign_id,
            ad_id: 90_000 + campaign_id,
            event_time_ms: now_ms,
            ..Click::default()
        };
        let record = Record { value: encode_record(&[click]), ids: vec![id.0], owed_since_ms: Some(now_ms) };
        let shard = Partitioner::new(1).shard(campaign_id, id);
        if number == 0 {
            write(world, shard, &record);
        } else {
            world.region.partitions.entry(shard).or_default().waiting.push_back(record);
        }
    }
    let previous_ms = std::mem::replace(&mut world.region.heartbeat_ms, now_ms);
    let (region, written_ms, complete_to_ms) = (NAME.to_owned(), now_ms, now_ms);
    let value = Heartbeat { region, written_ms, previous_ms, complete_to_ms, ..Heartbeat::default() }.to_record();
    for shard in ShardId::of_group(GroupId(0)) {
        let record = Record { value: value.clone(), ids: Vec::new(), owed_since_ms: None };
        world.region.partitions.entry(shard).or_default().waiting.push_back(record);
    }
}

fn mirror(world: &mut World, random: &mut Stream) {
    let now_ms = world.log_ms();
    if now_ms < world.region.cut_until_ms {
        return;
    }
    if random.permille(30) {
        world.report.fault("region cut off");
        world.region.cut_until_ms = now_ms + random.between(1_000, 45_000);
        return;
    }
    let (repeats, skips) = (random.permille(50), random.permille(8));
    if repeats || skips {
        world.report.fault(if skips { "mirror skipped" } else { "mirror repeated" });
    }
    for (shard, mut partition) in std::mem::take(&mut world.region.partitions) {
        if skips {
            world.region.has_skipped = true;
            world.region.skipped_ms.extend(partition.waiting.drain(..).filter_map(|record| record.owed_since_ms));
        } else if repeats {
            partition.waiting = partition.mirrored.drain(..).chain(partition.waiting.drain(..)).collect();
        }
        while partition.waiting.front().is_some_and(|record| write(world, shard, record)) {
            let mirrored = partition.waiting.pop_front().map(|record| Record { owed_since_ms: None, ..record });
            partition.mirrored.extend(mirrored);
            if partition.mirrored.len() > REPEATED_MAX {
                partition.mirrored.pop_front();
            }
        }
        world.region.partitions.insert(shard, partition);
    }
}

/// Returns whether the primary's log has taken it.
fn write(world: &mut World, shard: ShardId, record: &Record) -> bool {
    let now_ms = world.log_ms();
    let out = OutRecord {
        topic: RAW_CLICKS,
        partition: Some(shard.partition()),
        key: Vec::new(),
        value: record.value.clone(),
    };
    let is_written =
        world.log.truncated_from(shard).is_none() && world.log.publish(&[out], now_ms, Fate::Written).is_ok();
    world.watch.sent(&record.ids, is_written);
    is_written
}

/// The region is complete only up to its oldest missing click, unless a gap covers that. No gap is without a cause.
fn check(world: &mut World) {
    let Some(known) = world.consensus.state.regions().pop() else { return };
    let is_in_gap = |at_ms: UnixMillis| known.gaps.iter().any(|gap| (gap.from_ms..=gap.to_ms).contains(&at_ms));
    let unnoticed = world.region.skipped_ms.iter().copied().filter(|at_ms| !is_in_gap(*at_ms));
    let missing_ms = world.region.waiting_ms().chain(unnoticed).min();
    let is_damaged = |shard: ShardId| world.log.was_damaged(shard) || world.log.truncated_from(shard).is_some();
    let has_lost = world.region.has_skipped || world.log.was_made_again() || world.log.shards().any(is_damaged);
    if missing_ms.is_some_and(|at_ms| at_ms < known.complete_to_ms) || (!has_lost && !known.gaps.is_empty()) {
        let detail =
            format!("the oldest missing click of the region is of {missing_ms:?}, and the group has {known:?}");
        world.watch.found([Violation { invariant: Invariant::WatermarkHonest, detail }]);
    }
}

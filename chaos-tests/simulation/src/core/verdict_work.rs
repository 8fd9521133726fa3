//! Judges of clicks, and the leader that carries their verdicts to the budgets, by a replica that may lag.

use std::collections::BTreeMap;

use clicktally_proto::click::record::Click;
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::click_log::LogRecord;
use clicktally_proto::command::Command;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use clicktally_stream::verdicts::verdict_batch::{GroupVerdicts, VerdictBatch};

use super::happenings::a_replica;
use super::world::World;
use crate::random::Stream;

/// Fewer than the topic has, so that their orders mix in a short run.
const PARTITIONS: u16 = 2;
/// Judges look at the newest records of a shard. Some of them are not counted yet.
const NEWEST_RECORDS: u64 = 40;

/// Some clicks are judged, and often judged again.
pub(super) fn judge_clicks(world: &mut World, random: &mut Stream) {
    if has_other_offsets(world) {
        return;
    }
    for _ in 0..random.between(1, 6) {
        judge_one(world, random);
    }
    take_verdicts(world, random);
}

/// A click is found invalid. A second verdict takes that back, and names a copy with another minute.
pub(super) fn judge_copies(world: &mut World, random: &mut Stream) {
    let Some(shard) = a_shard(world, random).filter(|_| !has_other_offsets(world)) else { return };
    let held = world.log.held(shard);
    let newest = &held[held.len().saturating_sub(usize::try_from(NEWEST_RECORDS).unwrap_or(1))..];
    let mut firsts: BTreeMap<u64, Click> = BTreeMap::new();
    let pair =
        newest.iter().flat_map(|record| decode_record_owned(&record.value).unwrap_or_default()).find_map(|copy| {
            let first = firsts.entry(copy.click_id).or_insert_with(|| copy.clone());
            (Minute::of(first.event_time_ms) != Minute::of(copy.event_time_ms)).then(|| (first.clone(), copy))
        });
    let Some((first, copy)) = pair else { return };
    let now_ms = world.log_ms();
    write_verdict(world, &first, TrafficClass::SophisticatedInvalid, VerdictTier::Scoring, now_ms);
    write_verdict(world, &copy, TrafficClass::Valid, VerdictTier::Review, now_ms);
    take_verdicts(world, random);
}

/// Offsets of a topic that was cut or made again name other clicks than those that were counted.
fn has_other_offsets(world: &World) -> bool {
    world.log.was_made_again() || world.log.shards().any(|shard| world.log.truncated_from(shard).is_some())
}

fn a_shard(world: &World, random: &mut Stream) -> Option<ShardId> {
    random.pick(&world.log.shards().collect::<Vec<_>>()).copied()
}

/// A leader takes some verdicts, and now and then repeats itself, as it does when it gets no answer.
fn take_verdicts(world: &mut World, random: &mut Stream) {
    let (taken_max, is_repeated) = (random.between(1, 12), random.permille(300));
    let verdicts = &world.verdicts;
    let Some(state) = a_replica(world, random) else { return };
    let mut batches = Vec::new();
    for (&partition, written) in verdicts {
        let from = state.verdicts_read_to(None, partition);
        let unread = (0..).zip(written).skip(usize::try_from(from).unwrap_or(usize::MAX));
        let verdicts: Vec<(u64, Verdict)> = unread
            .take(usize::try_from(taken_max).unwrap_or(1))
            .map(|(offset, verdict)| (offset, verdict.clone()))
            .collect();
        let to = from + verdicts.len() as u64;
        batches.push(VerdictBatch { partition, from, to, verdicts });
    }
    let mut taken = GroupVerdicts::of(state, None, &batches);
    for search in taken.searches_mut() {
        for (offset, record) in (0..).zip(world.log.held(search.shard())) {
            let Some(next_ms) = search.next_ms() else { break };
            if record.is_handed_over() && record.arrival_ms >= next_ms {
                search.take(LogRecord { offset, arrival_ms: record.arrival_ms, value: &record.value });
            }
        }
    }
    let commands: Vec<Command> = batches.iter().map(|batch| taken.judged(batch, state)).collect();
    for command in commands {
        for _ in 0..if is_repeated { 2 } else { 1 } {
            world.commit_unannounced(command.clone());
        }
    }
}

fn judge_one(world: &mut World, random: &mut Stream) {
    let Some(shard) = a_shard(world, random) else { return };
    let held = world.log.held(shard);
    let behind = usize::try_from(1 + random.below(NEWEST_RECORDS)).unwrap_or(1);
    let (traffic, tier) = (random.pick(&TrafficClass::ALL).copied(), random.pick(&VerdictTier::ALL).copied());
    let decided_at_ms = world.log_ms() - random.below(3_000);
    let Some(record) = held.len().checked_sub(behind).and_then(|place| held.get(place)) else { return };
    let clicks = decode_record_owned(&record.value).unwrap_or_default();
    let Some(click) = random.pick(&clicks) else { return };
    write_verdict(
        world,
        click,
        traffic.unwrap_or(TrafficClass::Valid),
        tier.unwrap_or(VerdictTier::Review),
        decided_at_ms,
    );
}

fn write_verdict(
    world: &mut World,
    click: &Click,
    traffic: TrafficClass,
    tier: VerdictTier,
    decided_at_ms: UnixMillis,
) {
    let verdict = Verdict {
        click_id: click.click_id,
        event_time_ms: click.event_time_ms,
        traffic: traffic.into(),
        tier: tier.into(),
        decided_at_ms,
        reason: String::new(),
        judge: String::new(),
    };
    let partition = u16::try_from(click.click_id % u64::from(PARTITIONS)).unwrap_or(0);
    world.verdicts.entry(partition).or_default().push(verdict);
}

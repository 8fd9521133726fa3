//! Judges of clicks, and the leader that carries their verdicts to the budgets, by a replica that may lag.

use std::collections::BTreeMap;

use clicktally_chaos::checks::{Invariant, Violation};
use clicktally_proto::charge::ChargeNote;
use clicktally_proto::click::borrowed::BorrowedClick;
use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::click_log::LogRecord;
use clicktally_proto::command::{Command, NightlyCredit};
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_proto::judged_clicks::JudgedClick;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use clicktally_state::credits::CREDIT_MS_MAX;
use clicktally_stream::verdicts::click_search::charge_of;
use clicktally_stream::verdicts::verdict_batch::{GroupVerdicts, VerdictBatch};

use super::happenings::a_replica;
use super::world::World;
use crate::edition::Edition;
use crate::random::Stream;

/// Fewer than the topic has, so that their orders mix in a short run.
const PARTITIONS: u16 = 2;
/// Judges look at the newest records of a shard. Some of them are not counted yet.
const NEWEST_RECORDS: u64 = 40;
/// What editions before the nightly tier draw from.
const FIRST_TIERS: [VerdictTier; 2] = [VerdictTier::Scoring, VerdictTier::Review];

/// Some clicks are judged, and often judged again.
pub(super) fn judge_clicks(world: &mut World, random: &mut Stream) {
    if has_other_offsets(world) {
        return;
    }
    for _ in 0..random.between(1, 6) {
        judge_one(world, random);
    }
    take_verdicts(world, random, None);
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
    take_verdicts(world, random, None);
}

/// Scorers, nightly runs and people judge clicks, many of them again. The group has room for a few.
pub(super) fn judge_many(world: &mut World, random: &mut Stream) {
    if has_other_offsets(world) {
        return;
    }
    let classes = [TrafficClass::ALL.as_slice(), TrafficClass::OBSERVED.as_slice()].concat();
    for _ in 0..random.between(1, 8) {
        let earlier = random.pick(&written(world).collect::<Vec<_>>()).map(|verdict| (*verdict).clone());
        let Some(on) = earlier.filter(|_| random.permille(400)).or_else(|| a_named_click(world, random)) else {
            continue;
        };
        let traffic = random.pick(&classes).copied().unwrap_or(TrafficClass::Valid).into();
        let tier = random.pick(&VerdictTier::ALL).copied().unwrap_or(VerdictTier::Review).into();
        let decided_at_ms = world.log_ms() - random.below(3_000);
        write(world, Verdict { traffic, tier, decided_at_ms, ..on });
    }
    // A forgotten click is credited again if a verdict names its copy in a later minute. So a story has verdicts on
    // such copies or a full group, and not both.
    let judged_max = Some(random.between(4, 24)).filter(|_| !has_two_minutes(written(world)));
    take_verdicts(world, random, judged_max);
}

/// The copy of a nightly verdict arrives among new verdicts. In the editions of pinned seeds, a leader of level 9 first
/// raises or lowers a campaign's nightly credit, also beyond its bounds, and repeats the command.
pub(super) fn credit_nightly(world: &mut World, random: &mut Stream) {
    let state = &world.consensus.state;
    let Some(settings) = state.settings().filter(|_| world.consensus.leader.is_some()) else { return };
    let clicks = random.below(40).cast_signed() - 8;
    // The credit may cover any click that is counted by now. An amount that gives nothing back covers none.
    let newest = Minute::of(settings.event_time.newest_ms(world.log_ms()));
    let credit = NightlyCredit {
        clicks,
        micros: clicks * world.plan.cost_per_click_micros,
        before: Minute(if clicks > 0 { newest.0 + 1 } else { 0 }),
        version: world.now_ms().cast_signed(),
    };
    let credits = vec![(random.between(1, 4), credit)];
    let command = Command::SetBilled { expected_revision: state.billed_late_revision(), amounts: Vec::new(), credits };
    if world.report.edition < Edition::HAND_OVERS {
        world.commit_unannounced(command.clone());
        world.commit_unannounced(command);
    }
    if let Some(mut copy) = a_named_click(world, random) {
        copy.set_traffic(TrafficClass::SophisticatedInvalid);
        copy.set_tier(VerdictTier::Nightly);
        write(world, Verdict { is_copy: true, ..copy });
    }
    judge_clicks(world, random);
}

/// One of the newest clicks with its campaign, its position and a scorer's note. The first two may be wrong.
fn a_named_click(world: &World, random: &mut Stream) -> Option<Verdict> {
    let shard = a_shard(world, random)?;
    let held = world.log.held(shard);
    let offset = (held.len() as u64).checked_sub(1 + random.below(NEWEST_RECORDS))?;
    let record = held.get(usize::try_from(offset).ok()?)?;
    let clicks = decode_record_owned(&record.value).ok()?;
    let click = random.pick(&clicks)?;
    let right = Verdict { campaign_id: click.campaign_id, offset: Some(offset), ..verdict_on(click) };
    Some(Verdict {
        campaign_id: click.campaign_id.wrapping_add(u64::from(random.permille(150))),
        shard: Some(u32::from(shard.0)),
        offset: Some(offset + u64::from(random.permille(150))),
        charge: note_of(world, &right, click, shard, record.arrival_ms).filter(|_| record.is_handed_over()),
        ..right
    })
}

/// What a scorer notes in its verdict on the click.
fn note_of(
    world: &World,
    verdict: &Verdict,
    click: &Click,
    shard: ShardId,
    arrival_ms: UnixMillis,
) -> Option<ChargeNote> {
    let state = &world.consensus.state;
    let settings = state.settings()?;
    let is_own = Partitioner::new(settings.groups).shard(click.campaign_id, click.id()) == shard;
    if !is_own || is_invalid(click.evidence, click.user_agent.as_bytes()) {
        return None;
    }
    let click = BorrowedClick::of(click);
    let charge = charge_of(&click, [click.ad.resolve(), click.campaign.resolve()], arrival_ms, &settings.event_time)?;
    Some(verdict.note_of(charge, state.log_id(), &settings.event_time))
}

/// Offsets of a topic that was cut or made again name other clicks than those that were counted.
fn has_other_offsets(world: &World) -> bool {
    world.log.was_made_again() || world.log.shards().any(|shard| world.log.truncated_from(shard).is_some())
}

fn a_shard(world: &World, random: &mut Stream) -> Option<ShardId> {
    random.pick(&world.log.shards().collect::<Vec<_>>()).copied()
}

/// A leader takes some verdicts, and now and then repeats itself, as it does when it gets no answer.
fn take_verdicts(world: &mut World, random: &mut Stream, judged_max: Option<u64>) {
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
    taken.judged_max = judged_max.unwrap_or(taken.judged_max);
    for search in taken.searches_mut() {
        let held = world.log.held(search.shard());
        for (offset, record) in (0..).zip(held).filter(|(_, record)| record.is_handed_over()) {
            search.take_named(LogRecord { offset, arrival_ms: record.arrival_ms, value: &record.value });
        }
        for (offset, record) in (0..).zip(held) {
            let Some(next_ms) = search.next_ms() else { break };
            if record.is_handed_over() && record.arrival_ms >= next_ms {
                search.take(LogRecord { offset, arrival_ms: record.arrival_ms, value: &record.value });
            }
        }
    }
    let mut commands: Vec<Command> = batches.iter().map(|batch| taken.judged(batch, state)).collect();
    for command in &mut commands {
        keep_lateness(world, command);
    }
    let mut judged = commands.iter().filter_map(Command::judged).flat_map(|judged| &judged.clicks);
    let unfounded = judged.find_map(|click| check_founded(world, click));
    world.watch.found(unfounded);
    for command in commands {
        for _ in 0..if is_repeated { 2 } else { 1 } {
            world.commit_unannounced(command.clone());
        }
    }
}

/// Only the batch can tell that a late copy repeats a counted click. Verdicts on both move the report by one click until
/// the day's run, and no day ends in a story. So all verdicts on a click get the lateness of the first one.
fn keep_lateness(world: &mut World, command: &mut Command) {
    if let Command::JudgeCells { judged, cells, .. } = command {
        for (click, cell) in judged.clicks.iter().zip(cells) {
            cell.is_late = *world.judged_late.entry(click.click_id).or_insert(cell.is_late);
        }
    } else if let Some(judged) = command.judged() {
        for click in &judged.clicks {
            world.judged_late.entry(click.click_id).or_insert(false);
        }
    }
}

fn judge_one(world: &mut World, random: &mut Stream) {
    let Some(shard) = a_shard(world, random) else { return };
    let held = world.log.held(shard);
    let behind = usize::try_from(1 + random.below(NEWEST_RECORDS)).unwrap_or(1);
    let (traffic, tier) = (random.pick(&TrafficClass::ALL).copied(), random.pick(&FIRST_TIERS).copied());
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
    write(world, Verdict { traffic: traffic.into(), tier: tier.into(), decided_at_ms, ..verdict_on(click) });
}

fn verdict_on(click: &Click) -> Verdict {
    Verdict { click_id: click.click_id, event_time_ms: click.event_time_ms, ..Verdict::default() }
}

fn write(world: &mut World, verdict: Verdict) {
    // See `judge_many`.
    if world.consensus.state.credit_window_ms() < CREDIT_MS_MAX && has_two_minutes(written(world).chain([&verdict])) {
        return;
    }
    let partition = u16::try_from(verdict.click_id % u64::from(PARTITIONS)).unwrap_or(0);
    world.verdicts.entry(partition).or_default().push(verdict);
}

fn written(world: &World) -> impl Iterator<Item = &Verdict> {
    world.verdicts.values().flatten()
}

/// Whether two of the verdicts name copies of one click in different minutes.
fn has_two_minutes<'a>(verdicts: impl IntoIterator<Item = &'a Verdict>) -> bool {
    let mut minutes = BTreeMap::new();
    verdicts.into_iter().any(|verdict| {
        let minute = Minute::of(verdict.event_time_ms);
        *minutes.entry(verdict.click_id).or_insert(minute) != minute
    })
}

/// A judged click is in the log with its campaign, and an enforced verdict that names no other campaign is about it.
/// The copy of a nightly verdict counts from level 10 on, because the day of a story is open.
fn check_founded(world: &World, judged: &JudgedClick) -> Option<Violation> {
    let record = usize::try_from(judged.offset).ok().and_then(|place| world.log.held(judged.shard).get(place));
    let clicks = record.and_then(|record| decode_record_owned(&record.value).ok()).unwrap_or_default();
    let is_logged = clicks.iter().any(|click| (click.id(), click.campaign_id) == (judged.click_id, judged.campaign_id));
    let is_decided = written(world).any(|verdict| {
        (verdict.click_id, verdict.tier(), verdict.decided_at_ms)
            == (judged.click_id.0, judged.tier, judged.decided_at_ms)
            && (!verdict.is_copy || world.consensus.state.hands_over_days())
            && TrafficClass::ALL.contains(&verdict.traffic())
            && [0, judged.campaign_id].contains(&verdict.campaign_id)
    });
    (!is_logged || !is_decided).then(|| Violation {
        invariant: Invariant::CreditedOnce,
        detail: format!("{judged:?} does not follow from a verdict and the log"),
    })
}

//! What happens now and then besides the faults of the first edition: each kind in a stream and a timetable of its own.
//!
//! The table of `faults.rs` is closed, because another row would shift every draw behind it. A new kind of fault or
//! command is a row here: the stories of earlier editions do not contain it, and a seed in which it does not occur
//! stays the same ([`crate::edition`]).

use clicktally_proto::account::HandOver;
use clicktally_proto::command::{Command, Decision, LEVEL_UNANNOUNCED, Outcome, SkipOffsets};
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_state::group_state::GroupState;

use super::event::Event;
use super::world::World;
use super::{ad_server, campaign_life, second_region, terms_work, unseen_clicks, verdict_work};
use crate::edition::{Edition, Story};
use crate::random::Stream;

/// One kind of happening.
#[derive(Debug)]
pub struct Kind {
    /// The name of its stream.
    pub name: &'static str,
    pub since: Edition,
    /// It occurs in this many of a thousand seeds.
    pub seeds_permille: u64,
    /// The time between two of them is drawn from this range.
    pub every_ms: (u64, u64),
    /// Draws from its own stream alone, and commits by [`World::commit_unannounced`].
    pub happen: fn(&mut World, &mut Stream),
}

const PUBLISH_BLOCKS: &str = "PublishBlocks";

/// Rows are appended.
pub const KINDS: &[Kind] = &[
    Kind {
        name: "LeaseWorker",
        since: Edition::LEVELS,
        seeds_permille: 500,
        every_ms: (5_000, 60_000),
        happen: lease_worker,
    },
    Kind {
        name: "AnnounceLevel",
        since: Edition::LEVELS,
        seeds_permille: 500,
        every_ms: (5_000, 60_000),
        happen: announce_level,
    },
    Kind {
        name: "EditTerms",
        since: Edition::TERMS,
        seeds_permille: 500,
        every_ms: (500, 20_000),
        happen: terms_work::edit_terms,
    },
    Kind {
        name: "TermsExported",
        since: Edition::TERMS,
        seeds_permille: 500,
        every_ms: (1_000, 40_000),
        happen: terms_work::export_terms,
    },
    Kind {
        name: "MakeLogAgain",
        since: Edition::LOG_IDENTITY,
        seeds_permille: 100,
        every_ms: (5_000, 60_000),
        happen: make_log_again,
    },
    Kind {
        name: "DamageLog",
        since: Edition::OPERATOR,
        seeds_permille: 400,
        every_ms: (3_000, 40_000),
        happen: damage_log,
    },
    Kind {
        name: "SkipOffsets",
        since: Edition::OPERATOR,
        seeds_permille: 900,
        every_ms: (1_000, 15_000),
        happen: skip_damage,
    },
    Kind {
        name: "AdoptLog",
        since: Edition::OPERATOR,
        seeds_permille: 900,
        every_ms: (1_000, 20_000),
        happen: adopt_log,
    },
    Kind {
        name: "FoundCluster",
        since: Edition::OPERATOR,
        seeds_permille: 500,
        every_ms: (100, 20_000),
        happen: found_cluster,
    },
    Kind {
        name: "LowerBudget",
        since: Edition::OPERATOR,
        seeds_permille: 300,
        every_ms: (1_000, 20_000),
        happen: terms_work::lower_budget,
    },
    Kind {
        name: "SetAds",
        since: Edition::CLICK_FIELDS,
        seeds_permille: 500,
        every_ms: (1_000, 20_000),
        happen: terms_work::set_ads,
    },
    Kind {
        name: "PlanTerms",
        since: Edition::PLANNED_TERMS,
        seeds_permille: 500,
        every_ms: (1_000, 20_000),
        happen: terms_work::plan_terms,
    },
    Kind {
        name: "EnactTerms",
        since: Edition::PLANNED_TERMS,
        seeds_permille: 900,
        every_ms: (500, 5_000),
        happen: terms_work::enact_terms,
    },
    Kind {
        name: "DrawLease",
        since: Edition::LEASES,
        seeds_permille: 500,
        every_ms: (50, 3_000),
        happen: terms_work::draw_lease,
    },
    Kind {
        name: "SettleLease",
        since: Edition::LEASES,
        seeds_permille: 700,
        every_ms: (200, 8_000),
        happen: terms_work::settle_lease,
    },
    Kind {
        name: "SetDelivery",
        since: Edition::DELIVERY,
        seeds_permille: 500,
        every_ms: (500, 20_000),
        happen: terms_work::set_delivery,
    },
    Kind {
        name: "JudgeClicks",
        since: Edition::CREDITS,
        seeds_permille: 600,
        every_ms: (200, 6_000),
        happen: verdict_work::judge_clicks,
    },
    // Longer than an answer is on its way.
    Kind {
        name: "ShowAd",
        since: Edition::AD_SERVERS,
        seeds_permille: 500,
        every_ms: (100, 1_500),
        happen: ad_server::show_an_ad,
    },
    Kind {
        name: "JudgeCopies",
        since: Edition::JUDGED_COPIES,
        seeds_permille: 400,
        every_ms: (1_000, 10_000),
        happen: verdict_work::judge_copies,
    },
    Kind {
        name: "StallReplication",
        since: Edition::UNSEEN_CLICKS,
        seeds_permille: 200,
        every_ms: (3_000, 25_000),
        happen: unseen_clicks::stall_replication,
    },
    Kind {
        name: "HoldSpool",
        since: Edition::UNSEEN_CLICKS,
        seeds_permille: 200,
        every_ms: (3_000, 25_000),
        happen: unseen_clicks::hold_spool,
    },
    Kind {
        name: "SetCampaignState",
        since: Edition::CAMPAIGN_STATES,
        seeds_permille: 300,
        every_ms: (1_000, 15_000),
        happen: campaign_life::set_state,
    },
    Kind {
        name: "DrawLeaseOnce",
        since: Edition::CAMPAIGN_STATES,
        seeds_permille: 400,
        every_ms: (100, 2_000),
        happen: campaign_life::draw_lease_once,
    },
    Kind {
        name: "JudgeManyClicks",
        since: Edition::FRAUD,
        seeds_permille: 400,
        every_ms: (300, 6_000),
        happen: verdict_work::judge_many,
    },
    Kind {
        name: "SecondRegion",
        since: Edition::REGIONS,
        seeds_permille: 250,
        every_ms: (500, 1_500),
        happen: second_region::step,
    },
    Kind {
        name: "SetCampaignStateBy",
        since: Edition::BILLED_LATE,
        seeds_permille: 250,
        every_ms: (500, 6_000),
        happen: campaign_life::set_state_by,
    },
    Kind {
        name: "SetBilledLate",
        since: Edition::BILLED_LATE,
        seeds_permille: 250,
        every_ms: (1_000, 10_000),
        happen: campaign_life::set_billed_late,
    },
    Kind {
        name: PUBLISH_BLOCKS,
        since: Edition::WINDOW_BLOCKS,
        seeds_permille: 250,
        every_ms: (1_000, 30_000),
        happen: publish_blocks,
    },
    Kind {
        name: "SetBilled",
        since: Edition::NIGHTLY_CREDITS,
        seeds_permille: 250,
        every_ms: (2_000, 15_000),
        happen: verdict_work::credit_nightly,
    },
    Kind {
        name: "LongFlight",
        since: Edition::LONG_FLIGHTS,
        seeds_permille: 150,
        every_ms: (20_000, 60_000),
        happen: terms_work::set_long_flight,
    },
    Kind {
        name: "HandOver",
        since: Edition::HAND_OVERS,
        seeds_permille: 600,
        every_ms: (5_000, 80_000),
        happen: hand_over,
    },
];

/// A kind in a seed in which it occurs.
#[derive(Debug)]
pub(super) struct Happening {
    kind: &'static Kind,
    random: Stream,
}

impl Happening {
    /// The happenings of a story, among `kinds`.
    pub(super) fn draw(story: Story, kinds: &'static [Kind]) -> Vec<Happening> {
        let of_edition = kinds.iter().filter(|kind| kind.since <= story.edition);
        let drawn =
            of_edition.map(|kind| Happening { kind, random: story.seed.stream(&format!("happening {}", kind.name)) });
        drawn.filter_map(|mut drawn| drawn.random.permille(drawn.kind.seeds_permille).then_some(drawn)).collect()
    }
}

impl World {
    /// Whether rows that are not final may have been left out of the topic.
    pub(super) fn may_publish_blocks(&self) -> bool {
        self.happenings.iter().any(|happening| happening.kind.name == PUBLISH_BLOCKS)
    }

    /// Schedules the first of each kind.
    pub(super) fn await_happenings(&mut self) {
        (0..self.happenings.len()).for_each(|at| self.await_happening(at));
    }

    fn await_happening(&mut self, at: usize) {
        let Happening { kind, random } = &mut self.happenings[at];
        let pause_ms = random.between(kind.every_ms.0, kind.every_ms.1);
        self.agenda.after(pause_ms, Event::Happening(at));
    }

    /// Ends with the faults.
    pub(super) fn happening(&mut self, at: usize) {
        if self.is_calm {
            return;
        }
        let kind = self.happenings[at].kind;
        let mut random = self.happenings[at].random.clone();
        (kind.happen)(self, &mut random);
        self.happenings[at].random = random;
        self.await_happening(at);
    }
}

/// A node that has just started takes a worker id for this life.
fn lease_worker(world: &mut World, random: &mut Stream) {
    let running = world.running();
    let Some(&node) = random.pick(&running).filter(|_| world.consensus.leader.is_some()) else { return };
    let incarnation = world.nodes[&node].incarnation;
    world.commit_unannounced(Command::LeaseWorker { node, incarnation });
}

/// A node says which commands its build applies: any level that a log may hold.
fn announce_level(world: &mut World, random: &mut Stream) {
    let running = world.running();
    let newest = world.report.edition.command_level();
    let level = u16::try_from(random.between(LEVEL_UNANNOUNCED.into(), newest.into())).unwrap_or(newest);
    let Some(&node) = random.pick(&running).filter(|_| world.consensus.leader.is_some()) else { return };
    world.commit_unannounced(Command::AnnounceLevel { node, level });
}

/// The raw topic is deleted and made again while a node restarts, once in a run.
fn make_log_again(world: &mut World, random: &mut Stream) {
    let running = world.running();
    let Some(&node) = random.pick(&running) else { return };
    if world.consensus.state.log_id() != Some(world.log.id()) || world.log.was_made_again() {
        return;
    }
    world.report.fault("log made again");
    world.log.make_again();
    world.crash(node);
}

/// Offsets of a partition that are written soon will be damaged.
fn damage_log(world: &mut World, random: &mut Stream) {
    let shards: Vec<ShardId> = world.log.shards().collect();
    let (ahead, length) = (random.below(20), random.between(1, 12));
    let is_whole = |shard: &&ShardId| !world.log.is_lost(**shard) && world.log.open_damage(**shard).is_none();
    let Some(&shard) = random.pick(&shards).filter(is_whole) else { return };
    let Ok(end) = world.log.end_offset(shard) else { return };
    world.report.fault("log damaged");
    world.log.damage(shard, end + ahead..end + ahead + length);
}

/// Two operators let a halted shard go on, at different offsets. Only the first request may count.
fn skip_damage(world: &mut World, random: &mut Stream) {
    let state = &world.consensus.state;
    let behind = |shard: &ShardId| {
        let (damaged, end) = (world.log.open_damage(*shard)?, world.log.end_offset(*shard).ok()?);
        let is_halted =
            world.watch.halted.contains_key(shard) && state.shard(*shard)?.committed_offset == damaged.start;
        (is_halted && damaged.end <= end).then_some((*shard, damaged.end, end))
    };
    let halted: Vec<(ShardId, u64, u64)> = world.log.shards().filter_map(|shard| behind(&shard)).collect();
    let Some(&(shard, least, end)) = random.pick(&halted).filter(|_| world.consensus.leader.is_some()) else { return };
    let Some((expected_epoch, expected_offset)) = state.shard(shard).map(|entry| (entry.epoch, entry.committed_offset))
    else {
        return;
    };
    let decision = Decision { by: "an operator".to_owned(), reason: "damaged".to_owned(), at_ms: world.log_ms() };
    let skip = |to| {
        let decision = decision.clone();
        Command::SkipOffsets(SkipOffsets { shard, to, expected_epoch, expected_offset, decision })
    };
    if world.commit_unannounced(skip(least)) == Outcome::Done {
        world.log.give_up_damage(shard);
    }
    world.commit_unannounced(skip(end));
}

/// An operator says that the topic that was made again is the log now. The same request comes again later.
fn adopt_log(world: &mut World, _: &mut Stream) {
    if !world.log.was_made_again() || world.consensus.leader.is_none() {
        return;
    }
    // The oracle cannot tell what an unclean election had replaced in the former topic.
    if world.log.shards().any(|shard| world.log.truncated_from(shard).is_some()) {
        return;
    }
    // A halted shard may have declared clicks late that the oracle has not looked at yet.
    world.log.shards().for_each(|shard| world.watch.read_on(&world.log, shard));
    if world.commit_unannounced(world.log.adoption(world.log_ms())) == Outcome::Done {
        world.log.adopt();
    }
}

/// An operator chooses the form of the report rows, mostly blocks.
fn publish_blocks(world: &mut World, random: &mut Stream) {
    let is_on = random.permille(750);
    if world.consensus.leader.is_some() {
        world.commit_unannounced(Command::PublishBlocks { is_on });
    }
}

/// The upgrade from level 9 is finalised. No day ends in a story, so a later command hands nothing over.
fn hand_over(world: &mut World, _: &mut Stream) {
    let expected_revision = world.consensus.state.bills_revision();
    if world.consensus.leader.is_some() {
        world.commit_unannounced(Command::HandOver(Box::new(HandOver { expected_revision, ..HandOver::default() })));
    }
}

/// A leader draws an id for the cluster, which may have one already.
fn found_cluster(world: &mut World, random: &mut Stream) {
    let drawn = u128::from(random.between(1, u64::MAX));
    if world.consensus.leader.is_some() {
        world.commit_unannounced(Command::FoundCluster { cluster: ClusterId(drawn.to_be_bytes()) });
    }
}

pub(super) fn a_replica<'a>(world: &'a World, random: &mut Stream) -> Option<&'a GroupState> {
    let running = world.running();
    let node = random.pick(&running).filter(|_| world.consensus.leader.is_some())?;
    Some(&world.nodes[node].memory.replica.state)
}

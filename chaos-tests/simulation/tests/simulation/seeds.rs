//! Fixed seeds of each tier, the seeds that failed once, and some mistakes that must be found. The long tests play
//! fresh seeds.

use std::collections::BTreeSet;
use std::path::Path;

use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::command::{COMMAND_LEVEL, COMMAND_LEVEL_MIN};
use clicktally_simulation::campaign::{Campaign, explain};
use clicktally_simulation::commands::COMMANDS;
use clicktally_simulation::edition::{Edition, Story};
use clicktally_simulation::mutant_table::Mutant;
use clicktally_simulation::mutants::{Hunt, seeds_max};
use clicktally_simulation::nodes::levels_at_start;
use clicktally_simulation::random::Seed;
use clicktally_simulation::tier::Tier;

const SEEDS: u64 = 200;
/// Fewer seeds of whole nodes, which take a second each.
const SEEDS_OF_NODES: u64 = 20;
/// More seeds of billing, which take some milliseconds each.
const SEEDS_OF_BILLING: u64 = 1_000;
/// Each broke an invariant once, by a mistake of the product or of a check. A new one
/// is recorded with the edition it failed in, so that later kinds of faults, commands and draws do not shift it.
const FAILED_ONCE: [FailedOnce; 26] = [
    rules(88, Edition::FIRST, 12_692_660_458_504_949_564),
    rules(7_304, Edition::FIRST, 9_368_384_509_770_512_237),
    rules(22_454, Edition::FIRST, 10_112_965_640_423_804_758),
    rules(22_909, Edition::FIRST, 8_202_292_967_934_542_728),
    rules(3_002_387, Edition::REFUSED_ROWS, 405_801_299_405_187_479),
    rules(1_798_374_511_060, Edition::COLLISIONS, 13_153_204_569_081_923_987),
    rules(1_799_455_904_452, Edition::ACCOUNTS, 8_590_549_793_844_771_519),
    nodes(23, Edition::FIRST),
    nodes(28, Edition::FIRST),
    nodes(48, Edition::FIRST),
    nodes(149, Edition::FIRST),
    nodes(1_795_558_578_533, Edition::FIRST),
    nodes(1_795_761_907_707, Edition::FIRST),
    nodes(1_795_870_655_592, Edition::AHEAD),
    nodes(1_795_885_128_803, Edition::TERMS),
    nodes(7_000_026, Edition::TERMS),
    nodes(1_797_634_961_929, Edition::CLICK_FIELDS),
    nodes(1_797_636_018_026, Edition::CLICK_FIELDS),
    nodes(1_797_636_506_002, Edition::CLICK_FIELDS),
    nodes(1_797_787_310_005, Edition::NUMBERED_INVOICES),
    nodes(1_797_804_719_002, Edition::NUMBERED_INVOICES),
    nodes(1_798_311_239_008, Edition::COLLISIONS),
    nodes(1_798_352_014_013, Edition::COLLISIONS),
    nodes(1_798_545_658_001, Edition::COMPACT_CELLS),
    billing(23_646, Edition::COLLISIONS),
    billing(1_798_570_490_676, Edition::COMPACT_CELLS),
];
struct FailedOnce {
    tier: Tier,
    story: Story,
    /// Covers every committed command and every fault, so that a shifted draw changes it. Known for tier 0, where it
    /// follows from the rules alone. In tier 1 it also depends on the timers of openraft and tokio.
    trace_hash: Option<u64>,
}

const fn rules(seed: u64, edition: Edition, trace_hash: u64) -> FailedOnce {
    FailedOnce { tier: Tier::Core, story: Story { seed: Seed(seed), edition }, trace_hash: Some(trace_hash) }
}

const fn nodes(seed: u64, edition: Edition) -> FailedOnce {
    FailedOnce { tier: Tier::Nodes, story: Story { seed: Seed(seed), edition }, trace_hash: None }
}

const fn billing(seed: u64, edition: Edition) -> FailedOnce {
    FailedOnce { tier: Tier::Billing, story: Story { seed: Seed(seed), edition }, trace_hash: None }
}

const SEEDS_OF_BUDGETS: u64 = 200;
/// Within so many seeds of tiers 0 and 4, from 1 on, every command must be committed.
const SEEDS_FOR_EVERY_COMMAND: u64 = 40;

fn simulator() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_sim"))
}

/// Where the fresh seeds begin: `CLICKTALLY_SIM_SEED`, or else the time.
fn first_fresh_seed() -> u64 {
    match std::env::var("CLICKTALLY_SIM_SEED") {
        Ok(seed) => seed.parse().expect("CLICKTALLY_SIM_SEED must be a whole number"),
        Err(_) => SystemClock.now_ms(),
    }
}

#[allow(clippy::print_stdout)] // Says where the seeds begin, so that they can be run again.
fn assert_seeds_keep_every_invariant(tier: Tier, first_seed: u64, seeds: u64) {
    println!("{seeds} seeds of tier {tier} from {first_seed}");
    let campaign = Campaign {
        tier,
        edition: Edition::NEWEST,
        simulator: simulator().to_owned(),
        first_seed,
        seeds,
        time_max: None,
        threads: 2,
    };
    let report = campaign.run(&|_| {});
    println!("{}", report.summary());
    assert!(report.failed.is_none(), "{}", explain(&report.failed.unwrap(), tier));
}

#[test]
fn fixed_seeds_keep_every_invariant() {
    for (tier, seeds) in [(Tier::Core, SEEDS), (Tier::Nodes, SEEDS_OF_NODES), (Tier::Billing, SEEDS_OF_BILLING)] {
        assert_seeds_keep_every_invariant(tier, 1, seeds / 4);
    }
    assert_seeds_keep_every_invariant(Tier::Fraud, 1, SEEDS);
    assert_seeds_keep_every_invariant(Tier::Budgets, 1, SEEDS_OF_BUDGETS);
}

#[test]
#[ignore = "long"]
fn fresh_seeds_of_the_rules_keep_every_invariant() {
    assert_seeds_keep_every_invariant(Tier::Core, first_fresh_seed(), SEEDS);
}

#[test]
#[ignore = "long"]
fn fresh_seeds_of_whole_nodes_keep_every_invariant() {
    assert_seeds_keep_every_invariant(Tier::Nodes, first_fresh_seed(), SEEDS_OF_NODES);
}

#[test]
#[ignore = "long"]
fn fresh_seeds_of_billing_keep_every_invariant() {
    assert_seeds_keep_every_invariant(Tier::Billing, first_fresh_seed(), SEEDS_OF_BILLING);
}

fn replay_failed_seeds(is_chosen: impl Fn(Tier) -> bool) {
    for FailedOnce { tier, story, .. } in FAILED_ONCE.into_iter().filter(|once| is_chosen(once.tier)) {
        let report = tier.run_story(story, simulator());
        assert!(report.violation.is_none(), "{}", explain(&report, tier));
    }
}

#[test]
fn seeds_that_failed_once_keep_every_invariant() {
    replay_failed_seeds(|tier| tier != Tier::Nodes);
}

#[test]
#[ignore = "long"]
fn seeds_of_whole_nodes_that_failed_once_keep_every_invariant() {
    replay_failed_seeds(|tier| tier == Tier::Nodes);
}

/// A seed guards a fixed bug only while it tells the story in which the bug showed.
#[test]
fn seeds_that_failed_once_still_tell_the_same_story() {
    let is_pinned = |once: &FailedOnce| once.trace_hash.is_some();
    let changed = FAILED_ONCE.into_iter().filter(is_pinned).filter_map(|FailedOnce { tier, story, trace_hash }| {
        let found = tier.run_story(story, simulator()).trace_hash;
        (trace_hash != Some(found)).then(|| format!("seed {} of tier {tier} now has the hash {found}", story.seed.0))
    });
    let changed: Vec<String> = changed.collect();
    assert!(
        changed.is_empty(),
        "stories have changed: {changed:?}. If a new draw, fault or command of the simulation shifted them, move that into a stream \
         and an edition of its own (chaos-tests/simulation/src/edition.rs). If the product changed, or the words of the trace, make \
         sure that the bugs would still be found (`git log -S` of a seed names its bug), and write the new hashes here"
    );
}

/// A command level that no seed plays is not simulated at all.
#[test]
fn every_supported_command_level_is_played() {
    for level in COMMAND_LEVEL_MIN..=COMMAND_LEVEL {
        let plays = |story: &Story| levels_at_start(*story).contains(&level);
        let story = (1..1_000).map(Story::newest).find(plays).expect("a level that is never drawn");
        let report = Tier::Nodes.run_story(story, simulator());
        assert!(report.violation.is_none(), "{}", explain(&report, Tier::Nodes));
        assert!(report.levels.contains(&level), "seed {}: level {level} of {:?}", story.seed.0, report.levels);
    }
}

/// A command that the simulation never proposes is not simulated at all.
#[test]
fn every_command_is_committed_in_the_simulation() {
    let reports = (1..=SEEDS_FOR_EVERY_COMMAND)
        .flat_map(|seed| [Tier::Core, Tier::Budgets].map(|tier| tier.run_story(Story::newest(seed), simulator())));
    let committed: BTreeSet<String> = reports.flat_map(|report| report.commands.into_keys()).collect();
    for command in COMMANDS {
        assert!(committed.contains(*command), "{command} is never committed: add it to core/happenings.rs");
    }
}

#[test]
fn a_seed_tells_the_same_story_twice_and_another_seed_another() {
    for tier in [Tier::Core, Tier::Nodes, Tier::Billing, Tier::Fraud, Tier::Budgets] {
        let mut stories = BTreeSet::new();
        for seed in 1..=3 {
            let report = tier.run_story(Story::newest(seed), simulator());
            assert_eq!(report, tier.run_story(Story::newest(seed), simulator()));
            assert_eq!(report.violation, None);
            assert!(report.trace_lines > 0 && report.clicks > 0, "{report:?}");
            assert!(report.faults_injected() > 0 || [Tier::Billing, Tier::Budgets].contains(&tier), "{report:?}");
            stories.insert(report.trace_hash);
        }
        assert_eq!(stories.len(), 3);
    }
}

#[test]
fn planted_mistakes_are_found() {
    let mutants = [
        Mutant::Offset,
        Mutant::WatermarkByTimer,
        Mutant::UpsertUnversioned,
        Mutant::LostTailProves,
        Mutant::AckBeforeFsync,
        Mutant::StaleRead,
        Mutant::TermsRevisionLost,
        Mutant::PriceIntervalShifted,
        Mutant::DraftPosted,
        Mutant::FinalTooEarly,
        Mutant::FreeClicksSpent,
    ];
    for mutant in mutants {
        let hunt = Hunt::run(mutant, simulator()).unwrap();
        assert!(hunt.killed.is_some(), "{} survived {} seeds", mutant.name(), seeds_max(mutant));
    }
}

#[test]
fn an_unsound_state_is_reported_under_its_invariant() {
    let hunt = Hunt::run(Mutant::ForgottenIdsCharged, simulator()).unwrap();
    assert_eq!(hunt.killed.map(|(check, _)| check).as_deref(), Some("CT-21"));
}

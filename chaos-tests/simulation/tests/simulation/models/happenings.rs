use clicktally_simulation::core::happenings::{KINDS, Kind};
use clicktally_simulation::core::run_with;
use clicktally_simulation::edition::{Edition, Story};
use clicktally_simulation::report::SeedReport;

/// A fault that does not exist yet.
const PLANTED: &[Kind] = &[Kind {
    name: "Planted",
    since: Edition::NEWEST,
    seeds_permille: 500,
    every_ms: (1_000, 10_000),
    happen: |world, random| {
        let running = world.running();
        let Some(&node) = random.pick(&running) else { return };
        world.report.fault("Planted");
        world.crash(node);
    },
}];

#[test]
fn a_new_kind_of_fault_leaves_the_story_of_a_seed_in_which_it_does_not_occur() {
    let (mut same, mut other) = (0, 0);
    for seed in 1..=12 {
        let story = Story::newest(seed);
        let (before, after) = (run_with(story, &[]), run_with(story, PLANTED));
        let occurred = after.faults.contains_key("Planted");
        assert_eq!(before.trace_hash == after.trace_hash, !occurred, "seed {seed}");
        *(if occurred { &mut other } else { &mut same }) += 1;
    }
    assert!(same > 0 && other > 0, "{same} seeds without it, {other} with it");
}

#[test]
fn a_story_of_an_earlier_edition_does_not_contain_it() {
    let run = |kinds: &'static [Kind]| -> Vec<SeedReport> {
        let story = |seed| Story { edition: Edition::FIRST, ..Story::newest(seed) };
        (1..=4).map(|seed| run_with(story(seed), kinds)).collect()
    };
    assert_eq!(run(KINDS), run(&[]));
}

//! Tier 4: budget, report and bill show one figure.
//!
//! One campaign lives through some days of clicks, verdicts, imports, edits, stops, runs and kills. Real are its
//! replicated state, the batch's rules and the rules of the hand-over. Whenever the system is quiet, the state must agree
//! with a naive model of the next runs, unless a [`quiet::Difference`] applies. A second story, in `owners`, asks who pays
//! for each click, and a third, in `clocks`, what a wrong clock leaves behind.

mod world;

mod advertiser;
mod clicks;
mod runs;

mod naive_bill;
mod quiet;

mod clocks;
mod owners;

use std::panic::{AssertUnwindSafe, catch_unwind};

use self::world::World;
use super::edition::{Edition, Story};
use super::report::{Breach, Finding, SeedReport};

/// Runs one story to its end, or to its first violation. A failed assert of the product is a violation.
pub fn run_story(story: Story) -> SeedReport {
    let mut world = World::new(story);
    let both = || {
        world.run()?;
        if story.edition >= Edition::OWNERS {
            owners::run(story, &mut world.report)?;
        }
        if story.edition >= Edition::CLOCKS { clocks::run(story, &mut world.report) } else { Ok(()) }
    };
    let breach = match catch_unwind(AssertUnwindSafe(both)) {
        Ok(ended) => ended.err().map(Breach::Invariant),
        Err(panic) => Some(Breach::Panic(panic.downcast_ref::<String>().cloned().unwrap_or_default())),
    };
    let World { report, trace, .. } = world;
    let violation = breach.map(|breach| Finding::of(breach, trace.tail()));
    SeedReport { trace_hash: trace.hash(), trace_lines: trace.lines(), violation, ..report }
}

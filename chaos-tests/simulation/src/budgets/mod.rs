//! Tier 4: the budget that an advertiser sees is the budget that is billed.
//!
//! One campaign lives through some days of clicks, edits, plans, pauses, verdicts and nights. Real are its replicated
//! state and the batch's rules, which share no code. After every step the batch bills all clicks so far, and the state
//! must have spent exactly that, unless a [`Difference`] applies. A second story, in `owners`, asks who pays for each click,
//! and a third, in `clocks`, what a wrong clock leaves behind.

mod batch;
mod clocks;
mod owners;
mod steps;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use self::world::World;
use super::edition::{Edition, Story};
use super::report::{Breach, Finding, SeedReport};

/// Why a budget may differ from the bill until the days in question are final. docs/reference/billing.md names the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Difference {
    /// Clicks were given away before the group kept accounts.
    Inherited,
    /// The stream does not charge late and imported clicks.
    Imported,
    /// The stream gives away less than the bill while clicks have different signed prices.
    SignedPrice,
    /// A verdict names a click of a day that a bill has corrected, or whose terms changed very often.
    VerdictOnSettled,
}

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

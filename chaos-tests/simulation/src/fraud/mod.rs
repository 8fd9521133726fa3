//! Tier 3: which clicks are invalid. The real scorers and the real review judge some minutes of traffic that lies around
//! every threshold. Models are the partitions and the watermark. An oracle that shares no code with them says what is
//! right.

mod oracle;
mod scorers;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use clicktally_chaos::checks::Violation;
use clicktally_chaos::checks::ct32_judged_alike::check;
use clicktally_fraud::judges::Judged;
use clicktally_fraud::review::{DayReview, rank};
use clicktally_fraud::tally::Dimension;

use self::traffic::{BUFFERED_CAMPAIGNS, Traffic};
use super::edition::{Edition, Story};
use super::report::{Breach, Finding, SeedReport};
use super::trace::Trace;

/// Runs one story to its end, or to its first violation. A failed assert of the product is a violation.
pub fn run_story(story: Story) -> SeedReport {
    let mut report = SeedReport { seed: story.seed.0, edition: story.edition, ..SeedReport::default() };
    let mut trace = Trace::default();
    let breach = match catch_unwind(AssertUnwindSafe(|| run(story, &mut report, &mut trace))) {
        Ok(ended) => ended.err().map(Breach::Invariant),
        Err(panic) => Some(Breach::Panic(panic.downcast_ref::<String>().cloned().unwrap_or_default())),
    };
    let violation = breach.map(|breach| Finding::of(breach, trace.tail()));
    SeedReport { trace_hash: trace.hash(), trace_lines: trace.lines(), violation, ..report }
}

fn run(story: Story, report: &mut SeedReport, trace: &mut Trace) -> Result<(), Violation> {
    let traffic = Traffic::draw(&mut story.seed.stream("fraud traffic"));
    (report.clicks, report.simulated_ms) = (traffic.clicks.len() as u64, traffic::SPAN_MS);
    let mut draws = story.seed.stream("fraud schedule");
    let one = scorers::run(&traffic, 1, 0, &mut draws, report, trace);
    let three = scorers::run(&traffic, 3, 4, &mut draws, report, trace);
    check("the findings of three scorers with kills", &set(&three.findings), &set(&one.findings))?;
    check("the tallies of three scorers with kills", &set(&three.tallies), &set(&one.tallies))?;

    let (whole, in_passes) = (review(&traffic, usize::MAX), review(&traffic, draws.between(48_000, 120_000) as usize));
    check("the findings of a review in passes", &set(&in_passes.findings), &set(&whole.findings))?;
    check("the tallies of a review in passes", &set(&in_passes.tallies), &set(&whole.tallies))?;
    // A scorer decides on a sender while its flood lasts, and the review at its end.
    let of_subjects =
        |judged: &Judged| judged.findings.iter().copied().filter(|found| rank(found.reason) == 0).collect();
    check("the findings of the review", &of_subjects(&whole), &of_subjects(&one))?;

    let invalid = oracle::invalid_clicks(&traffic);
    trace.line(traffic::SPAN_MS, format_args!("{} of {} clicks are invalid", invalid.len(), traffic.clicks.len()));
    let ids = |judged: &Judged| -> BTreeSet<u64> { judged.findings.iter().map(|finding| finding.click_id).collect() };
    check("the invalid clicks", &ids(&one), &invalid)?;
    check("the invalid clicks of the night", &ids(&whole), &(&invalid | &oracle::uniform_clicks(&traffic)))?;
    if story.edition >= Edition::OWNERS {
        // A tag also names a sender, which a private address does not, so further clicks may be found.
        let found = ids(&review(&traffic.without_consent(), usize::MAX));
        check("the invalid clicks without consent", &(&found & &ids(&whole)), &ids(&whole))?;
    }
    let mut tallied = BTreeMap::new();
    let is_timely = |campaign: &str| campaign.parse().is_ok_and(|campaign: u64| campaign < BUFFERED_CAMPAIGNS);
    for tally in one.tallies.iter().filter(|tally| tally.dimension == Dimension::Campaign && is_timely(&tally.name)) {
        *tallied.entry((tally.minute_ms, tally.name.clone(), tally.reason.is_some())).or_default() += tally.clicks;
    }
    check("the tallies", &tallied.into_iter().collect(), &oracle::tallies(&traffic, &invalid).into_iter().collect())
}

/// A repeated row counts once, as it does where it is stored.
fn set<T: Ord>(rows: &[T]) -> BTreeSet<&T> {
    rows.iter().collect()
}

fn review(traffic: &Traffic, memory_bytes: usize) -> Judged {
    let (mut review, mut all) = (DayReview::new(traffic.judges.clone(), memory_bytes), Judged::default());
    while review.needs_pass() {
        traffic.clicks.iter().rev().for_each(|click| review.see(&click.sighting()));
        all.append(review.end_pass());
    }
    all
}

//! Which days may be finalised. Pure: the facts of a day go in, and its failed checks come out.

use std::fmt;

use clicktally_database::Day;
use clicktally_database::billing::{DeliveringRegion, NewestRun, ReconciledRun};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::region::Gap;
use clicktally_proto::text::time::format_time;

/// What is known of a day that is to become final.
#[derive(Debug, Clone, Copy)]
pub struct DayFacts<'a> {
    pub day: Day,
    /// Allowed lateness: how long after the day's end its windows accept clicks.
    pub lateness_ms: u64,
    pub now_ms: UnixMillis,
    /// The newest run; a draft.
    pub run: &'a NewestRun,
    pub reconciled: Option<&'a ReconciledRun>,
    pub regions: &'a [DeliveringRegion],
}

/// Why a day should not become final yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotReady {
    /// Clicks of the day may still come.
    NotOver { wait_s: u64 },
    /// The run was computed while clicks of the day could still come.
    RunTooEarly,
    /// No reconciliation has compared this run with the stream.
    NotReconciled,
    /// The reconciliation ran while the stream could still change. What was pending then may be unexplained now.
    ReconciledTooEarly,
    /// The reconciliation found too many unexplained differences.
    Unexplained { clicks: u64, of: u64, amounts: u64 },
    /// A secondary region may still hold clicks of the day.
    RegionBehind { region: String, complete_to_ms: UnixMillis },
    /// The region has delivered the day, but the run may lack some of its clicks.
    RunBeforeRegion { region: String },
    /// The region's mirror has skipped records that may be clicks of the day.
    RegionGap { region: String, gap: Gap },
}

impl NotReady {
    /// The check's name, as recorded in `billing.finalisation`.
    pub fn name(&self) -> &'static str {
        match self {
            NotReady::NotOver { .. } => "not_over",
            NotReady::RunTooEarly => "run_too_early",
            NotReady::NotReconciled => "not_reconciled",
            NotReady::ReconciledTooEarly => "reconciled_too_early",
            NotReady::Unexplained { .. } => "unexplained",
            NotReady::RegionBehind { .. } => "region_behind",
            NotReady::RunBeforeRegion { .. } => "run_before_regions",
            NotReady::RegionGap { .. } => "region_gap",
        }
    }
}

impl fmt::Display for NotReady {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotReady::NotOver { wait_s } => {
                write!(
                    f,
                    "the day and its allowed lateness are over in {wait_s} s: wait, then run and reconcile the day"
                )
            }
            NotReady::RunTooEarly => {
                f.write_str("its run was computed before the day and its allowed lateness were over: run it again")
            }
            NotReady::NotReconciled => {
                f.write_str("its newest run is not reconciled: run `clicktally billing reconcile`")
            }
            NotReady::ReconciledTooEarly => f.write_str(
                "it was reconciled before the day and its allowed lateness were over: run `clicktally billing reconcile` again",
            ),
            NotReady::Unexplained { clicks, of, amounts } => write!(
                f,
                "its reconciliation has no cause for {clicks} of {of} clicks, and for the amounts of {amounts} campaigns: \
                 compare billing.reconciliation and billing.reconciled_amount with the archive and the terms"
            ),
            NotReady::RegionBehind { region, complete_to_ms } => write!(
                f,
                "region '{region}' has delivered its clicks only up to {}: wait for its mirror, or finalise with \
                 --override (docs/runbooks/region-cut.md)",
                format_time(*complete_to_ms)
            ),
            NotReady::RunBeforeRegion { region } => {
                write!(f, "its run began before region '{region}' had delivered the day: run and reconcile it again")
            }
            NotReady::RegionGap { region, gap } => write!(
                f,
                "the mirror of region '{region}' skipped records from {} to {}: mirror them again if they exist, then \
                 finalise with --override (docs/runbooks/region-lost.md)",
                format_time(gap.from_ms),
                format_time(gap.to_ms)
            ),
        }
    }
}

/// All readiness checks that the day fails; empty for a day that is ready.
pub fn missing(facts: &DayFacts<'_>) -> Vec<NotReady> {
    let lateness_ms = if is_broken("final-too-early") { 0 } else { facts.lateness_ms };
    let complete_at_ms = facts.day.end_ms().saturating_add(lateness_ms);
    let mut missing = Vec::new();
    if facts.now_ms < complete_at_ms {
        missing.push(NotReady::NotOver { wait_s: (complete_at_ms - facts.now_ms).div_ceil(1_000) });
    } else if facts.run.computed_at_ms < complete_at_ms {
        missing.push(NotReady::RunTooEarly);
    }
    // Only a reconciliation of this revision and this bill counts. Any other is no evidence for this run.
    let compares_this_run = |reconciled: &&ReconciledRun| {
        let is_same = reconciled.revision == facts.run.revision && reconciled.bill_sha256 == facts.run.bill_sha256;
        is_same || is_broken("reconciled-unchecked")
    };
    match facts.reconciled.filter(compares_this_run) {
        None => missing.push(NotReady::NotReconciled),
        Some(reconciled) if reconciled.pages && !is_broken("page-ignored") => {
            missing.push(NotReady::Unexplained {
                clicks: reconciled.unexplained,
                of: reconciled.batch_clicks,
                amounts: reconciled.unexplained_amounts,
            });
        }
        Some(reconciled) => {
            let is_early = reconciled.reconciled_at_ms < complete_at_ms && facts.now_ms >= complete_at_ms;
            if is_early && !is_broken("reconciled-early") {
                missing.push(NotReady::ReconciledTooEarly);
            }
        }
    }
    // Only the first revision waits for regions. A later revision is a memo, and further clicks of a region just
    // produce another memo.
    if facts.run.revision == 1 && !is_broken("region-not-awaited") {
        missing.extend(facts.regions.iter().flat_map(|region| owed_by(region, facts, complete_at_ms)));
    }
    missing
}

fn owed_by(region: &DeliveringRegion, facts: &DayFacts<'_>, complete_at_ms: UnixMillis) -> Vec<NotReady> {
    // A click may be dated a little ahead of its arrival.
    let begins_ms = facts.day.start_ms().saturating_sub(facts.lateness_ms);
    let due_ms = complete_at_ms.min(region.unlisted_at_ms.unwrap_or(UnixMillis::MAX));
    if due_ms < begins_ms {
        return Vec::new();
    }
    let (name, complete_to_ms) = (&region.name, region.complete_to_ms);
    let gaps = region.gaps.iter().filter(|gap| gap.from_ms < due_ms && gap.to_ms >= begins_ms);
    let mut owed: Vec<NotReady> = gaps.map(|&gap| NotReady::RegionGap { region: name.clone(), gap }).collect();
    if complete_to_ms < due_ms {
        owed.push(NotReady::RegionBehind { region: name.clone(), complete_to_ms });
    } else if facts.run.regions_complete_to.get(name).is_none_or(|read_to_ms| *read_to_ms < due_ms) {
        owed.push(NotReady::RunBeforeRegion { region: name.clone() });
    }
    owed
}

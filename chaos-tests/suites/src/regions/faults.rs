//! Takes two regions through one fault at a time, and measures how fast the primary catches up.

use std::time::Duration;

use anyhow::ensure;
use clicktally_chaos_report::{FaultKind, FaultOutcome, FaultRecord, Verdict};
use clicktally_proto::clock::{Clock, SystemClock};
use tokio::time::sleep;

use super::promises::{self, PATIENCE, verdict};
use super::two_regions::TwoRegions;
use crate::allowance::{Allowance, Decision};
use crate::budget_watch::{ANSWER_DEADLINE, ENDLESS, Isolation};
use crate::eventually::eventually;

/// The primary's nodes are 1 to 3.
pub(super) const SECONDARY_NODE: u64 = 4;
/// The primary pauses all campaigns beyond this lag (`[budget] counting_lag_max_ms`).
const LAG_MAX: Duration = Duration::from_secs(10);
/// Each fault lasts so long that every node must have paused for some seconds.
const FAULT: Duration = Duration::from_secs(15);
/// A mirror that works has less lag.
const CAUGHT_UP_MS: u64 = 5_000;
const DRAIN_RATIO_MIN: u64 = 5;

/// What became of the faults so far.
#[derive(Default)]
pub(super) struct Played {
    pub(super) faults: Vec<FaultRecord>,
    pub(super) isolations: Vec<Isolation>,
    pub(super) verdicts: Vec<Verdict>,
}

impl Played {
    /// Injects the fault, undoes it, and waits until the secondary allows ads again.
    pub(super) async fn play(&mut self, regions: &mut TwoRegions, kind: FaultKind) -> anyhow::Result<()> {
        let began_ms = SystemClock.now_ms();
        regions.inject(kind).await?;
        let began = SystemClock.monotonic();
        sleep(FAULT).await;
        let mut backlog_ms = None;
        if kind == FaultKind::RegionCut {
            let title = "a secondary that is cut off stays healthy, no region serves, and answers admit the lag.";
            self.verdicts.push(verdict(title, promises::during_cut(regions, began_ms).await));
            outlast_lateness(regions, began_ms).await;
            backlog_ms = Some(eventually("the primary answers", PATIENCE, async || regions.lag_ms().await).await?);
        }
        // A later question may be answered after the fault.
        let to = SystemClock.monotonic() - ANSWER_DEADLINE;
        for node in 1..=SECONDARY_NODE {
            let is_cut_off = node == SECONDARY_NODE && kind != FaultKind::MirrorKilled;
            let from = if is_cut_off { began } else { began + LAG_MAX };
            self.isolations.push(Isolation { node, is_cut_off, from, to });
        }
        let healed_ms = SystemClock.now_ms();
        regions.undo(kind).await?;
        let outcome = match recovery(regions).await {
            Ok((at_ms, lag_ms)) => {
                let recovered_after_ms = at_ms.saturating_sub(healed_ms);
                let title = "after a cut, the backlog drains at least five times as fast as it grew.";
                let drained = backlog_ms.map(|backlog_ms| drain(backlog_ms.saturating_sub(lag_ms), recovered_after_ms));
                self.verdicts.extend(drained.map(|drained| verdict(title, drained)));
                FaultOutcome::Recovered { began_ms, healed_ms, recovered_after_ms, measured_from_ms: None }
            }
            Err(error) => {
                FaultOutcome::NotRecovered { began_ms, healed_ms: Some(healed_ms), details: format!("{error:#}") }
            }
        };
        self.faults.push(kind.record(kind.target().name(), outcome));
        Ok(())
    }
}

/// Waits until the primary has closed the window of the first clicks that the cut holds back.
async fn outlast_lateness(regions: &TwoRegions, began_ms: u64) {
    const MARGIN_MS: u64 = 3_000;
    let options = &regions.primary.cluster.options;
    let window_end_ms = (began_ms + MARGIN_MS).next_multiple_of(60_000);
    let closed_ms = window_end_ms + options.allowed_lateness_ms + options.out_of_orderness_ms + MARGIN_MS;
    sleep(Duration::from_millis(closed_ms.saturating_sub(SystemClock.now_ms()))).await;
}

/// Returns when the primary had caught up, and the lag that it had then.
async fn recovery(regions: &TwoRegions) -> anyhow::Result<(u64, u64)> {
    let caught_up = eventually("the primary has caught up", PATIENCE, async || {
        let lag_ms = regions.lag_ms().await?;
        ensure!(lag_ms <= CAUGHT_UP_MS, "the lag is {lag_ms} ms");
        anyhow::Ok((SystemClock.now_ms(), lag_ms))
    })
    .await?;
    eventually("the secondary allows ads", PATIENCE, async || {
        let allowance = Allowance::ask(&regions.secondary.cluster.client, ENDLESS).await?;
        ensure!(allowance.decision != Decision::Pause, "{allowance:?}");
        anyhow::Ok(())
    })
    .await?;
    Ok(caught_up)
}

/// The load is steady, so a backlog is measured in time: it grew by one second each second.
fn drain(drained_ms: u64, took_ms: u64) -> anyhow::Result<String> {
    let ratio = drained_ms / took_ms.max(1);
    let measured = format!("the clicks of {drained_ms} ms drained in {took_ms} ms, {ratio} times as fast");
    ensure!(ratio >= DRAIN_RATIO_MIN, "{measured}");
    Ok(measured)
}

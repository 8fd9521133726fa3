//! The timers of a replica: its heartbeats as a leader, and its proofs of freshness.
//!
//! The timers of all groups of a node count from one origin. So the node wakes once for all of them, and their calls
//! share bundles. openraft's own timer for heartbeats is off, because each group's has another phase.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use crate::fail_stop::FailStopOnPanic;
use crate::group::group_core::GroupCore;

/// A late tick does not shift the later ones.
fn ticks_from(origin: Instant, period: Duration) -> Interval {
    let mut ticks = interval_at(origin, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

/// Runs until Raft has stopped.
pub(crate) async fn beat(core: Arc<GroupCore>, origin: Instant, heartbeat: Duration) {
    let _guard = FailStopOnPanic("sending the heartbeats of a group");
    let mut ticks = ticks_from(origin, heartbeat);
    loop {
        ticks.tick().await;
        if core.is_leader() && core.raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}

/// Runs until it is dropped.
pub(crate) async fn prove_freshness(core: Arc<GroupCore>, origin: Instant, period: Duration) {
    let _guard = FailStopOnPanic("proving that a replica is fresh");
    let mut ticks = ticks_from(origin, period);
    loop {
        ticks.tick().await;
        if let Err(error) = core.confirm_fresh().await {
            tracing::debug!(group = core.id.0, %error, "cannot prove that this replica is fresh");
        }
    }
}

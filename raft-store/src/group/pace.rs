//! The timers of a replica: its heartbeats as a leader, and its proofs of freshness.
//!
//! The timers of all groups of a node count from one origin. So the node wakes once for all of them, and their calls
//! share bundles. openraft's own ticks come five times as often as heartbeats, at a random phase. They run only while
//! an election may become due.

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
pub(crate) async fn beat(core: Arc<GroupCore>, origin: Instant, heartbeat: Duration, election_min: Duration) {
    let _guard = FailStopOnPanic("sending the heartbeats of a group");
    let mut ticks = ticks_from(origin, heartbeat);
    loop {
        ticks.tick().await;
        let is_leader = core.is_leader();
        let silent_for = core.leader_heard_at.lock().map(|heard_at| heard_at.elapsed());
        core.raft.runtime_config().tick(!is_leader && may_elect_within(heartbeat, silent_for, election_min));
        if is_leader && core.raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}

/// No follower starts an election before its leader has been silent for `election_min`.
fn may_elect_within(time: Duration, silent_for: Option<Duration>, election_min: Duration) -> bool {
    silent_for.is_none_or(|silent_for| silent_for + time >= election_min)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_wakes_at_the_last_look_before_an_election_can_be_due() {
        let ms = Duration::from_millis;
        let wakes = |silent_ms: Option<u64>| may_elect_within(ms(50), silent_ms.map(ms), ms(150));
        assert_eq!([Some(0), Some(99), Some(100), None].map(wakes), [false, false, true, true]);
    }
}

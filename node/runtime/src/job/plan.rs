//! When a job runs: a pure rule from the outcome of one run to the pause before the next.

use std::time::Duration;

use clicktally_proto::next_move::NextMove;

use crate::halts::Part;
use crate::retry::{Backoff, HALT_PAUSE};

/// Between two runs of a job that is behind. Other sessions that wait for its lock get it meanwhile.
pub(super) const BEHIND_PAUSE: Duration = Duration::from_secs(1);

/// A node's jobs begin at multiples of this time. Waking a thread costs more than most runs, and they share that.
const TICK_MS: u128 = 250;

/// The name and the schedule of a job.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// Names the job in `/readyz`, in metrics and in the node's log output.
    pub(super) part: Part,
    /// Before the first run.
    pub(super) delay: Duration,
    /// From the end of a run to the start of the next.
    pub(super) interval: Duration,
    backoff: Option<Backoff>,
}

impl Plan {
    /// Runs at once, and then after each interval.
    pub const fn every(interval: Duration, part: Part) -> Plan {
        Plan { part, delay: Duration::ZERO, interval, backoff: None }
    }

    /// Waits for one interval before the first run.
    pub const fn delayed(self) -> Plan {
        Plan { delay: self.interval, ..self }
    }

    /// For costly runs: any error is followed by this backoff instead of the interval.
    pub const fn with_backoff(self, backoff: Backoff) -> Plan {
        Plan { backoff: Some(backoff), ..self }
    }

    /// The pause after a run that has left nothing to do: the interval, rounded so that it ends on a shared tick.
    pub fn pause_when_done(&self, now: Duration) -> Duration {
        if self.interval.as_millis() < TICK_MS {
            return self.interval;
        }
        let late_ms = ((now + self.interval).as_millis() + TICK_MS / 2) % TICK_MS;
        self.interval + Duration::from_millis((TICK_MS / 2) as u64) - Duration::from_millis(late_ms as u64)
    }

    /// The pause after so many failed runs in a row. A halted job soon checks whether the operator has acted.
    pub fn pause_after(&self, failures: u32, next_move: NextMove) -> Duration {
        match (self.backoff, next_move) {
            (Some(backoff), _) => backoff.after_failures(failures),
            (None, NextMove::Retry) => self.interval,
            (None, NextMove::Reject | NextMove::Halt) => self.interval.min(HALT_PAUSE),
        }
    }
}

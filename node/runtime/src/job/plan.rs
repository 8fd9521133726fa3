//! When a job runs: a pure rule from the outcome of one run to the pause before the next.

use std::time::Duration;

use clicktally_proto::next_move::NextMove;

use crate::halts::Part;
use crate::retry::{Backoff, HALT_PAUSE};

/// Between two runs of a job that is behind. Other sessions that wait for its lock get it meanwhile.
pub(super) const BEHIND_PAUSE: Duration = Duration::from_secs(1);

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

    /// The pause after so many failed runs in a row. A halted job soon checks whether the operator has acted.
    pub(super) fn pause_after(&self, failures: u32, next_move: NextMove) -> Duration {
        match (self.backoff, next_move) {
            (Some(backoff), _) => backoff.after_failures(failures),
            (None, NextMove::Retry) => self.interval,
            (None, NextMove::Reject | NextMove::Halt) => self.interval.min(HALT_PAUSE),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_halted_job_checks_soon_and_a_costly_one_backs_off() {
        let hourly = Plan::every(3_600 * SECOND, Part::Spool);
        assert_eq!(hourly.pause_after(1, NextMove::Retry), 3_600 * SECOND);
        assert_eq!(hourly.pause_after(1, NextMove::Halt), HALT_PAUSE);
        assert_eq!(Plan::every(SECOND, Part::Spool).pause_after(9, NextMove::Reject), SECOND);
        let costly = hourly.with_backoff(Backoff::growing(60 * SECOND, 200 * SECOND));
        let pauses = [1, 2, 3, u32::MAX].map(|failures| costly.pause_after(failures, NextMove::Halt).as_secs());
        assert_eq!(pauses, [60, 120, 200, 200]);
    }
}

//! Lets the horizon follow the clock, and reports a clock that is far ahead of it.
//!
//! *Reads* and *writes* `audit.horizon`. *Promises*: only the leader of group 0 advances it, so the time of several nodes
//! does not add up. *On restart* the time without a node does not count.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::Database;
use clicktally_database::audit::horizon::{horizon, raise_horizon};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::horizon::Horizon;
use clicktally_proto::text::time::format_time;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

const PART: Part = Part::Job { name: "clock", consequence: "old data is deleted late" };
/// A machine that was off for up to so many days catches up within two weeks, and needs no operator.
const BEHIND_DAYS_MAX: u64 = 40;

/// What an operator must decide, if the horizon will not catch up soon.
pub(crate) fn horizon_fault(horizon: Horizon, now_ms: UnixMillis) -> Option<String> {
    lag(horizon, now_ms).filter(|_| now_ms > horizon.0.saturating_add(BEHIND_DAYS_MAX * DAY_MS))
}

fn lag(Horizon(at_ms): Horizon, now_ms: UnixMillis) -> Option<String> {
    let (now, at) = (format_time(now_ms), format_time(at_ms));
    (now_ms > at_ms).then(|| {
        format!(
            "the clock has jumped to {now}, so data expires as if it were {at}: correct the clock, or, if it is right, \
             run `clicktally archive confirm-clock`"
        )
    })
}

pub(super) struct HorizonSteps {
    database: Database,
    group: Group,
    clock: Arc<dyn Clock>,
    /// The monotonic time of the last step.
    stepped_at: Duration,
    has_warned: bool,
}

impl HorizonSteps {
    pub(super) fn new(database: Database, group: Group, clock: Arc<dyn Clock>) -> HorizonSteps {
        HorizonSteps { stepped_at: clock.monotonic(), database, group, clock, has_warned: false }
    }
}

#[async_trait]
impl Job for HorizonSteps {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(30), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let stored = horizon(&self.database).await.map_err(JobError::retry)?;
        let (now, now_ms) = (self.clock.monotonic(), self.clock.now_ms());
        let ran = now.saturating_sub(std::mem::replace(&mut self.stepped_at, now));
        if self.group.is_leader() {
            raise_horizon(&self.database, stored.advanced(now_ms, ran)).await.map_err(JobError::retry)?;
        }
        let lag = lag(stored, now_ms);
        if let (Some(lag), false) = (&lag, self.has_warned) {
            tracing::warn!("{lag}; otherwise expiry catches up by three days a day");
        }
        self.has_warned = lag.is_some();
        horizon_fault(stored, now_ms).map_or(Ok(Progress::Done), |fault| Err(JobError::halt(fault)))
    }
}

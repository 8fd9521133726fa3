//! An invalid click, and the verdict that it becomes.

use clicktally_proto::charge::Charge;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::verdict::{Verdict, VerdictTier};

use crate::reason::Reason;
use crate::settings::Mode;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    pub click_id: u64,
    pub campaign_id: u64,
    pub event_time_ms: UnixMillis,
    pub shard: u32,
    pub offset: u64,
    /// The event time at which the evidence was complete. It comes from the log, so a replay repeats it.
    pub decided_at_ms: UnixMillis,
    pub reason: Reason,
    /// Only the candidate model found the click. Such a finding never changes money.
    pub is_candidate: bool,
    pub charge: Option<Charge>,
}

impl Finding {
    pub fn is_enforced(&self, mode: Mode) -> bool {
        mode == Mode::Enforce && !self.is_candidate
    }

    /// It has no note of the charge, which depends on the raw topic.
    pub fn verdict(&self, mode: Mode, tier: VerdictTier, judge: &str) -> Verdict {
        let class = self.reason.class();
        let traffic = if self.is_enforced(mode) { class } else { class.observed() };
        Verdict {
            click_id: self.click_id,
            event_time_ms: self.event_time_ms,
            traffic: traffic.into(),
            tier: tier.into(),
            decided_at_ms: self.decided_at_ms,
            reason: self.reason.as_str().to_owned(),
            judge: judge.to_owned(),
            campaign_id: self.campaign_id,
            shard: Some(self.shard),
            offset: Some(self.offset),
            charge: None,
            is_copy: false,
        }
    }
}

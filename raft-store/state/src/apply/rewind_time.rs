//! Discards the future times that the state recorded while a clock was ahead (docs/decisions/100-wrong-clocks.md).
//!
//! A group cannot tell a clock that was corrected from a clock that has fallen behind. So it rewinds only to a minute
//! that has not become final with clicks, and reopens no earlier minute.

use clicktally_proto::command::Outcome;
use clicktally_proto::event_time::{DAY_MS, Minute, UnixMillis};
use clicktally_proto::fault::is_broken;
use clicktally_proto::lease::LEASE_LIFE_MS;

use crate::group_state::GroupState;

/// Minimum lead of the state over Kafka's clock for a rewind. A smaller lead resolves itself, and may be only the skew
/// between two brokers.
const AHEAD_MIN_MS: u64 = 30_000;
/// The command level that brought rewinds.
const REWIND_LEVEL: u16 = 9;

impl GroupState {
    /// Entries that were applied below this level have recorded no final spans, and replay must record none either.
    pub(super) fn may_rewind(&self) -> bool {
        self.common_level() >= REWIND_LEVEL
    }

    /// Whether a shard has counted up to a time that the log's clock has yet to reach.
    pub fn is_ahead_of(&self, now_ms: UnixMillis) -> bool {
        self.shards().values().any(|entry| entry.complete_to_ms > now_ms.saturating_add(AHEAD_MIN_MS))
    }

    /// Whether `RewindTime` would change the group.
    pub fn is_rewind_due(&self, now_ms: UnixMillis) -> bool {
        let is_free = self.windows.final_spans.is_free(Minute::of(now_ms)) || is_broken("rewind-reopens-counts");
        self.is_ahead_of(now_ms) && self.may_rewind() && is_free && !is_broken("future-time-kept")
    }

    pub(super) fn rewind_time(&mut self, now_ms: UnixMillis) -> Outcome {
        if !self.is_rewind_due(now_ms) {
            return Outcome::AlreadyApplied;
        }
        let (rules, minute) = (self.event_time(), Minute::of(now_ms));
        let left_ms = self.complete_to_ms();
        self.shards.rewind(minute.start_ms().saturating_add(rules.allowed_lateness_ms), now_ms);
        self.windows.reopen(rules, self.watermark_ms(), Minute::of(now_ms.saturating_add(DAY_MS)));
        // End the leases that were dated by the wrong clock. Their holders stop serving within one lease lifetime
        // anyway.
        self.escrow.end_after(now_ms.saturating_add(2 * LEASE_LIFE_MS.end()));
        self.regions.rewind(now_ms);
        let newest = Minute::of(rules.newest_ms(now_ms));
        for campaign_id in Vec::from_iter(self.campaigns().keys().copied()) {
            if let Some(delivered) = self.catalogue.delivered_mut(campaign_id) {
                delivered.rewind(left_ms, now_ms, newest);
            }
            self.change_account(campaign_id, |account, _| account.forget_quarters_after(newest));
            self.bill_again(campaign_id);
        }
        Outcome::Done
    }
}

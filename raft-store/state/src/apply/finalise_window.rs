//! The life of windows, driven by the group's watermark: fire, finalise, evict.

use clicktally_proto::fault::is_broken;

use crate::group_state::GroupState;
use crate::limits::HeldState;

impl GroupState {
    pub(super) fn advance_watermark(&mut self, index: u64) {
        if self.may_rewind() {
            self.windows.final_spans.begin(self.event_time().final_before(self.watermark_ms()));
        }
        self.shards.advance_watermark();
        let (rules, watermark_ms) = (self.event_time(), self.watermark_ms());
        if self.windows.pass(index, rules, watermark_ms) {
            self.publication.revised(index);
        }
        self.evict_windows();
    }

    /// Evicts each final window that is published and whose retention for readers is over. While memory is short,
    /// published windows are evicted at once ([`crate::room`]).
    pub(super) fn evict_windows(&mut self) {
        let rules = self.event_time();
        let (watermark_ms, published) = (self.watermark_ms(), self.published_revision());
        let (grace_bytes_max, seen, texts) = (self.grace_bytes_max(), self.seen.charge(), self.id_texts.charge());
        self.windows.evict(|minute, window, cells| {
            let is_published = window.final_at.is_some_and(|revision| revision <= published);
            let is_published = is_published || (is_broken("evicted-unpublished") && window.final_at.is_some());
            let is_short_of_room = || HeldState { cells, seen, texts }.bytes() > grace_bytes_max;
            is_published && (rules.is_evictable(minute, watermark_ms) || is_short_of_room())
        });
        // Keep the string ids of minutes that are not final, because clicks for them may still arrive.
        let final_before = rules.final_before(watermark_ms);
        let first_held = self.windows().keys().next().copied();
        self.id_texts.forget(first_held.map_or(final_before, |first| first.min(final_before)));
    }
}

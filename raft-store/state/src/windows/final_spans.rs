//! The minutes that may have become final with clicks. Their rows are absolute, so such a minute must never open again.
//! A minute between two spans has had no click, and may open again after a clock was ahead.

use std::ops::Range;

use clicktally_proto::event_time::Minute;

use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};

const SPANS: Field<Vec<Range<Minute>>> = Field { tag: Tag::FinalSpans, before: Vec::new };
/// Beyond that, the two closest spans become one.
const SPANS_MAX: usize = 32;
/// A gap is closed 35 days after its end, because a clock that shows a time in it is then behind, and not corrected.
const GAP_KEPT_MINUTES: u32 = 35 * 24 * 60;

/// The spans of minutes that became final with clicks, sorted and disjoint. Empty while a member may run a build that
/// records none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FinalSpans(Vec<Range<Minute>>);

impl FinalSpans {
    /// Nothing is known about the minutes that are final already, so they make the first span.
    pub(crate) fn begin(&mut self, final_before: Minute) {
        if self.0.is_empty() && final_before > Minute(0) {
            self.0.push(Minute(0)..final_before);
        }
    }

    /// Records a minute that has become final. Minutes must come in order. It does nothing before
    /// [`FinalSpans::begin`].
    pub(crate) fn add(&mut self, minute: Minute) {
        let (spans, end) = (&mut self.0, Minute(minute.0.saturating_add(1)));
        match spans.last_mut() {
            None => return,
            Some(last) if minute <= last.end => last.end = last.end.max(end),
            Some(_) => spans.push(minute..end),
        }
        let is_old = spans.get(1).is_some_and(|second| second.start.0.saturating_add(GAP_KEPT_MINUTES) < minute.0);
        let gap_before = |span: &usize| spans[*span].start.0 - spans[span - 1].end.0;
        let closest = (1..spans.len()).min_by_key(gap_before).filter(|_| spans.len() > SPANS_MAX);
        if let Some(later) = is_old.then_some(1).or(closest) {
            spans[later - 1].end = spans.remove(later).end;
        }
    }

    /// Whether the minute is known to have no clicks in a final window, so that a rewind may reopen it.
    pub(crate) fn is_free(&self, minute: Minute) -> bool {
        !self.0.is_empty() && self.0.iter().all(|span| !span.contains(&minute))
    }

    pub(crate) fn forget_from(&mut self, minute: Minute) {
        self.0.retain(|span| span.start < minute);
    }

    pub(super) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        head.put_if_set(&SPANS, &self.0)
    }

    pub(super) fn take(head: &mut HeadReader) -> Result<FinalSpans, HeadError> {
        head.take_if_set(&SPANS).map(FinalSpans)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_widest_recent_gap_stays_free_however_many_minutes_follow() {
        let mut spans = FinalSpans::default();
        assert!(!spans.is_free(Minute(5)));
        spans.begin(Minute(10));
        (0..200).for_each(|step| spans.add(Minute(1_000 + 3 * step)));
        assert_eq!(spans.0.len(), SPANS_MAX);
        assert_eq!([9, 10, 999, 1_000].map(|minute| spans.is_free(Minute(minute))), [false, true, true, false]);
        spans.add(Minute(1_001 + GAP_KEPT_MINUTES));
        assert_eq!([500, 2_000].map(|minute| spans.is_free(Minute(minute))), [false, true]);
    }
}

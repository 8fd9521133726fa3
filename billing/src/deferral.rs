//! When a final day is billed again for its late clicks. Pure.
//!
//! A run costs as much as a whole day, however few clicks are new, and senders may retry for a week. So a steady
//! trickle of late clicks would make eight days due every night. Each day therefore has its own weeks, counted from its
//! end, and a small number of late clicks waits for the end of the week. In any night, only one of the last eight days
//! ends a week.

use clicktally_attribution::WINDOW_DAYS_MAX;
use clicktally_database::Day;
use clicktally_database::billing::deferral::ChangeSinceRun;
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::fault::is_broken;

const WEEK_MS: u64 = 7 * DAY_MS;
/// Late records may wait up to this percentage of the day's clicks, or up to [`FEW_RECORDS`] if that is more.
const FEW_PERCENT: u64 = 1;
const FEW_RECORDS: u64 = 1_000;
/// Margin before a day's data expires: time for the run at the end of a week, and for one retry.
const SPARE_MS: u64 = 2 * DAY_MS;

/// The limits within which late clicks may wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deferral {
    /// For how many days the data that a day's run and attribution need is retained.
    kept_days: u32,
    /// Days up to and including this one are never deferred.
    demanded_through: Option<Day>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Turn {
    Now,
    WeekEnded,
    Later,
}

/// How many whole weeks have passed since the end of the day.
pub(crate) fn weeks_after(day: Day, at_ms: UnixMillis) -> u64 {
    at_ms.saturating_sub(day.end_ms()) / WEEK_MS
}

impl Deferral {
    /// `personal_days` is the archive's retention of user ids; `None` is unlimited. The attribution of a day needs user
    /// ids for its whole window.
    pub fn new(minutes_kept_days: u16, personal_days: Option<u32>, demanded_through: Option<Day>) -> Deferral {
        let attributed_days = personal_days.map_or(u32::MAX, |days| days.saturating_sub(WINDOW_DAYS_MAX));
        Deferral { kept_days: attributed_days.min(minutes_kept_days.into()), demanded_through }
    }

    /// Whether days are kept long enough for their late clicks to wait at all.
    pub fn is_possible(self) -> bool {
        DAY_MS + WEEK_MS + SPARE_MS <= u64::from(self.kept_days) * DAY_MS
    }

    /// Decides whether a final day with changes is billed again now or later.
    pub fn turn(self, day: Day, change: ChangeSinceRun, now_ms: UnixMillis) -> Turn {
        let are_few = change.late_records <= FEW_RECORDS.max(change.counted_clicks / 100 * FEW_PERCENT);
        let billed_ms = if is_broken("deferred-for-ever") { now_ms } else { change.computed_at_ms.min(now_ms) };
        let week_end_ms = day.end_ms() + (weeks_after(day, billed_ms) + 1) * WEEK_MS;
        let expires_ms = day.start_ms() + u64::from(self.kept_days) * DAY_MS;
        if change.has_other_changes || !are_few || Some(day) <= self.demanded_through {
            Turn::Now
        } else if now_ms >= week_end_ms {
            Turn::WeekEnded
        } else if week_end_ms + SPARE_MS > expires_ms {
            Turn::Now
        } else {
            Turn::Later
        }
    }
}

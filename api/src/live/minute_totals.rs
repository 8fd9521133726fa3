//! The clicks of the latest minutes, over all ads, and how final each number is.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::event_time::Minute;
use clicktally_proto::text::time::format_time;
use clicktally_state::windows::Window;
use serde::Serialize;
use utoipa::ToSchema;

use crate::queries::group_view::GroupView;
use crate::queries::minute_range::MinuteRange;

/// Minutes that are over. The replicas hold them for longer, so a group may be some minutes ahead of the slowest.
pub const MINUTES_OVER: u32 = 12;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct MinuteTotal {
    pub start: String,
    /// Null if a group no longer has the minute in memory.
    pub clicks: Option<u64>,
    /// open, fired, corrected or final.
    pub state: &'static str,
}

/// Remembers the sums of windows that have not changed, because a sum reads all cells of a window.
#[derive(Debug, Default)]
pub struct MinuteTotals {
    /// By the group's number. A weak pointer keeps no window in memory, and no other window gets its address.
    known: BTreeMap<(usize, Minute), (Weak<Window>, u64)>,
}

impl MinuteTotals {
    /// The minutes that are over by the lowest watermark, and the one that is not.
    pub fn range(lowest_watermark: Minute) -> MinuteRange {
        MinuteRange {
            from: Minute(lowest_watermark.0.saturating_sub(MINUTES_OVER)),
            to: Minute(lowest_watermark.0.saturating_add(1)),
        }
    }

    /// `views`: those of all groups, over the range. Reads each cell of windows that have changed.
    pub fn of(&mut self, views: &[GroupView], range: MinuteRange) -> Vec<MinuteTotal> {
        let held = std::mem::take(&mut self.known);
        let mut total = |minute: Minute| {
            let mut clicks = Some(0_u64);
            for (group, view) in views.iter().enumerate() {
                let Some(window) = view.windows.get(&minute) else {
                    clicks = clicks.filter(|_| view.covers(minute));
                    continue;
                };
                let sum = match held.get(&(group, minute)) {
                    Some((known, sum)) if std::ptr::eq(known.as_ptr(), Arc::as_ptr(window)) => *sum,
                    _ => window.cells().fold(0, |sum: u64, (_, cell)| sum.saturating_add(cell.clicks())),
                };
                self.known.insert((group, minute), (Arc::downgrade(window), sum));
                let marks = view.marks.get(&minute).into_iter().flat_map(|marked| marked.cells.values());
                let valid = marks.fold(sum, |valid, mark| valid.saturating_sub(mark.clicks));
                clicks = clicks.map(|clicks| clicks.saturating_add(valid));
            }
            let least_final = views.iter().map(|view| view.state(minute)).min().unwrap_or(WindowState::Unspecified);
            MinuteTotal { start: format_time(minute.start_ms()), clicks, state: least_final.as_str() }
        };
        range.minutes().map(&mut total).collect()
    }
}

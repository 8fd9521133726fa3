//! What the local replica of one group holds of a range of minutes. The copy takes pointers, not cells.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::event_time::{EventTimeRules, Minute, UnixMillis};
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::region::RegionProgress;
use clicktally_raft_store::group::Group;
use clicktally_state::marks::MarkedMinute;
use clicktally_state::windows::Window;

use super::minute_range::MinuteRange;

#[derive(Debug, Clone)]
pub struct GroupView {
    pub group: GroupId,
    /// The index of the last entry of its log that the replica has applied.
    pub applied: u64,
    pub rules: EventTimeRules,
    pub watermark_ms: UnixMillis,
    pub complete_to_ms: UnixMillis,
    /// The secondaries that the group waits for. `complete_to_ms` includes them.
    pub regions: Vec<RegionProgress>,
    pub staleness: Option<Duration>,
    pub windows: BTreeMap<Minute, Arc<Window>>,
    /// The clicks of those windows that live verdicts have made invalid.
    pub marks: BTreeMap<Minute, Arc<MarkedMinute>>,
}

impl GroupView {
    pub fn of(group: &Group, range: MinuteRange) -> GroupView {
        // Read the staleness first: what is read after it is at least as fresh.
        let staleness = group.staleness();
        group.read_at(|state, applied| GroupView {
            group: group.id(),
            applied,
            rules: state.settings().map(|settings| settings.event_time).unwrap_or_default(),
            watermark_ms: state.watermark_ms(),
            complete_to_ms: state.complete_to_everywhere_ms(),
            regions: state.regions().into_iter().filter(|region| region.is_expected).collect(),
            staleness,
            windows: state
                .windows()
                .range(range.from..range.to)
                .map(|(minute, window)| (*minute, Arc::clone(window)))
                .collect(),
            marks: state
                .windows()
                .range(range.from..range.to)
                .filter_map(|(minute, _)| Some((*minute, Arc::clone(state.marks().get(minute)?))))
                .collect(),
        })
    }

    /// Whether this view alone answers for the minute: it holds the window, or the minute is not final and therefore
    /// empty. A final window may have left before its time of grace, for want of room.
    pub fn covers(&self, minute: Minute) -> bool {
        self.windows.contains_key(&minute) || !self.rules.is_final(minute, self.watermark_ms)
    }

    /// The state of the least final minute.
    pub fn least_final(&self, range: MinuteRange) -> WindowState {
        // Most minutes of a range that goes on for long are alike.
        if !self.rules.has_fired(Minute(range.to.0.saturating_sub(1)), self.watermark_ms) {
            return WindowState::Unspecified;
        }
        let first = self.rules.final_before(self.watermark_ms).clamp(range.from, range.to);
        (first.0..range.to.0).map(|minute| self.state(Minute(minute))).min().unwrap_or(WindowState::Final)
    }

    pub fn state(&self, minute: Minute) -> WindowState {
        if let Some(window) = self.windows.get(&minute) {
            return window.state();
        }
        if self.rules.is_final(minute, self.watermark_ms) {
            WindowState::Final
        } else if self.rules.has_fired(minute, self.watermark_ms) {
            WindowState::Fired
        } else {
            WindowState::Unspecified
        }
    }
}

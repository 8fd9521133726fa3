//! The clicks that the stream counted as valid and that verdicts have made invalid since, by minute and cell.
//!
//! A window keeps what the stream has counted, because it may be final or evicted when a verdict arrives. Readers
//! subtract the marks instead. A cell has a mark only if one of its clicks was judged, so the limit on judged clicks
//! also bounds the marks.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::counts::cell_counts::CellId;
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use crate::check::{BrokenInvariant, require};

/// All marked clicks of one cell and minute. A mark that returns to 0 stays, so that it replaces its stored copy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    pub clicks: u64,
    /// What the stream has charged for these clicks.
    pub micros: Micros,
    /// Log index of the entry that changed it last.
    pub changed_at: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MarkedMinute {
    pub cells: BTreeMap<CellId, Mark>,
    /// The highest [`Mark::changed_at`] of its cells.
    pub changed_at: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Marks {
    pub(crate) minutes: BTreeMap<Minute, Arc<MarkedMinute>>,
}

/// A mark in a snapshot.
pub(crate) type Entry = (Minute, CellId, Mark);

impl Marks {
    /// Adds clicks that turn invalid, or with negative numbers removes clicks that turn valid again. A mark stops at
    /// 0, because a verdict of an earlier release left none.
    pub(crate) fn note(&mut self, index: u64, minute: Minute, cell_id: CellId, clicks: i64, micros: Micros) {
        let marked = Arc::make_mut(self.minutes.entry(minute).or_default());
        marked.changed_at = index;
        let mark = marked.cells.entry(cell_id).or_default();
        let clicks = mark.clicks.saturating_add_signed(clicks);
        let micros = if clicks == 0 { 0 } else { mark.micros.saturating_add(micros).max(0) };
        *mark = Mark { clicks, micros, changed_at: index };
    }

    pub(crate) fn forget_before(&mut self, minute: Minute) {
        self.minutes = self.minutes.split_off(&minute);
    }

    /// All marks, ordered by minute and cell.
    pub(crate) fn all(&self) -> impl Iterator<Item = Entry> {
        let minutes = self.minutes.iter();
        minutes.flat_map(|(minute, marked)| marked.cells.iter().map(move |(id, mark)| (*minute, *id, *mark)))
    }

    /// Adds a mark of a snapshot. Returns `false` if its cell had one already.
    pub(crate) fn restore(&mut self, (minute, cell_id, mark): Entry) -> bool {
        let marked = Arc::make_mut(self.minutes.entry(minute).or_default());
        marked.changed_at = marked.changed_at.max(mark.changed_at);
        marked.cells.insert(cell_id, mark).is_none()
    }

    pub(crate) fn check(&self) -> Result<(), BrokenInvariant> {
        self.all().try_for_each(|(minute, id, mark)| {
            let is_sound = mark.micros == 0 || mark.micros > 0 && mark.clicks > 0;
            require(is_sound, "only marked clicks have a price", || format!("minute {}, {id:?}: {mark:?}", minute.0))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::assert_breaks;

    #[test]
    fn a_mark_follows_its_verdicts_stops_at_zero_and_survives_a_snapshot() {
        let (mut marks, cell) = (Marks::default(), CellId::plain(7, 1));
        for (index, minute, clicks) in [(1, 9, 1), (2, 10, 1), (3, 10, 1), (4, 10, -1), (5, 11, -1)] {
            marks.note(index, Minute(minute), cell, clicks, clicks * 50);
        }
        marks.forget_before(Minute(10));
        let kept = [(Minute(10), 1, 50, 4), (Minute(11), 0, 0, 5)]
            .map(|(minute, clicks, micros, changed_at)| (minute, cell, Mark { clicks, micros, changed_at }));
        assert_eq!(marks.all().collect::<Vec<_>>(), kept);
        marks.check().unwrap();

        let mut restored = Marks::default();
        assert!(marks.all().all(|entry| restored.restore(entry)));
        assert_eq!(restored, marks);
        assert!(!restored.restore((Minute(11), cell, Mark { micros: 1, ..Mark::default() })));
        assert_breaks(restored.check(), "only marked clicks have a price");
    }
}

//! What the staged cells of a run sum to.

use clicktally_archive_file::scan::ScannedCell;

/// Clicks over all shards, for the run's row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct StagedTotals {
    pub(super) clicks: u64,
    pub(super) invalid_clicks: u64,
    pub(super) sophisticated_clicks: u64,
    pub(super) judged_clicks: u64,
    pub(super) collisions: u64,
    pub(super) duplicates: u64,
    pub(super) conflicts: u64,
}

impl StagedTotals {
    pub(super) fn add(&mut self, cells: &[ScannedCell]) {
        for cell in cells {
            self.clicks += u64::from(cell.clicks);
            self.invalid_clicks += u64::from(cell.invalid_clicks);
            self.sophisticated_clicks += u64::from(cell.sophisticated_clicks);
            self.judged_clicks += u64::from(cell.judged_clicks);
            self.collisions += u64::from(cell.collisions);
            self.duplicates += u64::from(cell.duplicates);
            self.conflicts += u64::from(cell.conflicts);
        }
        assert!(self.conflicts <= self.duplicates, "only a duplicate can conflict with the first copy");
    }
}

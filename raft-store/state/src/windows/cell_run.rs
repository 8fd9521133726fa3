//! A run has sorted cells of one minute in columns: the cells of one checkpoint, or the sum of several. A run is
//! immutable, so readers and snapshots of a window share it.
//!
//! Merging walks through the runs in order. That is several times faster than looking each cell up in a table larger
//! than the processor's cache (`docs/decisions/016-runs-of-cells.md`).

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use clicktally_proto::counts::cell_block::PackedWindow;
use clicktally_proto::counts::cell_counts::CellId;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::window_cells::{Cursor, WindowCells};
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::money::Micros;
use prefetch_index::prefetch_index;

use crate::windows::campaign_sums::{CampaignSums, cells_of_campaign};
use crate::windows::cell::Cell;
use crate::windows::run_cells::RunCells;

pub(crate) type AdIds = (CampaignId, AdId);

/// The bytes charged for a cell without invalid clicks, costs and users: its ids, dimensions, clicks, spend and
/// revision. Dimensions, spend and revision are charged even where the run does not store them.
pub const CELL_BYTES: u64 =
    (size_of::<AdIds>() + size_of::<Dimensions>() + size_of::<u64>() + size_of::<Micros>() + size_of::<u64>()) as u64;

/// A reader fetches so far ahead in each column.
const PREFETCHED_CELLS: usize = 16;

#[derive(PartialEq, Eq)]
pub(crate) struct CellRun {
    cells: RunCells,
    /// One amount for each cell, or empty if no cell cost anything.
    spend_micros: Vec<Micros>,
    /// The index of the newest log entry that changed any of these cells.
    newest: u64,
    /// The index of the newest log entry for each cell, or empty if it is `newest` for all cells.
    changed_at: Vec<u64>,
    /// The charge of the run. Merged runs are never charged more than they were before.
    bytes: u64,
    sums: CampaignSums,
}

impl fmt::Debug for CellRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CellRun({} cells, changed up to {})", self.len(), self.newest)
    }
}

impl CellRun {
    /// The cells of the checkpoint at log index `newest`. `packed`: the same cells, if they are to be kept in that
    /// form. `spend_micros`: of each cell, or empty if no cell cost anything.
    pub(crate) fn of_checkpoint(
        newest: u64,
        cells: WindowCells,
        packed: Option<PackedWindow>,
        spend_micros: Vec<Micros>,
    ) -> CellRun {
        assert!(spend_micros.is_empty() || spend_micros.len() == cells.len());
        RunBuilder { cells, spend_micros, newest, changed_at: Vec::new() }.sealed_as(packed)
    }

    pub(crate) fn len(&self) -> usize {
        self.cells.len()
    }

    pub(crate) fn has_dimensions(&self) -> bool {
        self.cells.has_dimensions()
    }

    pub(crate) fn newest(&self) -> u64 {
        self.newest
    }

    /// The charged bytes. The rule is the same on every replica ([`crate::limits`]).
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// What the clicks of a campaign cost. Looks at its own cells alone, which the order of a run keeps together.
    pub(crate) fn spend_of_campaign(&self, campaign_id: CampaignId) -> Micros {
        if self.spend_micros.is_empty() {
            return 0;
        }
        let own = cells_of_campaign(&self.cells.get().ids, campaign_id);
        self.spend_micros[own].iter().copied().fold(0, Micros::saturating_add)
    }

    /// What the cells of each campaign add up to. `wanted`: `None` for all campaigns.
    pub(crate) fn sums(&self, wanted: Option<CampaignId>) -> impl Iterator<Item = (CampaignId, Cell)> {
        self.sums.of(&self.cells.get().ids, wanted, |numbers| self.sum(numbers))
    }

    fn sum(&self, numbers: Range<usize>) -> Cell {
        let cells = self.cells.get();
        let (mut sum, mut cursor) = (Cell::default(), Cursor::at(cells, numbers.start));
        numbers.for_each(|_| self.add_next_to(&mut sum, &mut cursor, cells));
        sum
    }

    /// Adds the cell at the cursor to `sum`, and moves on. `cells`: those of this run.
    #[inline(always)]
    fn add_next_to(&self, sum: &mut Cell, cursor: &mut Cursor, cells: &WindowCells) {
        let (Cell { counts, spend_micros, changed_at }, number) = (sum, cursor.number());
        cursor.add_next_to(counts, cells);
        *spend_micros = spend_micros.saturating_add(self.spend_micros.get(number).copied().unwrap_or(0));
        *changed_at = self.changed_at(number).max(*changed_at);
    }

    /// A run with the cells of one ad of one campaign, if the run has any.
    pub(crate) fn only(&self, ids: AdIds) -> Option<CellRun> {
        self.picked(self.numbers_of(ids))
    }

    /// A run with the cells of one campaign, which the order of a run keeps together.
    pub(crate) fn only_campaign(&self, campaign_id: CampaignId) -> Option<CellRun> {
        self.picked(cells_of_campaign(&self.cells.get().ids, campaign_id))
    }

    /// A run with the cells of one ad, which may be in several campaigns. Compares every id of the run.
    pub(crate) fn only_ad(&self, ad_id: AdId) -> Option<CellRun> {
        let is_of_it = |(number, ids): (usize, &AdIds)| (ids.1 == ad_id).then_some(number);
        self.picked(self.cells.get().ids.iter().enumerate().filter_map(is_of_it))
    }

    /// A run with those of these cells that it has. `ids` must rise.
    pub(crate) fn only_cells(&self, ids: &[CellId]) -> Option<CellRun> {
        self.picked(ids.iter().filter_map(|id| self.number_of(*id)))
    }

    fn number_of(&self, id: CellId) -> Option<usize> {
        let own = self.numbers_of((id.campaign_id, id.ad_id));
        if !self.has_dimensions() {
            return (!own.is_empty() && id.dimensions == Dimensions::NONE).then_some(own.start);
        }
        self.cells.get().dimensions[own.clone()].binary_search(&id.dimensions).ok().map(|place| own.start + place)
    }

    fn numbers_of(&self, ids: AdIds) -> Range<usize> {
        let all = &self.cells.get().ids;
        all.partition_point(|held| *held < ids)..all.partition_point(|held| *held <= ids)
    }

    /// The cells that an entry behind this log index has changed.
    pub(crate) fn ids_changed_after(&self, index: u64) -> impl Iterator<Item = CellId> {
        let looked_at = if self.newest > index { self.len() } else { 0 };
        (0..looked_at).filter(move |number| self.changed_at(*number) > index).map(|number| self.cells.get().id(number))
    }

    /// A run with the cells at these positions, which must rise. `None` if there are no positions.
    fn picked(&self, numbers: impl Iterator<Item = usize>) -> Option<CellRun> {
        let rows = numbers.map(|number| (self.cells.get().id(number), self.sum(number..number + 1)));
        Some(CellRun::of_rows(self.newest, 0, rows)).filter(|picked| picked.len() > 0)
    }

    /// The rows must be in order, and none may be newer than `newest`. `room`: how many there may be, or 0.
    #[inline]
    pub(crate) fn of_rows(newest: u64, room: usize, rows: impl Iterator<Item = (CellId, Cell)>) -> CellRun {
        let mut run = RunBuilder::new(newest);
        // Room that is never written costs nothing, and a column that grows is copied.
        run.reserve(room);
        for (id, cell) in rows {
            assert!(run.push(id, cell), "a run is not in order");
        }
        run.sealed()
    }

    /// What its unpacked columns have been given room for, and sketches hold.
    #[cfg(test)]
    pub(super) fn heap_bytes(&self) -> usize {
        self.cells.heap_bytes() + (self.changed_at.capacity() + self.spend_micros.capacity()) * size_of::<u64>()
    }

    #[inline]
    fn changed_at(&self, number: usize) -> u64 {
        self.changed_at.get(number).copied().unwrap_or(self.newest)
    }
}

/// A run that is filled cell by cell.
#[derive(Debug)]
pub(crate) struct RunBuilder {
    cells: WindowCells,
    spend_micros: Vec<Micros>,
    newest: u64,
    changed_at: Vec<u64>,
}

impl RunBuilder {
    pub(crate) fn new(newest: u64) -> RunBuilder {
        RunBuilder { cells: WindowCells::default(), spend_micros: Vec::new(), newest, changed_at: Vec::new() }
    }

    fn reserve(&mut self, cells: usize) {
        self.cells.ids.reserve(cells);
        self.cells.dimensions.reserve(cells);
        self.cells.clicks.reserve(cells);
        self.spend_micros.reserve(cells);
        self.changed_at.reserve(cells);
    }

    /// Appends a cell. Returns `false` and changes nothing if the cell is out of order or newer than the run.
    #[inline(always)]
    pub(crate) fn push(&mut self, id: CellId, cell: Cell) -> bool {
        if !self.cells.ends_before(id) || cell.changed_at > self.newest {
            return false;
        }
        if cell.spend_micros != 0 || !self.spend_micros.is_empty() {
            self.spend_micros.resize(self.cells.len(), 0);
            self.spend_micros.push(cell.spend_micros);
        }
        self.cells.push(id, cell.counts);
        self.changed_at.push(cell.changed_at);
        true
    }

    pub(crate) fn sealed(self) -> CellRun {
        self.sealed_as(None)
    }

    /// Brings each column into its one form, and computes the charge.
    fn sealed_as(self, packed: Option<PackedWindow>) -> CellRun {
        let RunBuilder { cells, spend_micros, newest, changed_at } = self;
        let WindowCells { minute: _, ids, dimensions: _, clicks: _, invalid_clicks, costs, users } = &cells;
        let dense = ids.len() as u64 * CELL_BYTES;
        let sparse =
            size_of_val(invalid_clicks.as_slice()) + size_of_val(costs.as_slice()) + size_of_val(users.as_slice());
        let sketches: usize = users.iter().map(|(_, users)| users.merged_bytes_max()).sum();
        CellRun {
            cells: RunCells::new(cells, packed),
            spend_micros: unless_all(0, spend_micros),
            newest,
            changed_at: unless_all(newest, changed_at),
            bytes: dense + sparse as u64 + sketches as u64,
            sums: CampaignSums::default(),
        }
    }
}

/// The column without spare room, or an empty one if it has only the usual value.
fn unless_all<T: PartialEq>(usual: T, mut column: Vec<T>) -> Vec<T> {
    if column.iter().all(|value| *value == usual) {
        return Vec::new();
    }
    column.shrink_to_fit();
    column
}

/// Walks through all cells of a run, in the order of their ids.
pub(crate) struct RunReader {
    run: Arc<CellRun>,
    /// The cells of a run that stays packed.
    unpacked: Option<WindowCells>,
    cursor: Cursor,
}

impl RunReader {
    pub(crate) fn of(run: Arc<CellRun>) -> RunReader {
        let unpacked = match run.cells.read_once() {
            Cow::Owned(cells) => Some(cells),
            Cow::Borrowed(_) => None,
        };
        RunReader { run, unpacked, cursor: Cursor::default() }
    }

    /// `None` at the end.
    #[inline(always)]
    pub(crate) fn next_id(&self) -> Option<CellId> {
        let cells = self.unpacked.as_ref().unwrap_or_else(|| self.run.cells.get());
        (self.cursor.number() < cells.len()).then(|| cells.id(self.cursor.number()))
    }

    /// There must be a next cell.
    #[inline(always)]
    pub(crate) fn add_next_to(&mut self, sum: &mut Cell) {
        let cells = self.unpacked.as_ref().unwrap_or_else(|| self.run.cells.get());
        // Prefetch explicitly, because the hardware prefetcher cannot track this many columns and runs.
        let ahead = self.cursor.number() + PREFETCHED_CELLS;
        prefetch_index(&cells.ids, ahead);
        prefetch_index(&cells.dimensions, ahead);
        prefetch_index(&cells.clicks, ahead);
        self.run.add_next_to(sum, &mut self.cursor, cells);
    }
}

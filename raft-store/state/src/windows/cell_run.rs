//! A run has sorted cells of one minute in columns: the cells of one checkpoint, or the sum of several. A run is
//! immutable, so readers and snapshots of a window share it.
//!
//! Merging walks through the runs in order. That is several times faster than looking each cell up in a table larger
//! than the processor's cache (`docs/decisions/016-runs-of-cells.md`).

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;

use clicktally_proto::counts::cell_counts::{CellId, Counts};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::window_cells::{Sparse, WindowCells};
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::{Mutant, is_broken};
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::money::Micros;

use crate::windows::campaign_sums::CampaignSums;
use crate::windows::cell::Cell;
use crate::windows::merge_plan::MergePlan;

pub(crate) type AdIds = (CampaignId, AdId);

/// The bytes charged for a cell without invalid clicks, costs and users: its ids, dimensions, clicks, spend and
/// revision. Dimensions, spend and revision are charged even where the run does not store them.
pub const CELL_BYTES: u64 =
    (size_of::<AdIds>() + size_of::<Dimensions>() + size_of::<u64>() + size_of::<Micros>() + size_of::<u64>()) as u64;

/// Equal runs are equal in memory, because each value is stored in one form only.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct CellRun {
    /// Their `minute` is unused, because the window has it.
    cells: WindowCells,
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
    /// The cells of the checkpoint at log index `newest`, with the spend of each cell.
    pub(crate) fn of_checkpoint(newest: u64, cells: WindowCells, spend_micros: Vec<Micros>) -> CellRun {
        assert_eq!(cells.len(), spend_micros.len());
        let cells = WindowCells { minute: Minute::default(), ..cells };
        CellRun { cells, spend_micros, newest, ..CellRun::default() }.sealed()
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
        let first = self.cells.ids.partition_point(|id| id.0 < campaign_id);
        let own = self.cells.ids[first..].iter().take_while(|id| id.0 == campaign_id);
        own.zip(&self.spend_micros[first..]).fold(0, |sum, (_, spend)| sum.saturating_add(*spend))
    }

    /// Yields each campaign with the clicks and the spend of each of its cells.
    pub(crate) fn by_campaign(&self) -> impl Iterator<Item = (CampaignId, impl Iterator<Item = (u64, Micros)>)> {
        let mut next = 0;
        self.cells.ids.chunk_by(|a, b| a.0 == b.0).map(move |ids| {
            let numbers = next..next + ids.len();
            next = numbers.end;
            (ids[0].0, numbers.map(|number| (self.cells.clicks[number], self.spend_of(number))))
        })
    }

    /// What the cells of each campaign add up to. `wanted`: `None` for all campaigns.
    pub(crate) fn sums(&self, wanted: Option<CampaignId>) -> impl Iterator<Item = (CampaignId, Cell)> {
        self.sums.of(&self.cells.ids, wanted, |numbers| self.sum(numbers))
    }

    fn sum(&self, numbers: Range<usize>) -> Cell {
        let (mut sum, mut cursor) = (Cell::default(), Cursor::at(&self.cells, numbers.start));
        for number in numbers {
            sum.counts.merge(&cursor.step(&self.cells));
            sum.spend_micros = sum.spend_micros.saturating_add(self.spend_of(number));
            sum.changed_at = sum.changed_at.max(self.changed_at(number));
        }
        sum
    }

    /// A run with the cells of one ad of one campaign, if the run has any.
    pub(crate) fn only(&self, ids: AdIds) -> Option<CellRun> {
        self.picked(self.numbers_of(ids))
    }

    /// A run with the cells of one campaign, which the order of a run keeps together.
    pub(crate) fn only_campaign(&self, campaign_id: CampaignId) -> Option<CellRun> {
        let first = self.cells.ids.partition_point(|id| id.0 < campaign_id);
        let own = self.cells.ids[first..].iter().take_while(|id| id.0 == campaign_id).count();
        self.picked(first..first + own)
    }

    /// A run with the cells of one ad, which may be in several campaigns. Compares every id of the run.
    pub(crate) fn only_ad(&self, ad_id: AdId) -> Option<CellRun> {
        let is_of_it = |(number, ids): (usize, &AdIds)| (ids.1 == ad_id).then_some(number);
        self.picked(self.cells.ids.iter().enumerate().filter_map(is_of_it))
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
        self.cells.dimensions[own.clone()].binary_search(&id.dimensions).ok().map(|place| own.start + place)
    }

    fn numbers_of(&self, ids: AdIds) -> Range<usize> {
        self.cells.ids.partition_point(|held| *held < ids)..self.cells.ids.partition_point(|held| *held <= ids)
    }

    /// The cells that an entry behind this log index has changed.
    pub(crate) fn ids_changed_after(&self, index: u64) -> impl Iterator<Item = CellId> {
        let looked_at = if self.newest > index { self.len() } else { 0 };
        (0..looked_at).filter(move |number| self.changed_at(*number) > index).map(|number| self.cells.id(number))
    }

    /// A run with the cells at these positions, which must rise. `None` if there are no positions.
    fn picked(&self, numbers: impl Iterator<Item = usize>) -> Option<CellRun> {
        let mut picked = CellRun::begun(self.newest);
        for number in numbers {
            let row = self.next_row(&mut Cursor::at(&self.cells, number));
            let is_behind = row.is_some_and(|(id, cell)| picked.restore(id, cell));
            assert!(is_behind, "a run is not in order");
        }
        (picked.len() > 0).then(|| picked.sealed())
    }

    /// The cells in the order of their ids.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (CellId, Cell)> {
        let mut cursor = Cursor::default();
        std::iter::from_fn(move || self.next_row(&mut cursor))
    }

    /// Returns the cell at the cursor and moves the cursor on. `None` at the end.
    #[inline]
    pub(crate) fn next_row(&self, cursor: &mut Cursor) -> Option<(CellId, Cell)> {
        let number = cursor.number;
        if number == self.len() {
            return None;
        }
        let id = self.cells.id(number);
        let counts = cursor.step(&self.cells);
        let cell = Cell { counts, spend_micros: self.spend_of(number), changed_at: self.changed_at(number) };
        Some((id, cell))
    }

    /// An empty run, to be filled by [`CellRun::restore`].
    pub(crate) fn begun(newest: u64) -> CellRun {
        CellRun { newest, ..CellRun::default() }
    }

    /// Appends a cell of a snapshot. Returns `false` and changes nothing if the cell is out of order or newer than the
    /// run.
    pub(crate) fn restore(&mut self, id: CellId, cell: Cell) -> bool {
        if self.cells.last_id().is_some_and(|last| last >= id) || cell.changed_at > self.newest {
            return false;
        }
        self.cells.push(id, cell.counts);
        self.spend_micros.push(cell.spend_micros);
        self.changed_at.push(cell.changed_at);
        true
    }

    /// Brings a run that was built cell by cell into its one form, and computes its charge.
    pub(crate) fn sealed(mut self) -> CellRun {
        if self.spend_micros.iter().all(|spend| *spend == 0) {
            self.spend_micros = Vec::new();
        }
        if self.changed_at.iter().all(|changed_at| *changed_at == self.newest) {
            self.changed_at = Vec::new();
        }
        let WindowCells { minute: _, ids, dimensions, clicks, invalid_clicks, costs, users } = &mut self.cells;
        ids.shrink_to_fit();
        dimensions.shrink_to_fit();
        clicks.shrink_to_fit();
        invalid_clicks.shrink_to_fit();
        costs.shrink_to_fit();
        users.shrink_to_fit();
        self.spend_micros.shrink_to_fit();
        self.changed_at.shrink_to_fit();
        let dense = ids.len() as u64 * CELL_BYTES;
        let sparse =
            size_of_val(invalid_clicks.as_slice()) + size_of_val(costs.as_slice()) + size_of_val(users.as_slice());
        let sketches: usize = users.iter().map(|(_, users)| users.merged_bytes_max()).sum();
        self.bytes = dense + sparse as u64 + sketches as u64;
        self
    }

    /// The sum of the runs, by the merge law of [`Counts::merge`]. Their order does not matter.
    pub(crate) fn merge(runs: &[&CellRun]) -> CellRun {
        let all_cells: Vec<&WindowCells> = runs.iter().map(|run| &run.cells).collect();
        let plan = MergePlan::of(&all_cells);
        let has_dimensions = runs.iter().any(|run| run.has_dimensions());
        let add_clicks = |a: u64, b| if is_broken(Mutant::MergeReplaces) { b } else { a.saturating_add(b) };
        let cells = WindowCells {
            minute: Minute::default(),
            ids: plan.ids().iter().map(|id| (id.campaign_id, id.ad_id)).collect(),
            dimensions: if has_dimensions { plan.ids().iter().map(|id| id.dimensions).collect() } else { Vec::new() },
            clicks: plan.dense(all_cells.iter().map(|cells| &cells.clicks), add_clicks),
            invalid_clicks: plan.sparse(|cells| &cells.invalid_clicks, |a, b| *a = a.saturating_add(*b)),
            costs: plan.sparse(|cells| &cells.costs, |a, b| a.merge(*b)),
            users: plan.sparse(|cells| &cells.users, |a, b| a.merge(b)),
        };
        let spend_micros = plan.dense(runs.iter().map(|run| &run.spend_micros), Micros::saturating_add);
        let changed_at = plan.dense(runs.iter().map(|run| run.changes()), u64::max);
        let newest = runs.iter().map(|run| run.newest).max().unwrap_or_default();
        CellRun { cells, spend_micros, newest, changed_at, ..CellRun::default() }.sealed()
    }

    /// The index of the newest log entry of each cell.
    fn changes(&self) -> Cow<'_, [u64]> {
        if self.changed_at.is_empty() { vec![self.newest; self.len()].into() } else { Cow::Borrowed(&self.changed_at) }
    }

    #[inline]
    fn changed_at(&self, number: usize) -> u64 {
        if self.changed_at.is_empty() { self.newest } else { self.changed_at[number] }
    }

    #[inline]
    fn spend_of(&self, number: usize) -> Micros {
        if self.spend_micros.is_empty() { 0 } else { self.spend_micros[number] }
    }
}

/// A position in a run, and the matching position in each sparse column.
#[derive(Debug, Default)]
pub(crate) struct Cursor {
    number: usize,
    invalid_clicks: usize,
    costs: usize,
    users: usize,
}

impl Cursor {
    fn at(cells: &WindowCells, number: usize) -> Cursor {
        let is_before = |held: u32| (held as usize) < number;
        Cursor {
            number,
            invalid_clicks: cells.invalid_clicks.partition_point(|(held, _)| is_before(*held)),
            costs: cells.costs.partition_point(|(held, _)| is_before(*held)),
            users: cells.users.partition_point(|(held, _)| is_before(*held)),
        }
    }

    #[inline]
    fn step(&mut self, cells: &WindowCells) -> Counts {
        let number = self.number as u32;
        self.number += 1;
        Counts {
            clicks: cells.clicks[number as usize],
            invalid_clicks: take(&cells.invalid_clicks, &mut self.invalid_clicks, number),
            costs: take(&cells.costs, &mut self.costs, number),
            users: take(&cells.users, &mut self.users, number),
        }
    }
}

#[inline]
fn take<T: Clone + Default>(column: &Sparse<T>, at: &mut usize, number: u32) -> T {
    match column.get(*at) {
        Some((held, value)) if *held == number => {
            *at += 1;
            value.clone()
        }
        _ => T::default(),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use clicktally_proto::counts::cell_counts::CostSum;
    use clicktally_proto::counts::user_mark::UserMark;
    use proptest::prelude::*;

    use super::*;

    pub(crate) type Model = BTreeMap<CellId, Cell>;
    pub(crate) type Brought = BTreeMap<CellId, (Counts, Micros)>;

    prop_compose! {
        fn counts()(
            clicks in prop_oneof![4 => 0_u64..5, 1 => u64::MAX - 2..=u64::MAX], invalid_clicks in prop_oneof![3 => Just(0_u64), 1 => 1_u64..3],
            count in prop_oneof![2 => Just(0_u64), 1 => 1_u64..3], users in prop_oneof![2 => Just(0_u16), 3 => 1_u16..9, 1 => 9_u16..1_200], first in 0_u16..3,
        ) -> Counts {
            let costs = if count == 0 { CostSum::default() } else { CostSum { sum_micros: 7, count } };
            let mut counts = Counts { clicks, invalid_clicks, costs, ..Counts::default() };
            (first..first + users).filter_map(|user| UserMark::of(&user.to_le_bytes())).for_each(|mark| counts.users.insert(mark));
            counts
        }
    }

    prop_compose! {
        /// Few ids, so that most meet again.
        pub(crate) fn brought()(
            cells in proptest::collection::btree_map((0_u64..3, 0_u64..9, 0_u32..3), (counts(), 0_i64..3), 1..20),
            is_free in any::<bool>(), is_plain in any::<bool>(),
        ) -> Brought {
            let cell = |((campaign_id, ad_id, dimensions), (counts, spend))| {
                let dimensions = Dimensions::from_number(if is_plain { 0 } else { dimensions }).unwrap();
                (CellId { campaign_id, ad_id, dimensions }, (counts, if is_free { 0 } else { spend }))
            };
            cells.into_iter().map(cell).collect()
        }
    }

    pub(crate) fn run_of(newest: u64, brought: &Brought) -> CellRun {
        let mut cells = WindowCells::new(Minute(7));
        brought.iter().for_each(|(id, (counts, _))| cells.push(*id, counts.clone()));
        CellRun::of_checkpoint(newest, cells, brought.values().map(|(_, spend)| *spend).collect())
    }

    pub(crate) fn add(model: &mut Model, index: u64, brought: &Brought) {
        for (id, (counts, spend_micros)) in brought {
            let brought = Cell { counts: counts.clone(), spend_micros: *spend_micros, changed_at: index };
            add_cell(model.entry(*id).or_default(), &brought);
        }
    }

    pub(crate) fn add_cell(sum: &mut Cell, cell: &Cell) {
        sum.counts.merge(&cell.counts);
        sum.spend_micros += cell.spend_micros;
        sum.changed_at = sum.changed_at.max(cell.changed_at);
    }

    /// What its columns have been given room for, and sketches hold.
    fn heap_bytes(run: &CellRun) -> usize {
        let WindowCells { minute: _, ids, dimensions, clicks, invalid_clicks, costs, users } = &run.cells;
        ids.capacity() * size_of::<AdIds>()
            + dimensions.capacity() * size_of::<Dimensions>()
            + (clicks.capacity() + run.changed_at.capacity()) * size_of::<u64>()
            + run.spend_micros.capacity() * size_of::<Micros>()
            + invalid_clicks.capacity() * size_of::<(u32, u64)>()
            + costs.capacity() * size_of::<(u32, CostSum)>()
            + users.capacity() * size_of::<(u32, clicktally_proto::counts::user_sketch::UserSketch)>()
            + users.iter().map(|(_, users)| users.heap_bytes()).sum::<usize>()
    }

    proptest! {
        #[test]
        fn two_runs_come_to_what_the_merge_law_says_whichever_is_which(one in brought(), other in brought()) {
            let mut model = Model::new();
            add(&mut model, 3, &one);
            add(&mut model, 5, &other);
            let (one, other) = (run_of(3, &one), run_of(5, &other));
            let merged = CellRun::merge(&[&one, &other]);
            prop_assert_eq!(&CellRun::merge(&[&other, &one]), &merged);
            prop_assert_eq!(merged.rows().collect::<Model>(), model.clone());
            for ids in model.keys().map(|id| (id.campaign_id, id.ad_id)) {
                let own = model.clone().into_iter().filter(|(id, _)| (id.campaign_id, id.ad_id) == ids);
                prop_assert!(merged.only(ids).unwrap().rows().eq(own));
            }
            prop_assert_eq!(merged.only((9, 9)), None);
            prop_assert!(merged.bytes() <= one.bytes() + other.bytes(), "merging needs room");
            prop_assert!(heap_bytes(&merged) as u64 <= merged.bytes());
            let spent: Micros = merged.by_campaign().flat_map(|(_, cells)| cells).map(|(_, spend)| spend).sum();
            prop_assert_eq!(spent, model.values().map(|cell| cell.spend_micros).sum::<Micros>());
            prop_assert_eq!((0..4).map(|campaign| merged.spend_of_campaign(campaign)).sum::<Micros>(), spent);
        }

        #[test]
        fn a_run_comes_back_as_it_was_and_out_of_order_not_at_all(one in brought(), other in brought()) {
            let run = CellRun::merge(&[&run_of(3, &one), &run_of(5, &other)]);
            let mut restored = CellRun::begun(5);
            for (id, cell) in run.rows() {
                prop_assert!(restored.restore(id, cell));
            }
            let (id, cell) = run.rows().last().unwrap();
            prop_assert!(!restored.restore(id, cell.clone()), "the same cell again");
            prop_assert!(!restored.restore(CellId { ad_id: id.ad_id + 1, ..id }, Cell { changed_at: 6, ..cell }), "newer than its run");
            let restored = restored.sealed();
            prop_assert!(heap_bytes(&restored) as u64 <= restored.bytes());
            prop_assert_eq!(restored, run);
        }
    }
}

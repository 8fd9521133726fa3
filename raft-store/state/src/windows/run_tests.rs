//! Runs against a model, in both of their forms.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::cell_counts::{CellId, CostSum, Counts};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_mark::UserMark;
use clicktally_proto::counts::window_cells::WindowCells;
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Micros;
use proptest::prelude::*;

use super::cell::Cell;
use super::cell_run::{CellRun, RunBuilder};
use super::summed_rows::SummedRows;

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

/// A run of an odd index stays packed.
pub(crate) fn run_of(newest: u64, brought: &Brought) -> CellRun {
    let mut cells = WindowCells::new(Minute(7));
    brought.iter().for_each(|(id, (counts, _))| cells.push(*id, counts.clone()));
    let packed = (newest % 2 == 1).then(|| {
        let thrice = [6, 7, 8].map(|minute| WindowCells { minute: Minute(minute), ..cells.clone() });
        CellBlock::pack_compactly(&thrice).into_windows().unwrap().nth(1).unwrap().unwrap().1.unwrap()
    });
    CellRun::of_checkpoint(newest, cells, packed, brought.values().map(|(_, spend)| *spend).collect())
}

fn merged<const RUNS: usize>(runs: [&Arc<CellRun>; RUNS]) -> Arc<CellRun> {
    Arc::new(CellRun::of_rows(6, 100, SummedRows::of(runs.map(Arc::clone))))
}

fn rows(run: &Arc<CellRun>) -> SummedRows {
    SummedRows::of([Arc::clone(run)])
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

proptest! {
    #[test]
    fn two_runs_come_to_what_the_merge_law_says_whichever_is_which(one in brought(), other in brought()) {
        let mut model = Model::new();
        add(&mut model, 3, &one);
        add(&mut model, 6, &other);
        let (one, other) = (Arc::new(run_of(3, &one)), Arc::new(run_of(6, &other)));
        let (merged, swapped) = (merged([&one, &other]), merged([&other, &one]));
        prop_assert_eq!(&swapped, &merged);
        prop_assert_eq!(rows(&merged).collect::<Model>(), model.clone());
        for ids in model.keys().map(|id| (id.campaign_id, id.ad_id)) {
            let own = model.clone().into_iter().filter(|(id, _)| (id.campaign_id, id.ad_id) == ids);
            prop_assert!(rows(&Arc::new(merged.only(ids).unwrap())).eq(own));
        }
        prop_assert_eq!(merged.only((9, 9)), None);
        prop_assert!(merged.bytes() <= one.bytes() + other.bytes(), "merging needs room");
        prop_assert!(merged.heap_bytes() as u64 <= merged.bytes());
        let spent: Micros = model.values().map(|cell| cell.spend_micros).sum();
        prop_assert_eq!((0..4).map(|campaign| merged.spend_of_campaign(campaign)).sum::<Micros>(), spent);
    }

    #[test]
    fn a_run_comes_back_as_it_was_and_out_of_order_not_at_all(one in brought(), other in brought()) {
        let run = merged([&Arc::new(run_of(3, &one)), &Arc::new(run_of(6, &other))]);
        let mut restored = RunBuilder::new(6);
        for (id, cell) in rows(&run) {
            prop_assert!(restored.push(id, cell));
        }
        let (id, cell) = rows(&run).last().unwrap();
        prop_assert!(!restored.push(id, cell.clone()), "the same cell again");
        prop_assert!(!restored.push(CellId { ad_id: id.ad_id + 1, ..id }, Cell { changed_at: 7, ..cell }), "newer than its run");
        let restored = restored.sealed();
        prop_assert!(restored.heap_bytes() as u64 <= restored.bytes());
        prop_assert_eq!(&restored, &*run);
    }

    #[test]
    fn a_run_stays_packed_until_a_reader_searches_it(cells in brought()) {
        let (run, mut model) = (Arc::new(run_of(3, &cells)), Model::new());
        add(&mut model, 3, &cells);
        prop_assert_eq!(rows(&run).collect::<Model>(), model.clone());
        prop_assert!(run.heap_bytes() <= run.len() * size_of::<Micros>(), "a walk has unpacked it");
        prop_assert_eq!(run.only((9, 9)), None);
        prop_assert!((run.len() * 24..=run.bytes() as usize).contains(&run.heap_bytes()));
        prop_assert_eq!(rows(&run).collect::<Model>(), model);
    }
}

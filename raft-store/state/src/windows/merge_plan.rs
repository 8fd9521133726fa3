//! Where the cells of several runs go in their sum. With this plan each column is added up once, in a short loop of its
//! own.

use clicktally_proto::counts::cell_counts::CellId;
use clicktally_proto::counts::key_union::KeyUnion;
use clicktally_proto::counts::window_cells::{Sparse, WindowCells};
use clicktally_proto::radix_sort;

pub(super) struct MergePlan<'a> {
    runs: &'a [&'a WindowCells],
    union: KeyUnion<CellId>,
}

impl<'a> MergePlan<'a> {
    pub(super) fn of(runs: &'a [&'a WindowCells]) -> MergePlan<'a> {
        MergePlan { runs, union: KeyUnion::of(runs) }
    }

    /// The ids of the cells of the sum, in order.
    pub(super) fn ids(&self) -> &[CellId] {
        &self.union.keys
    }

    /// For each run, the number that each of its cells has in the sum.
    fn places(&self) -> impl Iterator<Item = &[u32]> {
        let mut rest = self.union.places.as_slice();
        self.runs.iter().map_while(move |run| rest.split_off(..run.len()))
    }

    /// Adds up columns with a value for each cell, one for each run. An empty column has only default values. `add`
    /// gets the default as its first value where no earlier run has the cell.
    pub(super) fn dense<T: Copy + Default>(
        &self,
        columns: impl Iterator<Item = impl AsRef<[T]>>,
        add: impl Fn(T, T) -> T,
    ) -> Vec<T> {
        let mut merged = Vec::new();
        for (places, column) in self.places().zip(columns).filter(|(_, column)| !column.as_ref().is_empty()) {
            merged.resize(self.ids().len(), T::default());
            for (place, value) in places.iter().zip(column.as_ref()) {
                let held = &mut merged[*place as usize];
                *held = add(*held, *value);
            }
        }
        merged
    }

    /// Adds up a column in which few cells have a value.
    pub(super) fn sparse<T: Clone>(
        &self,
        column_of: fn(&WindowCells) -> &Sparse<T>,
        add: impl Fn(&mut T, &T),
    ) -> Sparse<T> {
        let mut placed: Vec<(u32, &T)> = Vec::new();
        for (places, run) in self.places().zip(self.runs) {
            placed.extend(column_of(run).iter().map(|(number, value)| (places[*number as usize], value)));
        }
        radix_sort::sort_by_key(&mut placed, |(place, _)| place.into());
        let sum = |of_cell: &[(u32, &T)]| {
            let (place, mut sum) = (of_cell[0].0, of_cell[0].1.clone());
            of_cell[1..].iter().for_each(|(_, more)| add(&mut sum, more));
            (place, sum)
        };
        placed.chunk_by(|a, b| a.0 == b.0).map(sum).collect()
    }
}

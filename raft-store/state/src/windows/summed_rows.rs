//! The sum of several runs, cell by cell, by the merge law of `Counts::merge`. It takes no memory for the sum.
//!
//! The next cell is found by a tree of losers (Knuth, The Art of Computer Programming, volume 3, section 5.4.1).

use std::hint::select_unpredictable;
use std::sync::Arc;

use clicktally_proto::counts::cell_counts::{CellId, joined};
use clicktally_proto::fault::is_broken;

use crate::windows::cell::Cell;
use crate::windows::cell_run::{CellRun, RunReader};

/// The next cell of a run, as two numbers that are ordered as the cells are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Head {
    ids: u128,
    /// The dimensions, and below them the number of the run.
    rest: u64,
}

impl Head {
    /// Sentinel of an exhausted run, which sorts after every cell.
    const END: Head = Head { ids: u128::MAX, rest: u64::MAX };

    #[inline(always)]
    fn of(reader: &RunReader, run: usize) -> Head {
        reader.next_id().map_or(Head::END, |id| Head {
            ids: joined((id.campaign_id, id.ad_id)),
            rest: u64::from(id.dimensions.number()) << u32::BITS | run as u64,
        })
    }

    #[inline(always)]
    fn run(self) -> usize {
        self.rest as u32 as usize
    }

    #[inline(always)]
    fn is_same_cell(self, other: Head) -> bool {
        (self.ids == other.ids) & (self.rest >> u32::BITS == other.rest >> u32::BITS)
    }

    /// Returns both heads in ascending order. It is branchless, because the outcome of the comparison is unpredictable.
    #[inline(always)]
    fn in_order(self, other: Head) -> (Head, Head) {
        let (difference, is_less) = self.ids.overflowing_sub(other.ids);
        let is_first = is_less | difference.overflowing_sub((self.rest < other.rest).into()).1;
        let pick = |one: Head, other: Head| Head {
            ids: select_unpredictable(is_first, one.ids, other.ids),
            rest: select_unpredictable(is_first, one.rest, other.rest),
        };
        (pick(self, other), pick(other, self))
    }
}

pub(crate) struct SummedRows {
    readers: Vec<RunReader>,
    first: Head,
    /// The loser at each node. The root is at 1, and the children of a node are at twice its number. The runs are the
    /// leaves, and follow the last node.
    losers: Vec<Head>,
}

impl SummedRows {
    /// Starts the merge of these runs, whose order does not matter.
    pub(crate) fn of(runs: impl IntoIterator<Item = Arc<CellRun>>) -> SummedRows {
        let readers: Vec<RunReader> = runs.into_iter().map(RunReader::of).collect();
        let mut losers = vec![Head::END; readers.len()];
        let mut winners = losers.clone();
        winners.extend(readers.iter().enumerate().map(|(run, reader)| Head::of(reader, run)));
        for node in (1..readers.len()).rev() {
            (winners[node], losers[node]) = winners[2 * node].in_order(winners[2 * node + 1]);
        }
        SummedRows { readers, first: winners.get(1).copied().unwrap_or(Head::END), losers }
    }

    /// Adds the first cell to `sum`, and finds the one that follows.
    #[inline(always)]
    fn take_first(&mut self, sum: &mut Cell) {
        let run = self.first.run();
        let reader = &mut self.readers[run];
        if is_broken("merge-replaces") {
            sum.counts.clicks = 0;
        }
        reader.add_next_to(sum);
        let (mut first, mut node) = (Head::of(reader, run), self.losers.len() + run);
        while node > 1 {
            node /= 2;
            (first, self.losers[node]) = first.in_order(self.losers[node]);
        }
        debug_assert!(self.first.in_order(first).0 == self.first, "a run is not in order");
        self.first = first;
    }
}

impl Iterator for SummedRows {
    type Item = (CellId, Cell);

    #[inline(always)]
    fn next(&mut self) -> Option<(CellId, Cell)> {
        let head = self.first;
        let id = self.readers.get(head.run())?.next_id()?;
        let mut sum = Cell::default();
        loop {
            self.take_first(&mut sum);
            if !self.first.is_same_cell(head) {
                return Some((id, sum));
            }
        }
    }
}

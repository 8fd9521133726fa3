//! The cells of one minute as runs, oldest first. Each checkpoint adds a run, and some runs are merged now and then.
//!
//! A replica merges runs as late as possible. Without readers it needs to sum cells up only to bound their memory. A
//! reader merges what it reads, outside the lock. Two rules bound the delay. They are part of apply, so every replica
//! must decide the same, and snapshots therefore keep the runs apart:
//!
//! 1. If all runs together have [`NEWER_MAX`] + 1 times the cells of the oldest run, they are merged into one. This
//!    bounds the memory of a minute, and each cell is merged a logarithmic number of times. The bound is exceeded for
//!    a moment if many windows are due with one checkpoint ([`MergeAllowance`]). A compact checkpoint merges only once
//!    there are more than [`RUNS_MAX`] runs, because shards that catch up bring one or two runs each.
//! 2. A minute has at most [`RUNS_MAX`] runs. At one more, the newer half is merged, with each older run that is at
//!    most twice as large as all newer ones together.

use std::sync::Arc;

use clicktally_proto::counts::cell_counts::CellId;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::identity::shard_key::SALTS;
use clicktally_proto::money::Micros;

use crate::windows::cell::Cell;
use crate::windows::cell_run::{AdIds, CellRun};
use crate::windows::summed_rows::SummedRows;

/// A higher value saves CPU time and takes more memory.
const NEWER_MAX: usize = 4;
const RUNS_MAX: usize = 32;
const _: () = assert!(RUNS_MAX >= 2 * SALTS as usize, "each shard may be cut in the middle of a minute");

/// Bounds the time of one apply to some milliseconds, however many windows are due together.
pub(crate) const MERGED_PER_APPLY_MAX: usize = 250_000;

/// How many cells one apply may still merge. Its first merge is allowed at any size, so that no merge waits for ever.
#[derive(Debug)]
pub(crate) struct MergeAllowance {
    left: usize,
    is_untouched: bool,
    /// Number of runs that a window may have before the module's first merge rule applies.
    runs_left_alone: usize,
}

impl MergeAllowance {
    pub(crate) fn of_an_apply() -> MergeAllowance {
        MergeAllowance { left: MERGED_PER_APPLY_MAX, is_untouched: true, runs_left_alone: 1 }
    }

    /// The checkpoints of one entry share what is left.
    pub(crate) fn begin_checkpoint(&mut self, is_compact: bool) {
        self.runs_left_alone = if is_compact { RUNS_MAX } else { 1 };
    }

    pub(crate) fn unlimited() -> MergeAllowance {
        MergeAllowance { left: usize::MAX, ..MergeAllowance::of_an_apply() }
    }

    fn take(&mut self, cells: usize) -> bool {
        let is_allowed = self.left >= cells || self.is_untouched;
        if is_allowed {
            self.left = self.left.saturating_sub(cells);
            self.is_untouched = false;
        }
        is_allowed
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct CellRuns {
    runs: Vec<Arc<CellRun>>,
}

/// Compares the cells, and not how they are spread over runs.
impl PartialEq for CellRuns {
    fn eq(&self, other: &CellRuns) -> bool {
        self.cells().eq(other.cells())
    }
}

impl Eq for CellRuns {}

impl CellRuns {
    /// Adds a run, and merges runs as far as `allowance` permits. The next run continues a merge that had to wait.
    pub(crate) fn push(&mut self, run: CellRun, allowance: &mut MergeAllowance) {
        assert!(run.len() > 0, "a run without cells");
        self.runs.push(Arc::new(run));
        let newer: usize = self.runs[1..].iter().map(|run| run.len()).sum();
        if self.runs.len() > allowance.runs_left_alone && newer >= NEWER_MAX * self.runs[0].len() {
            self.merge_from(0, allowance);
        } else if self.runs.len() > RUNS_MAX {
            let mut first = self.runs.len() - RUNS_MAX / 2;
            let mut cells: usize = self.runs[first..].iter().map(|run| run.len()).sum();
            while first > 0 && self.runs[first - 1].len() <= 2 * cells {
                first -= 1;
                cells += self.runs[first].len();
            }
            self.merge_from(first, allowance);
        }
    }

    fn merge_from(&mut self, first: usize, allowance: &mut MergeAllowance) {
        if allowance.take(self.runs[first..].iter().map(|run| run.len()).sum()) {
            let newer = self.runs.split_off(first);
            self.runs.extend(merge_all(newer));
        }
    }

    /// Adds a run of a snapshot without merging.
    pub(crate) fn restore(&mut self, run: CellRun) {
        self.runs.push(Arc::new(run));
    }

    /// Merges all runs into one, if `allowance` permits it.
    pub(crate) fn compact(&mut self, allowance: &mut MergeAllowance) {
        self.merge_from(0, allowance);
    }

    /// Oldest first.
    pub(crate) fn runs(&self) -> &[Arc<CellRun>] {
        &self.runs
    }

    /// The number of cells in all runs. A cell counts once for each run that has it.
    pub(crate) fn held(&self) -> usize {
        self.runs.iter().map(|run| run.len()).sum()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.runs.iter().map(|run| run.bytes()).sum()
    }

    /// The cells of one ad of one campaign. Merges only them.
    pub(crate) fn of(&self, ids: AdIds) -> SummedRows {
        self.summed(|run| run.only(ids))
    }

    /// The cells of an ad in all its campaigns. Compares every id, and merges only the cells of this ad.
    pub(crate) fn of_ad(&self, ad_id: AdId) -> SummedRows {
        self.summed(|run| run.only_ad(ad_id))
    }

    /// The cells of one campaign. Merges only them.
    pub(crate) fn of_campaign(&self, campaign_id: CampaignId) -> SummedRows {
        self.summed(|run| run.only_campaign(campaign_id))
    }

    /// The cells in the order of their ids. Leaves the runs as they are.
    pub(crate) fn cells(&self) -> SummedRows {
        SummedRows::of(self.runs.iter().cloned())
    }

    /// At least the cells that an entry behind this log index has changed, in the order of their ids. Where few
    /// have changed, it merges only them.
    pub(crate) fn changed_after(&self, index: u64) -> SummedRows {
        // Beyond this, a search for each of them in each run takes longer than a merge of all.
        let few = self.held() / self.runs.len().max(1);
        let mut ids: Vec<CellId> =
            self.runs.iter().flat_map(|run| run.ids_changed_after(index)).take(few + 1).collect();
        if ids.len() > few {
            return self.cells();
        }
        ids.sort_unstable();
        ids.dedup();
        self.summed(|run| run.only_cells(&ids))
    }

    fn summed(&self, part_of: impl Fn(&CellRun) -> Option<CellRun>) -> SummedRows {
        SummedRows::of(self.runs.iter().filter_map(|run| part_of(run)).map(Arc::new))
    }

    /// The sum of each campaign in each run.
    pub(crate) fn partial_sums(&self, wanted: Option<CampaignId>) -> impl Iterator<Item = (CampaignId, Cell)> {
        self.runs.iter().flat_map(move |run| run.sums(wanted))
    }

    pub(crate) fn spend_of_campaign(&self, campaign_id: CampaignId) -> Micros {
        self.runs.iter().fold(0, |sum, run| sum.saturating_add(run.spend_of_campaign(campaign_id)))
    }
}

fn merge_all(mut runs: Vec<Arc<CellRun>>) -> Option<Arc<CellRun>> {
    if runs.len() <= 1 {
        return runs.pop();
    }
    let newest = runs.iter().map(|run| run.newest()).max()?;
    Some(Arc::new(CellRun::of_rows(newest, runs.iter().map(|run| run.len()).sum(), SummedRows::of(runs))))
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use clicktally_proto::counts::cell_counts::Counts;
    use proptest::prelude::*;

    use super::*;
    use crate::windows::run_tests::{Model, add, add_cell, brought, run_of};

    /// A click of each of these ads.
    pub(crate) fn run_of_ads(index: u64, ads: impl IntoIterator<Item = u64>) -> CellRun {
        let click = (Counts { clicks: 1, ..Counts::default() }, 0);
        run_of(index, &ads.into_iter().map(|ad_id| (CellId::plain(1, ad_id), click.clone())).collect())
    }

    fn added_up(parts: impl Iterator<Item = (CampaignId, Cell)>) -> BTreeMap<CampaignId, Cell> {
        let mut sums = BTreeMap::new();
        parts.for_each(|(campaign_id, part)| add_cell(sums.entry(campaign_id).or_default(), &part));
        sums
    }

    #[test]
    fn a_correction_of_a_large_minute_merges_only_its_own_cells() {
        let mut runs = CellRuns::default();
        for (index, ads) in [(1, 0..1_000), (2, 5..8), (3, 7..9), (4, 999..1_001)] {
            runs.push(run_of_ads(index, ads), &mut MergeAllowance::of_an_apply());
        }
        let changed = runs.changed_after(2).map(|(id, cell)| (id.ad_id, cell.clicks(), cell.changed_at));
        assert_eq!(changed.collect::<Vec<_>>(), [(7, 3, 3), (8, 2, 3), (999, 2, 4), (1_000, 1, 4)]);
    }

    proptest! {
        /// Windows may be read and shared at any moment.
        #[test]
        fn runs_count_what_was_brought_and_stay_within_their_bounds(
            steps in proptest::collection::vec((brought(), any::<bool>()), 1..80)
        ) {
            let (mut runs, mut model) = (CellRuns::default(), Model::new());
            let mut held: Vec<(CellRuns, Model)> = Vec::new();
            for (index, (brought, is_shared)) in (1..).zip(&steps) {
                runs.push(run_of(index, brought), &mut MergeAllowance::of_an_apply());
                add(&mut model, index, brought);
                prop_assert!(runs.held() <= (NEWER_MAX + 1) * model.len(), "{} cells for {}", runs.held(), model.len());
                prop_assert!(runs.runs().len() <= RUNS_MAX);
                if *is_shared {
                    held.push((runs.clone(), model.clone()));
                }
            }
            held.push((runs, model));
            for (runs, model) in held {
                prop_assert_eq!(runs.cells().collect::<Model>(), model.clone());
                for ids in model.keys().map(|id| (id.campaign_id, id.ad_id)) {
                    let own = model.clone().into_iter().filter(|(id, _)| (id.campaign_id, id.ad_id) == ids);
                    prop_assert!(runs.of(ids).eq(own));
                }
                prop_assert_eq!(runs.of((9, 9)).count(), 0);
                for ad_id in 0..9 {
                    let expected = model.clone().into_iter().filter(|(id, _)| id.ad_id == ad_id);
                    prop_assert!(runs.of_ad(ad_id).eq(expected), "cells of ad {}", ad_id);
                }
                for wanted in [None, Some(0), Some(2), Some(9)] {
                    let cells = model.iter().map(|(id, cell)| (id.campaign_id, cell.clone()));
                    let expected = added_up(cells.filter(|(id, _)| wanted.is_none_or(|wanted| wanted == *id)));
                    prop_assert_eq!(added_up(runs.partial_sums(wanted)), expected);
                }
                let newest = runs.runs().iter().map(|run| run.newest()).max().unwrap();
                for index in newest.saturating_sub(3)..=newest {
                    let changed: Model = runs.changed_after(index).collect();
                    let expected = model.iter().filter(|(id, cell)| cell.changed_at > index || changed.contains_key(id));
                    prop_assert!(changed.iter().eq(expected), "the cells changed after {}", index);
                }
                let mut compact = runs.clone();
                compact.compact(&mut MergeAllowance::unlimited());
                prop_assert_eq!((compact.runs().len(), compact.held()), (1, model.len()));
                prop_assert!(compact.bytes() <= runs.bytes());
                prop_assert_eq!(&compact, &runs);
                for campaign_id in 0..4 {
                    let own = model.clone().into_iter().filter(|(id, _)| id.campaign_id == campaign_id);
                    prop_assert!(runs.of_campaign(campaign_id).eq(own), "cells of campaign {}", campaign_id);
                    let own = model.iter().filter(|(id, _)| id.campaign_id == campaign_id);
                    let spent = own.map(|(_, cell)| cell.spend_micros()).sum::<Micros>();
                    prop_assert_eq!(runs.spend_of_campaign(campaign_id), spent);
                }
            }
        }
    }

    #[test]
    fn compact_checkpoints_are_merged_once_there_are_more_than_two_runs_for_each_shard() {
        let mut runs = CellRuns::default();
        for index in 1..=2 * u64::from(SALTS) + 1 {
            assert_eq!(runs.runs().len() as u64, index - 1);
            runs.push(
                run_of_ads(index, 0..10),
                &mut MergeAllowance { runs_left_alone: RUNS_MAX, ..MergeAllowance::of_an_apply() },
            );
        }
        assert_eq!((runs.runs().len(), runs.held()), (1, 10));
    }

    #[test]
    fn many_small_runs_are_merged_with_each_other_and_not_each_time_with_the_large_one() {
        let mut runs = CellRuns::default();
        runs.push(run_of_ads(1, 0..50_000), &mut MergeAllowance::of_an_apply());
        let large = Arc::as_ptr(&runs.runs()[0]);
        for index in 2..2_000 {
            let small = (0..50).map(|n| (n * 31 + index) % 50_000);
            runs.push(run_of_ads(index, small), &mut MergeAllowance::of_an_apply());
            assert!(runs.runs().len() <= RUNS_MAX);
            assert_eq!(Arc::as_ptr(&runs.runs()[0]), large, "rewritten for {} cells", index * 50);
        }
        assert_eq!(runs.cells().map(|(_, cell)| cell.clicks()).sum::<u64>(), 50_000 + 1_998 * 50);
    }

    #[test]
    fn one_apply_merges_one_large_window_and_leaves_the_next_for_another() {
        let half = MERGED_PER_APPLY_MAX as u64 / 2;
        let run = |index| run_of_ads(index, index * half..(index + 1) * half);
        let mut windows = [CellRuns::default(), CellRuns::default()];
        for index in 0..NEWER_MAX as u64 {
            windows.iter_mut().for_each(|window| window.push(run(index), &mut MergeAllowance::of_an_apply()));
        }
        let mut allowance = MergeAllowance::of_an_apply();
        let last = NEWER_MAX as u64;
        windows.iter_mut().for_each(|window| window.push(run(last), &mut allowance));
        assert_eq!(windows.each_ref().map(|window| window.runs().len()), [1, NEWER_MAX + 1]);
        windows[1].push(run_of_ads(last + 1, 0..1), &mut MergeAllowance::of_an_apply());
        assert_eq!(windows[1].runs().len(), 1);
        assert_eq!(windows[1].held() as u64, (last + 1) * half);
    }

    #[test]
    fn nothing_is_in_no_runs() {
        assert_eq!(CellRuns::default().cells().count(), 0);
        assert_eq!(CellRuns::default().of((1, 1)).count(), 0);
    }
}

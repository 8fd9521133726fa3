//! Ids minted by this cluster: one compressed bitmap for each run (worker and minute of minting) and minute of event
//! time.
//!
//! Nearly all clicks of a run belong to one or two minutes of event time, so a lookup reads one or two bitmaps. When a
//! minute becomes final, its bitmaps are dropped.

use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::shard_key::MintedRun;
use indexmap::IndexMap;

use super::Horizon;
use super::code_set::CodeSet;

/// What a run costs besides its bitmaps: its slot in the table, and its list.
const RUN_BYTES: usize = 56;
/// What a bitmap costs besides its containers' data.
const BITMAP_BYTES: usize = 96;

#[derive(Debug, Default)]
struct Run {
    by_minute: Vec<(Minute, CodeSet)>,
}

#[derive(Debug, Default)]
pub(super) struct MintedIds {
    runs: IndexMap<MintedRun, Run, foldhash::fast::RandomState>,
    /// Index of the previous id's run. The next id usually belongs to the same run, which saves a hash lookup.
    last: usize,
}

impl MintedIds {
    #[inline(always)]
    pub(super) fn insert(&mut self, run: MintedRun, code: u32, minute: Minute, horizon: &Horizon) -> bool {
        // As a rule the run is that of the last id, and has ids of this minute only.
        if let Some((last, Run { by_minute })) = self.runs.get_index_mut(self.last)
            && *last == run
            && let [(held, codes)] = by_minute.as_mut_slice()
            && *held == minute
            && !horizon.is_forgotten(minute)
        {
            return codes.insert(code);
        }
        self.insert_anywhere(run, code, minute, horizon)
    }

    #[inline(never)]
    fn insert_anywhere(&mut self, run: MintedRun, code: u32, minute: Minute, horizon: &Horizon) -> bool {
        if self.runs.get_index(self.last).is_none_or(|(last, _)| *last != run) {
            let entry = self.runs.entry(run);
            self.last = entry.index();
            entry.or_default();
        }
        let by_minute = &mut self.runs[self.last].by_minute;
        // Forgotten bitmaps are dropped before an insert could write to them, so that a forgotten id stays forgotten.
        if by_minute.iter().any(|(held, _)| horizon.is_forgotten(*held)) {
            by_minute.retain(|(held, _)| !horizon.is_forgotten(*held));
        }
        let mut own = None;
        for (index, (held, codes)) in by_minute.iter().enumerate() {
            if *held == minute {
                own = Some(index);
            } else if codes.contains(code) {
                return false;
            }
        }
        let own = own.unwrap_or_else(|| {
            by_minute.reserve_exact(1);
            by_minute.push((minute, CodeSet::default()));
            by_minute.len() - 1
        });
        by_minute[own].1.insert(code)
    }

    pub(super) fn contains(&self, run: MintedRun, code: u32, horizon: &Horizon) -> bool {
        let by_minute = self.runs.get(&run).map_or(&[][..], |run| &run.by_minute);
        by_minute.iter().any(|(held, codes)| !horizon.is_forgotten(*held) && codes.contains(code))
    }

    pub(super) fn sweep(&mut self, horizon: &Horizon) {
        self.runs.retain(|_, run| {
            run.by_minute.retain(|(held, _)| !horizon.is_forgotten(*held));
            !run.by_minute.is_empty()
        });
        if self.runs.len() * 4 < self.runs.capacity() {
            self.runs.shrink_to_fit();
        }
    }

    fn bitmaps(&self) -> impl Iterator<Item = &CodeSet> {
        self.runs.values().flat_map(|run| &run.by_minute).map(|(_, codes)| codes)
    }

    pub(super) fn len(&self) -> u64 {
        self.bitmaps().map(CodeSet::len).sum()
    }

    pub(super) fn bytes(&self) -> usize {
        let held: usize = self.bitmaps().map(|codes| BITMAP_BYTES + codes.bytes()).sum();
        held + self.runs.len() * RUN_BYTES
    }
}

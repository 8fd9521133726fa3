//! The rule that counts the clicks of one sender, whatever their subjects.
//!
//! A robot with ever new cookies is in all slices. So a scorer counts the senders of all clicks together, and each
//! slice marks its own clicks.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};
use foldhash::HashMap;

use crate::rules::exceeds;

/// Senders are judged so often. It divides a minute.
pub(crate) const TICK_MS: u64 = 20_000;
/// One counter stands for so many clicks, which keeps the counters in the cache and far below a threshold.
const CLICKS_PER_COUNTER: usize = 8;

/// The stretches of `clicks`, which are in order, that have more than `clicks_max` within `span_ms`.
pub(crate) fn dense_runs<T>(
    clicks: &[T],
    time_of: fn(&T) -> UnixMillis,
    span_ms: u64,
    clicks_max: u32,
) -> Vec<Range<usize>> {
    let mut runs: Vec<Range<usize>> = Vec::new();
    for (first, last) in (0..).zip(clicks_max as usize..clicks.len()) {
        if time_of(&clicks[last]) - time_of(&clicks[first]) < span_ms {
            match runs.last_mut() {
                Some(run) if first < run.end => run.end = last + 1,
                _ => runs.push(first..last + 1),
            }
        }
    }
    runs
}

#[derive(Clone, Copy)]
pub(crate) struct Hit {
    pub(crate) sender: u64,
    pub(crate) event_time_ms: UnixMillis,
    /// Equal for the copies of a click.
    pub(crate) fingerprint: u64,
}

/// For each sender, the event times of its floods.
pub(crate) type Flooded = HashMap<u64, Vec<RangeInclusive<UnixMillis>>>;

#[derive(Default)]
pub(crate) struct Floods {
    /// By the end of their tick.
    waiting: BTreeMap<UnixMillis, Vec<Hit>>,
    /// The ticks of the minute before the next one.
    past: BTreeMap<UnixMillis, Vec<Hit>>,
    held: usize,
    counters: Vec<u16>,
}

impl Floods {
    pub(crate) fn held(&self) -> usize {
        self.held
    }

    /// The tick that has `time_ms` will be judged, with or without a hit.
    pub(crate) fn hold(&mut self, time_ms: UnixMillis, hit: Option<Hit>) {
        self.held += usize::from(hit.is_some());
        self.waiting.entry((time_ms - time_ms % TICK_MS).saturating_add(TICK_MS)).or_default().extend(hit);
    }

    /// Judges the next tick that has ended at `watermark_ms`, and returns its end.
    pub(crate) fn tick(&mut self, watermark_ms: UnixMillis, clicks_max: u32) -> Option<(UnixMillis, Flooded)> {
        let due = self.waiting.first_entry().filter(|tick| *tick.key() <= watermark_ms).map(|tick| tick.remove_entry());
        let now_ms = due.as_ref().map_or(watermark_ms, |(end_ms, _)| *end_ms);
        while let Some(old) = self.past.first_entry().filter(|tick| *tick.key() < now_ms.saturating_sub(WINDOW_MS)) {
            self.held -= old.remove().len();
        }
        let (end_ms, hits) = due?;
        let has_news = !hits.is_empty();
        self.past.insert(end_ms, hits);
        Some((end_ms, if has_news { self.find(clicks_max) } else { Flooded::default() }))
    }

    fn find(&mut self, clicks_max: u32) -> Flooded {
        let hits = || self.past.values().flatten();
        let size = (self.past.values().map(Vec::len).sum::<usize>() / CLICKS_PER_COUNTER).max(2).next_power_of_two();
        let counter = |hit: &Hit| (hit.sender >> (u64::BITS - size.ilog2())) as usize;
        let counters = &mut self.counters;
        counters.clear();
        counters.resize(size, 0);
        hits().for_each(|hit| counters[counter(hit)] = counters[counter(hit)].saturating_add(1));
        let mut busy: Vec<Hit> =
            hits().filter(|hit| exceeds(counters[counter(hit)].into(), clicks_max)).copied().collect();
        busy.sort_unstable_by_key(|hit| (hit.sender, hit.fingerprint, hit.event_time_ms));
        busy.dedup_by_key(|hit| (hit.sender, hit.fingerprint));
        let mut flooded = Flooded::default();
        for hits in busy.chunk_by_mut(|a, b| a.sender == b.sender).filter(|hits| exceeds(hits.len(), clicks_max)) {
            hits.sort_unstable_by_key(|hit| hit.event_time_ms);
            for run in dense_runs(hits, |hit| hit.event_time_ms, WINDOW_MS, clicks_max) {
                let times = hits[run.start].event_time_ms..=hits[run.end - 1].event_time_ms;
                flooded.entry(hits[0].sender).or_default().push(times);
            }
        }
        flooded
    }
}

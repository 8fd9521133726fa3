//! The impressions that this node's pixels have counted, until a job has stored them as batches.

use std::collections::VecDeque;
use std::sync::Arc;

use clicktally_database::reports::impressions::{CountKey, Counts};
use parking_lot::Mutex;

/// With so many sums, an impression of a new publisher counts without its publisher. With twice as many, which take about
/// 60 MB, it is lost. The batches that wait have at most as many again.
const NAMED_SUMS_MAX: usize = 100_000;
/// A batch of this many sums fits into one request to the primary region, however long its names are.
const BATCH_SUMS_MAX: usize = 2_000;

/// A batch keeps its id and its counts until it is stored, so a repeated attempt counts once.
#[derive(Debug)]
pub struct PixelBatch {
    pub id: String,
    pub counts: Counts,
}

#[derive(Debug, Default)]
pub struct PixelTally {
    counts: Mutex<Counts>,
    waiting: Mutex<VecDeque<Arc<PixelBatch>>>,
}

impl PixelTally {
    /// Returns whether the impression is counted.
    pub(crate) fn add(&self, mut key: CountKey) -> bool {
        let mut counts = self.counts.lock();
        if counts.len() >= NAMED_SUMS_MAX && !counts.contains_key(&key) {
            key.publisher.clear();
            if counts.len() >= 2 * NAMED_SUMS_MAX && !counts.contains_key(&key) {
                return false;
            }
        }
        *counts.entry(key).or_default() += 1;
        true
    }

    /// Makes batches of the counts, unless earlier batches still wait. `new_id` must never repeat itself.
    pub fn close(&self, new_id: impl Fn() -> String) {
        let mut waiting = self.waiting.lock();
        if waiting.is_empty() {
            let mut counts = std::mem::take(&mut *self.counts.lock()).into_iter().peekable();
            while counts.peek().is_some() {
                waiting.push_back(Arc::new(PixelBatch {
                    id: new_id(),
                    counts: counts.by_ref().take(BATCH_SUMS_MAX).collect(),
                }));
            }
        }
    }

    pub fn oldest_batch(&self) -> Option<Arc<PixelBatch>> {
        self.waiting.lock().front().cloned()
    }

    pub fn note_stored(&self, batch: &PixelBatch) {
        self.waiting.lock().retain(|waiting| waiting.id != batch.id);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use clicktally_proto::event_time::Minute;
    use clicktally_proto::identity::id_text::TextId;

    use super::*;

    fn key(ad: usize, publisher: usize) -> CountKey {
        let ad = TextId { id: ad as u64, text: String::new() };
        CountKey { campaign: TextId::default(), ad, hour: Minute(0), publisher: publisher.to_string() }
    }

    #[test]
    fn invented_publishers_take_bounded_memory_and_lose_no_impression() {
        let (tally, ids) = (PixelTally::default(), Cell::new(0));
        let close = || tally.close(|| ids.replace(ids.get() + 1).to_string());
        assert!((0..NAMED_SUMS_MAX + 500).all(|publisher| tally.add(key(1, publisher))));
        assert_eq!(tally.counts.lock().len(), NAMED_SUMS_MAX + 1);
        close();
        assert_eq!((0..3 * NAMED_SUMS_MAX).filter(|ad| tally.add(key(*ad, 1))).count(), 2 * NAMED_SUMS_MAX);
        close();
        let mut stored = 0;
        while let Some(batch) = tally.oldest_batch() {
            stored += batch.counts.values().sum::<u64>();
            tally.note_stored(&batch);
        }
        assert_eq!(stored, NAMED_SUMS_MAX as u64 + 500, "later counts wait until the batches are stored");
    }
}

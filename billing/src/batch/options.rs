//! What a batch run is told besides its day.

use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use clicktally_archive::ReadOptions;
use clicktally_database::billing::RegionTimes;
use clicktally_proto::event_time::EventTimeRules;

use super::executors::Executors;
use super::row_progress::RowProgress;

/// Who counts the clicks of a day. Both give the same rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Counting {
    /// One pass over the columns of each file.
    #[default]
    Scan,
    /// A query for each shard. It takes many times the processor time, and shares no code with the other.
    Sql,
}

#[derive(Debug, Clone)]
pub struct BatchOptions {
    /// Files with event times this close to the day are read too.
    pub margin_ms: u64,
    /// A click is billed once, although copies of it claim other times, if each of them arrived at most so much later
    /// than one before.
    pub repeats_within: Duration,
    /// Memory for the clicks of one shard. A larger shard is counted in parts, and SQL sorts it on disk.
    pub memory_bytes_max: usize,
    /// Further memory for verdicts; the rest of them is kept on disk. `None`: as much as for clicks.
    pub verdict_bytes_max: Option<usize>,
    /// How many shards a scan counts at once. Each has a thread, and that memory.
    pub shards_at_once: NonZero<usize>,
    pub counting: Counting,
    /// Where SQL is carried out. `None`: in this program.
    pub executors: Option<Executors>,
    /// A click that is dated further ahead of its arrival is not billed. This must be the bound of the stream:
    /// [`super::wait_until_terms_exported`] tells it.
    pub max_ahead_ms: u64,
    /// How far the archive has the clicks of each secondary region. The run records it.
    pub regions_complete_to: RegionTimes,
    /// Told by a scan. SQL tells nothing.
    pub progress: Arc<RowProgress>,
}

impl BatchOptions {
    pub fn reading(&self) -> ReadOptions {
        let BatchOptions { margin_ms, repeats_within, max_ahead_ms, memory_bytes_max, shards_at_once, .. } = *self;
        ReadOptions { margin_ms, repeats_within, max_ahead_ms, memory_bytes_max, shards_at_once }
    }
}

impl Default for BatchOptions {
    fn default() -> Self {
        BatchOptions {
            margin_ms: 60 * 60_000,
            repeats_within: Duration::from_secs(7 * 24 * 3_600),
            memory_bytes_max: 512 << 20,
            verdict_bytes_max: None,
            shards_at_once: NonZero::<usize>::MIN,
            counting: Counting::default(),
            executors: None,
            max_ahead_ms: EventTimeRules::default().max_ahead_ms,
            regions_complete_to: RegionTimes::new(),
            progress: Arc::default(),
        }
    }
}

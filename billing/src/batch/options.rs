//! The options of a batch run.

use std::num::NonZero;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use clicktally_archive::work::{Executors, Progress, Verified, Work};
use clicktally_archive::{ArchiveError, ArchiveStore, ReadOptions};
use clicktally_database::Database;
use clicktally_database::billing::{ManifestFile, RegionTimes};
use clicktally_database::reports::Placement;
use clicktally_proto::event_time::{EventTimeRules, UnixMillis};

use crate::engines::{ShardQuery, sql_engine};
use crate::error::BillingError;

/// The engine that counts the clicks of a day. Both engines give the same rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Counting {
    /// Stages of tasks, in this program or on executors.
    #[default]
    Scan,
    /// One SQL query for each shard, in this process. It takes many times the processor time, and shares no code with
    /// `Scan`.
    Sql,
}

#[derive(Debug, Clone)]
pub struct BatchOptions {
    /// Files with event times this close to the day are read too.
    pub margin_ms: u64,
    /// Deduplication window. Copies of a click with different event times are billed once if each arrived at most this
    /// long after an earlier copy.
    pub repeats_within: Duration,
    /// Memory limit of one task. SQL spills larger sorts to disk.
    pub memory_bytes_max: usize,
    /// Extra memory for verdicts in SQL; verdicts beyond it are kept on disk. `None`: the same as `memory_bytes_max`.
    pub verdict_bytes_max: Option<usize>,
    /// How many tasks this process runs at once. Each task has one thread and `memory_bytes_max` of memory.
    pub shards_at_once: NonZero<usize>,
    pub counting: Counting,
    /// Where tasks run. `None`: in this program.
    pub executors: Option<Arc<dyn Executors>>,
    /// For how many days packed clicks and their ids are kept, so that later runs decode fewer files.
    pub kept_days: u32,
    pub placement: Placement,
    /// A click that is dated further ahead of its arrival is not billed. This must equal the stream's bound, which
    /// [`super::wait_until_terms_exported`] returns.
    pub max_ahead_ms: u64,
    /// How far the archive has the clicks of each secondary region. The run records it.
    pub regions_complete_to: RegionTimes,
    pub progress: Arc<Progress>,
    pub verified: Verified,
}

impl BatchOptions {
    pub fn reading(&self) -> ReadOptions {
        let BatchOptions { margin_ms, repeats_within, max_ahead_ms, memory_bytes_max, shards_at_once, .. } = *self;
        let (executors, kept_days, progress) = (self.executors.clone(), self.kept_days, Arc::clone(&self.progress));
        ReadOptions {
            margin_ms,
            repeats_within,
            max_ahead_ms,
            memory_bytes_max,
            shards_at_once,
            executors,
            kept_days,
            placement: self.placement,
            progress,
            verified: Arc::clone(&self.verified),
        }
    }

    /// # Errors
    /// `Database`.
    #[clicktally_proto::boxed]
    pub async fn open(&self, database: &Database, store: &ArchiveStore) -> Result<Work, ArchiveError> {
        Work::open(database, store, self.reading()).await
    }

    /// Opens files for SQL queries about the clicks in a span of event time.
    pub(crate) async fn query(
        &self,
        store: &ArchiveStore,
        files: &[&ManifestFile],
        span: Range<UnixMillis>,
    ) -> Result<Box<dyn ShardQuery>, BillingError> {
        sql_engine()?.open(store, files, span, self.memory_bytes_max, self.max_ahead_ms).await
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
            kept_days: 8,
            placement: Placement::default(),
            max_ahead_ms: EventTimeRules::default().max_ahead_ms,
            regions_complete_to: RegionTimes::new(),
            progress: Arc::default(),
            verified: Arc::default(),
        }
    }
}

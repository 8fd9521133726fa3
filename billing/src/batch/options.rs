//! What a batch run is told besides its day.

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

/// Who counts the clicks of a day. Both give the same rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Counting {
    /// Stages of tasks, in this program or on executors.
    #[default]
    Scan,
    /// A query for each shard, in this program. It takes many times the processor time, and shares no code with the other.
    Sql,
}

#[derive(Debug, Clone)]
pub struct BatchOptions {
    /// Files with event times this close to the day are read too.
    pub margin_ms: u64,
    /// A click is billed once, although copies of it claim other times, if each of them arrived at most so much later
    /// than one before.
    pub repeats_within: Duration,
    /// Memory for one task. SQL sorts on disk what is larger.
    pub memory_bytes_max: usize,
    /// Further memory for verdicts in SQL; the rest of them is kept on disk. `None`: as much as for clicks.
    pub verdict_bytes_max: Option<usize>,
    /// How many tasks this program runs at once. Each has a thread, and that memory.
    pub shards_at_once: NonZero<usize>,
    pub counting: Counting,
    /// Where tasks run. `None`: in this program.
    pub executors: Option<Arc<dyn Executors>>,
    /// For how many days packed clicks and their ids are kept, so that later runs decode fewer files.
    pub kept_days: u32,
    /// A run fills `billing.batch_ad_minute` and `billing.batch_signed_price`. Nothing of ours reads them.
    pub writes_minutes: bool,
    pub placement: Placement,
    /// A click that is dated further ahead of its arrival is not billed. This must be the bound of the stream:
    /// [`super::wait_until_terms_exported`] tells it.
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

    /// Opens files for questions in SQL about the clicks of a span of event time.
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
            writes_minutes: true,
            placement: Placement::default(),
            max_ahead_ms: EventTimeRules::default().max_ahead_ms,
            regions_complete_to: RegionTimes::new(),
            progress: Arc::default(),
            verified: Arc::default(),
        }
    }
}

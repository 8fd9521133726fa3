//! What work is told: its limits, and where its tasks run.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive_file::CopyRules;
use clicktally_database::reports::Placement;

use super::job::Job;
use super::progress::{Progress, Step};
use crate::error::ArchiveError;

/// Other machines that run tasks.
#[async_trait]
pub trait Executors: Debug + Send + Sync {
    /// Tells `step` of each job that has written its receipt, and of sick executors. Returns the jobs that the caller must
    /// run itself. `jobs` is not empty.
    ///
    /// # Errors
    /// `NoExecutor`; `Task`; `WorkLost`; `Scheduler`.
    async fn run(&self, jobs: Vec<Arc<Job>>, step: &Step<'_>) -> Result<Vec<Arc<Job>>, ArchiveError>;
}

/// The hashes of the files that one command or one night has compared with them.
pub type Verified = Arc<parking_lot::Mutex<BTreeSet<String>>>;

/// How the clicks of a day are read. The billing run and the review for fraud go by the same options.
#[derive(Debug, Clone)]
pub struct ReadOptions {
    /// Files with event times this close to the day are read too.
    pub margin_ms: u64,
    /// Copies that claim other times are one click if each arrived at most so much later than one before.
    pub repeats_within: Duration,
    /// See [`clicktally_archive_file::CopyRules::max_ahead_ms`].
    pub max_ahead_ms: u64,
    /// For each task.
    pub memory_bytes_max: usize,
    /// How many tasks this process runs at once.
    pub shards_at_once: NonZero<usize>,
    /// `None`: this process runs all tasks.
    pub executors: Option<Arc<dyn Executors>>,
    /// For how long later runs may use the objects of tasks.
    pub kept_days: u32,
    pub placement: Placement,
    pub progress: Arc<Progress>,
    pub verified: Verified,
}

impl ReadOptions {
    /// The rules of a day on which no two strings share an id.
    pub fn copy_rules(&self) -> CopyRules {
        CopyRules { max_ahead_ms: self.max_ahead_ms, ..CopyRules::default() }
    }
}

//! The files of a run, and the verdicts in them.

use std::sync::Arc;

use clicktally_archive::ArchiveStore;
use clicktally_archive::work::Work;
use clicktally_database::billing::unknown_campaigns::{assignments_of_day, assignments_of_run};
use clicktally_database::billing::{ArchivedStream, ManifestFile, files_for_day, files_of_run};
use clicktally_database::{Database, Day};
use clicktally_proto::assignment::Assignments;
use clicktally_proto::identity::shard_key::ShardId;

use super::options::BatchOptions;
use crate::engines::DayVerdicts;
use crate::error::BillingError;

/// Files by what they hold, and the assignments that their clicks are counted by.
#[derive(Debug, PartialEq)]
pub(crate) struct RunFiles {
    pub(crate) clicks: Vec<ManifestFile>,
    pub(crate) verdicts: Vec<ManifestFile>,
    pub(crate) assignments: Assignments,
}

impl RunFiles {
    /// Separates click files from verdict files. The assignments are left empty.
    pub(crate) fn of(files: Vec<ManifestFile>) -> RunFiles {
        let (clicks, verdicts) = files.into_iter().partition(|file| file.stream == ArchivedStream::Clicks);
        RunFiles { clicks, verdicts, assignments: Assignments::default() }
    }

    /// The files and assignments that a recorded run counted.
    pub(crate) async fn of_run(database: &Database, day: Day, revision: i32) -> Result<RunFiles, BillingError> {
        let files = RunFiles::of(files_of_run(database, day, revision).await?);
        Ok(RunFiles { assignments: assignments_of_run(database, day, Some(revision)).await?, ..files })
    }

    /// All files and assignments that currently determine the clicks of a day.
    ///
    /// # Errors
    /// `Database`; `Store`; `Parquet`.
    pub(crate) async fn of_day(work: &Work, day: Day) -> Result<RunFiles, BillingError> {
        let mut files = RunFiles::of(files_for_day(&work.database, day, work.options.margin_ms).await?);
        files.clicks = work.with_repeats(day, files.clicks).await?;
        files.assignments = assignments_of_day(&work.database, day).await?;
        Ok(files)
    }

    /// Reads the verdict files, and verifies each against its hash.
    ///
    /// # Errors
    /// `FileChanged`; `ArchiveFile`; `TemporaryFile`.
    pub(crate) async fn read_verdicts(
        &self,
        store: &ArchiveStore,
        options: &BatchOptions,
    ) -> Result<Arc<DayVerdicts>, BillingError> {
        let memory_bytes_max = options.verdict_bytes_max.unwrap_or(options.memory_bytes_max);
        Ok(Arc::new(DayVerdicts::read(store, &self.verdicts, memory_bytes_max).await?))
    }
}

/// Groups files by shard. The files must be sorted by shard.
pub(crate) fn by_shard(files: &[ManifestFile]) -> impl Iterator<Item = (ShardId, Vec<&ManifestFile>)> {
    files.chunk_by(|a, b| a.shard == b.shard).filter_map(|files| Some((files.first()?.shard, files.iter().collect())))
}

//! The files of a run, and the verdicts in them.

use std::sync::Arc;

use clicktally_archive::{ArchiveStore, Reader};
use clicktally_database::billing::{ArchivedStream, ManifestFile, files_for_day};
use clicktally_database::{Database, Day};

use super::day_verdicts::DayVerdicts;
use super::options::BatchOptions;
use crate::error::BillingError;

/// Files by what they hold.
#[derive(Debug)]
pub(crate) struct RunFiles {
    pub(crate) clicks: Vec<ManifestFile>,
    pub(crate) verdicts: Vec<ManifestFile>,
}

impl RunFiles {
    pub(crate) fn of(files: Vec<ManifestFile>) -> RunFiles {
        let (clicks, verdicts) = files.into_iter().partition(|file| file.stream == ArchivedStream::Clicks);
        RunFiles { clicks, verdicts }
    }

    /// All that decide what the clicks of a day are.
    ///
    /// # Errors
    /// `Database`; `Store`; `Parquet`.
    pub(crate) async fn of_day(
        database: &Database,
        store: &ArchiveStore,
        day: Day,
        options: &BatchOptions,
    ) -> Result<RunFiles, BillingError> {
        let mut files = RunFiles::of(files_for_day(database, day, options.margin_ms).await?);
        let reader = Reader::open(database, store).await?;
        files.clicks = reader.with_repeats(files.clicks, day.start_ms()..day.end_ms(), &options.reading()).await?;
        Ok(files)
    }

    /// Compares each file with its hash.
    ///
    /// # Errors
    /// `FileChanged`; `ArchiveFile`; `TemporaryFile`.
    pub(crate) async fn read_verdicts(
        &self,
        store: &ArchiveStore,
        options: &BatchOptions,
    ) -> Result<Arc<DayVerdicts>, BillingError> {
        Ok(Arc::new(DayVerdicts::read(store, &self.verdicts, options).await?))
    }
}

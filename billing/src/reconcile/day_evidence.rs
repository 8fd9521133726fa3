//! Collects, shard by shard, the known causes of a difference between the stream's and the batch's counts of a day.

use clicktally_archive::ReportFiles;
use std::sync::Arc;

use clicktally_archive::ArchiveStore;
use clicktally_database::billing::{IMPORTS, LogGap, ManifestFile, files_of_newest_run, log_gaps};
use clicktally_database::catalog::exports;
use clicktally_database::reports::tiering::{LateRecord, late_records};
use clicktally_database::{Database, Day};
use clicktally_proto::identity::shard_key::ShardId;

use crate::batch::{BatchOptions, RunFiles, query_as_billed};
use crate::engines::{DayVerdicts, Evidence, ShardQuery};
use crate::error::BillingError;

/// What the newest batch run of a day has read.
pub(super) struct DayEvidence<'a> {
    database: &'a Database,
    late: Vec<LateRecord>,
    store: &'a ArchiveStore,
    options: &'a BatchOptions,
    day: Day,
    pub(super) files: Vec<ManifestFile>,
    /// Offset ranges in these files that an operator has skipped or declared lost.
    gaps: Vec<LogGap>,
    pub(super) allowed_lateness_ms: u64,
    verdicts: Arc<DayVerdicts>,
}

/// The possible causes of a difference in one shard: late clicks, skipped offsets, imports and verdicts.
pub(super) struct ShardEvidence {
    late: Vec<LateRecord>,
    skipped: Vec<LogGap>,
    has_imports: bool,
    has_verdicts: bool,
}

impl DayEvidence<'_> {
    /// Loads the file list, log gaps and verdicts of the day's newest batch run, and the day's late records.
    ///
    /// # Errors
    /// `NotRun` before the first batch run of the day.
    pub(super) async fn open<'a>(
        database: &'a Database,
        store: &'a ArchiveStore,
        day: Day,
        options: &'a BatchOptions,
    ) -> Result<DayEvidence<'a>, BillingError> {
        let run = RunFiles::of(files_of_newest_run(database, day).await?.ok_or(BillingError::NotRun(day))?);
        let gaps = gaps_in(&run.clicks, log_gaps(database).await?);
        let verdicts = run.read_verdicts(store, options).await?;
        let allowed_lateness_ms = allowed_lateness_ms(database).await?;
        let late = late_records(&ReportFiles::beside(database, store), day).await?;
        Ok(DayEvidence { database, late, store, options, day, files: run.clicks, gaps, allowed_lateness_ms, verdicts })
    }

    /// Collects the evidence of one shard. `files` must be all of that shard's files.
    pub(super) async fn of_shard(
        &self,
        shard: ShardId,
        files: &[&ManifestFile],
    ) -> Result<ShardEvidence, BillingError> {
        Ok(ShardEvidence {
            late: self.late.iter().copied().filter(|late| late.shard == u64::from(shard.0)).collect(),
            skipped: self.gaps.iter().filter(|gap| gap.shard == shard).cloned().collect(),
            has_imports: files.iter().any(|file| file.log_generation == IMPORTS),
            has_verdicts: self.verdicts.count(&[shard]) > 0,
        })
    }

    /// Opens the files for SQL queries that count clicks exactly as the batch does.
    pub(super) async fn query(&self, files: &[&ManifestFile]) -> Result<Box<dyn ShardQuery>, BillingError> {
        query_as_billed(self.database, self.store, (self.day, files), &self.verdicts, self.options).await
    }
}

impl ShardEvidence {
    /// The kinds of evidence to query, in order of precedence: a click with several causes gets the first.
    pub(super) fn list(&self) -> Vec<Evidence<'_>> {
        let ShardEvidence { late, skipped, has_imports, has_verdicts } = self;
        let all = [
            (!late.is_empty(), Evidence::Late(late)),
            (!skipped.is_empty(), Evidence::Skipped(skipped)),
            (*has_imports, Evidence::Imported),
            (true, Evidence::Collision),
            (*has_verdicts, Evidence::MadeValid),
            (*has_verdicts, Evidence::MadeInvalid),
            (true, Evidence::Strayed),
        ];
        all.into_iter().filter_map(|(is_there, evidence)| is_there.then_some(evidence)).collect()
    }
}

/// The stream's allowed lateness. 0 if no group has reported it.
pub(super) async fn allowed_lateness_ms(database: &Database) -> Result<u64, BillingError> {
    Ok(exports(database).await?.iter().map(|of| of.allowed_lateness_ms).min().unwrap_or(0))
}

/// The gaps that overlap the offsets of these files.
pub(crate) fn gaps_in(files: &[ManifestFile], gaps: Vec<LogGap>) -> Vec<LogGap> {
    let touches = |gap: &LogGap, file: &ManifestFile| {
        (file.log_generation, file.shard) == (gap.log_generation, gap.shard)
            && gap.offset_from < file.offset_to
            && file.offset_from < gap.offset_to
    };
    gaps.into_iter().filter(|gap| files.iter().any(|file| touches(gap, file))).collect()
}

//! The files that one task reads.

use clicktally_archive_file::records::Label;
use clicktally_archive_file::scan::day_number;
use clicktally_database::Day;
use clicktally_database::billing::ManifestFile;
use serde::{Deserialize, Serialize};

use crate::error::ArchiveError;
use crate::work::{Context, Finished, Planned, Task, Wanted, Work};

/// What a row takes in the outputs of a task, with their copy in an object.
const ROW_BYTES: u64 = 512;

/// The output of this kind that has the records of a day.
pub fn label_of_day(kind: u8, day: Day) -> Label {
    (kind, day_number(day.start_ms()))
}

/// A task for each run of files of one partition and one day of arrival, up to the rows that fit into memory. So files
/// that arrive later change few tasks, and the days whose clicks share a file share its task. `files` are in the order
/// of the manifest.
pub fn chunk_tasks<T>(
    files: &[ManifestFile],
    memory_bytes_max: usize,
    task: impl Fn(Vec<ManifestFile>) -> T,
) -> Vec<Planned<T>> {
    let origin = |file: &ManifestFile| (file.shard, file.log_generation, file.hour.date_naive());
    let mut chunks: Vec<(Vec<ManifestFile>, u64)> = Vec::new();
    for file in files {
        let has_room = |(chunk, rows): &mut (Vec<ManifestFile>, u64)| {
            origin(&chunk[0]) == origin(file) && *rows + file.rows <= chunk_rows_max(memory_bytes_max)
        };
        let (mut chunk, rows) = chunks.pop_if(has_room).unwrap_or_default();
        chunk.push(file.clone());
        chunks.push((chunk, rows + file.rows));
    }
    chunks.into_iter().map(|(chunk, _)| plan_chunk(chunk, &task)).collect()
}

pub(super) fn plan_chunk<T>(chunk: Vec<ManifestFile>, task: impl FnOnce(Vec<ManifestFile>) -> T) -> Planned<T> {
    let ManifestFile { shard, log_generation, offset_from, hour, .. } = chunk[0];
    let place = format!("{}-{log_generation}-{offset_from}", shard.0);
    Planned { task: task(chunk), inputs: Vec::new(), day: hour.date_naive().into(), place }
}

pub(super) fn chunk_rows_max(memory_bytes_max: usize) -> u64 {
    (memory_bytes_max as u64 / ROW_BYTES).max(1)
}

/// Compares files with their hashes.
#[derive(Serialize, Deserialize)]
pub(super) struct Verify(Vec<ManifestFile>);

impl Task for Verify {
    const STAGE: &'static str = "verify";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        context.each_file(&self.0, &mut |_, _, _| Ok(()))
    }
}

impl Work {
    /// Runs the [`chunk_tasks`] of files that a bill rests on. Nothing is billed or proven by a file that is lost or
    /// damaged, so the files of tasks that had finished before are compared with their hashes again.
    ///
    /// # Errors
    /// `FileChanged`; as [`Work::run`].
    pub async fn read_files<T: Task>(
        &self,
        files: &[ManifestFile],
        task: impl Fn(Vec<ManifestFile>) -> T,
    ) -> Result<Vec<Finished<T::Output>>, ArchiveError> {
        self.read_files_for(files, task, &|_| true).await
    }

    pub(super) async fn read_files_for<T: Task>(
        &self,
        files: &[ManifestFile],
        task: impl Fn(Vec<ManifestFile>) -> T,
        wanted: Wanted<'_>,
    ) -> Result<Vec<Finished<T::Output>>, ArchiveError> {
        let finished = self.run_for(chunk_tasks(files, self.options.memory_bytes_max, task), wanted).await?;
        let chunks = chunk_tasks(files, self.options.memory_bytes_max, Verify).into_iter().zip(&finished);
        let mut checks = Vec::from_iter(chunks.filter_map(|(check, task)| task.is_reused.then_some(check)));
        checks.retain(|check| check.task.0.iter().any(|file| !self.options.verified.lock().contains(&file.sha256)));
        self.run(checks).await?;
        self.options.verified.lock().extend(files.iter().map(|file| file.sha256.clone()));
        Ok(finished)
    }
}

//! The files that one task reads.

use std::collections::BTreeMap;

use clicktally_archive_file::records::Label;
use clicktally_archive_file::scan::day_number;
use clicktally_database::Day;
use clicktally_database::billing::ManifestFile;
use clicktally_proto::identity::shard_key::SALTS;
use serde::{Deserialize, Serialize};

use crate::batches;
use crate::error::ArchiveError;
use crate::manifest::order;
use crate::work::{Context, Finished, Planned, Task, Wanted, Work};

/// What a row takes in the outputs of a task, with their copy in an object.
const ROW_BYTES: u64 = 512;

/// The output of this kind that has the records of a day.
pub fn label_of_day(kind: u8, day: Day) -> Label {
    (kind, day_number(day.start_ms()))
}

/// Divides files among tasks, up to the rows that fit into memory. `files` are in the order of the manifest, and the
/// tasks are in the order of their first files.
///
/// A task has files of one day of arrival. So files that arrive later change few tasks, and the days whose clicks share
/// a file share its task. Small partitions with the same salt share a task, because every later task would otherwise
/// need a request for each of them.
pub fn chunk_tasks<T>(
    files: &[ManifestFile],
    memory_bytes_max: usize,
    task: impl Fn(Vec<ManifestFile>) -> T,
) -> Vec<Planned<T>> {
    let rows_max = chunk_rows_max(memory_bytes_max);
    let mut by_origin = BTreeMap::<_, Vec<&[ManifestFile]>>::new();
    let origin = |file: &ManifestFile| (file.shard.0 % SALTS, file.log_generation, file.hour.date_naive());
    for run in files.chunk_by(|one, next| one.shard == next.shard && origin(one) == origin(next)) {
        by_origin.entry(origin(&run[0])).or_default().push(run);
    }
    let mut chunks = Vec::new();
    by_origin.values().for_each(|runs| add_chunks(runs, rows_max, &mut chunks));
    chunks.sort_by_key(|chunk| order(&chunk[0]));
    chunks.into_iter().map(|chunk| plan_chunk(chunk, &task)).collect()
}

/// Halves the partitions at round numbers until they fit into a task, so a few more rows rarely move a border. Each run
/// has consecutive files of one partition.
fn add_chunks(runs: &[&[ManifestFile]], rows_max: u64, chunks: &mut Vec<Vec<ManifestFile>>) {
    let (first, last) = (runs[0][0].shard.0, runs[runs.len() - 1][0].shard.0);
    let Some(bit) = (first ^ last).checked_ilog2() else {
        let of_run = |run: &&[ManifestFile]| batches(run.to_vec(), rows_max, |file| file.rows, |_, _| true);
        return chunks.extend(runs.iter().flat_map(of_run));
    };
    if runs.iter().copied().flatten().map(|file| file.rows).sum::<u64>() <= rows_max {
        return chunks.push(runs.concat());
    }
    let (below, above) = runs.split_at(runs.partition_point(|run| run[0].shard.0 < last >> bit << bit));
    add_chunks(below, rows_max, chunks);
    add_chunks(above, rows_max, chunks);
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

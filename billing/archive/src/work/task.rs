//! The [`Task`] trait, and task names. A name includes a hash of the build, the task's fields and its inputs.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::LazyLock;

use clicktally_archive_file::records::{Label, Put, checksum};
use clicktally_database::Day;
use clicktally_proto::click::robots::ROBOT_LIST;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::context::Context;
use super::job::{Dataset, Job, Receipt, TaskHash, TaskName, decode, encode};
use super::objects::{day_of, name_up_to, task_name};
use crate::error::ArchiveError;

/// Identifies this build. Rules and record formats may change between builds, so a build reuses only its own results.
pub fn edition() -> &'static str {
    static EDITION: LazyLock<String> = LazyLock::new(|| {
        let commit = clicktally_metrics::COMMIT.get().unwrap_or(&"unknown");
        let is_exact = commit.bytes().all(|digit| digit.is_ascii_hexdigit());
        let program = if is_exact { String::new() } else { program_hash().unwrap_or_default() };
        format!("clicktally {} ({commit}{program}), {ROBOT_LIST}", env!("CARGO_PKG_VERSION"))
    });
    &EDITION
}

/// Hashes the executable's length and its first 64 KiB, which hold the section sizes and the linker's build id.
fn program_hash() -> std::io::Result<String> {
    let program = std::fs::File::open("/proc/self/exe").or_else(|_| std::fs::File::open(std::env::current_exe()?))?;
    let mut head = program.metadata()?.len().to_le_bytes().to_vec();
    program.take(1 << 16).read_to_end(&mut head)?;
    Ok(format!(" {:016x}", checksum(&head)))
}

/// A unit of batch work that a worker runs. Its output must depend only on its fields and its inputs, because the
/// result of a finished task is reused for any task with the same name.
pub trait Task: Serialize + DeserializeOwned {
    /// The name of the task's stage, in lower-case letters.
    const STAGE: &'static str;
    /// Whether later runs may reuse the objects that the task writes. Objects with hashes of people may be kept only if
    /// the task reads those hashes from archive files, because an erasure finds the objects through these files.
    const IS_KEPT: bool;
    /// The task's return value. Keep it small, because the coordinator holds the output of every task.
    type Output: Serialize + DeserializeOwned;

    /// Runs the task, blocking the calling thread.
    ///
    /// # Errors
    /// Any error that the [`Context`] returns.
    fn run(self, context: &mut Context<'_>) -> Result<Self::Output, ArchiveError>;

    /// Estimates the bytes that this task and the stages after it write, for the free-space check before it runs.
    fn room_bytes(&self) -> u64 {
        0
    }

    /// The fingerprint of the fraud lists that the task needs.
    fn lists(&self) -> Option<String> {
        None
    }
}

/// A task with its inputs.
#[derive(Debug)]
pub struct Planned<T> {
    pub task: T,
    pub inputs: Vec<Dataset>,
    /// `day`, `place` and the stage together identify the task's place. Only the newest task of a place is kept.
    pub day: Day,
    pub place: String,
}

impl<T: Task> Planned<T> {
    /// The name under which the task's objects are stored.
    ///
    /// # Errors
    /// `TaskCodec`.
    pub fn name(&self) -> Result<TaskName, ArchiveError> {
        Ok(TaskName(self.name_of(T::STAGE, T::IS_KEPT, &encode(&self.task)?)))
    }

    /// The hash in the task's name. [`TaskHash::name_beside`] rebuilds the whole name from it.
    ///
    /// # Errors
    /// `TaskCodec`.
    pub fn hash(&self) -> Result<TaskHash, ArchiveError> {
        Ok(self.hash_of(&encode(&self.task)?))
    }
}

impl<T: Serialize> Planned<T> {
    /// The name of a kept by-product that no task makes by itself. The rule of [`Task::IS_KEPT`] holds for it too.
    ///
    /// # Errors
    /// `TaskCodec`.
    pub fn kept_name(&self, stage: &str) -> Result<TaskName, ArchiveError> {
        Ok(TaskName(self.name_of(stage, true, &encode(&self.task)?)))
    }

    fn name_of(&self, stage: &str, is_kept: bool, task: &[u8]) -> String {
        task_name(is_kept, self.day, stage, &self.place, self.hash_of(task))
    }

    /// Where an input is stored is no part of the name. So a task that was run again, and wrote the same records for this
    /// one, does not make this one run again.
    fn hash_of(&self, task: &[u8]) -> TaskHash {
        let mut named = Vec::new();
        named.bytes(edition().as_bytes());
        named.bytes(task);
        for input in &self.inputs {
            named.number(input.len() as u64);
            input
                .iter()
                .flat_map(|piece| [piece.extent.bytes, piece.extent.checksum])
                .for_each(|fact| named.hash(fact));
        }
        TaskHash::of(&named)
    }
}

impl TaskHash {
    /// The whole name, for a task that has the day and the place of the running one.
    pub fn name_beside<T: Task>(self, running: &Context<'_>) -> TaskName {
        let place = name_up_to(&running.name, 3).rsplit('.').next().unwrap_or_default();
        TaskName(task_name(T::IS_KEPT, day_of(&running.name), T::STAGE, place, self))
    }
}

impl Job {
    pub(super) fn of<T: Task>(
        planned: Planned<T>,
        marker: Option<String>,
        memory_bytes_max: usize,
    ) -> Result<Job, ArchiveError> {
        let task = encode(&planned.task)?;
        let name = planned.name_of(T::STAGE, T::IS_KEPT, &task);
        let lists = planned.task.lists();
        Ok(Job { name, stage: T::STAGE.to_owned(), task, inputs: planned.inputs, lists, memory_bytes_max, marker })
    }
}

/// A kind of task, for a worker that knows it only by name.
#[derive(Debug, Clone, Copy)]
pub struct Stage {
    pub name: &'static str,
    pub(super) run: fn(&[u8], &mut Context<'_>) -> Result<Vec<u8>, ArchiveError>,
}

impl Stage {
    pub const fn of<T: Task>() -> Stage {
        Stage { name: T::STAGE, run: |task, context| encode(&decode::<T>(task)?.run(context)?) }
    }
}

#[derive(Debug)]
pub struct Finished<T> {
    pub output: T,
    /// Whether the result comes from an earlier execution of the task.
    pub is_reused: bool,
    pub datasets: BTreeMap<Label, Dataset>,
}

impl<T: DeserializeOwned> Finished<T> {
    pub(super) fn of(receipt: &Receipt) -> Result<Finished<T>, ArchiveError> {
        Ok(Finished { output: decode(&receipt.output)?, is_reused: !receipt.is_new, datasets: receipt.datasets() })
    }
}

/// The pieces that the finished tasks wrote under `label`, in task order.
pub fn pieces_of<T>(finished: &[Finished<T>], label: Label) -> Dataset {
    finished.iter().filter_map(|task| task.datasets.get(&label)).flatten().cloned().collect()
}

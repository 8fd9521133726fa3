//! What the coordinator and an executor exchange through Ballista: the plan of a stage, and why a task has failed.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{ArrayRef, AsArray, BinaryArray, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema};
use clicktally_archive::ArchiveError;
use clicktally_archive::work::Job;
use clicktally_proto::codec;
use clicktally_proto::next_move::NextMove;
use datafusion::common::{Result, exec_datafusion_err};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::physical_plan::ExecutionPlan;
use serde::{Deserialize, Serialize};

/// The route that turns a connection around.
pub(super) const ROUTE: &str = "/ballista";
/// The build of the coordinator. Only the same build can decode its tasks.
pub(super) const EDITION_HEADER: &str = "clicktally-edition";
/// A task has no deadline. So only pings show that a machine has stopped without closing its connections.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(5);
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(30);

/// Each partition has one row: a job with its index. Ballista sends an executor only the partition of its task.
pub(super) fn plan_of(jobs: &[Arc<Job>]) -> Result<Arc<dyn ExecutionPlan>> {
    let schema = Arc::new(Schema::new(vec![Field::new("job", DataType::Binary, false)]));
    let partition = |numbered: (usize, &Arc<Job>)| {
        let job =
            codec::encode(&numbered).map_err(|error| exec_datafusion_err!("a task cannot be encoded: {error}"))?;
        let column: ArrayRef = Arc::new(BinaryArray::from_iter_values([job]));
        Ok(vec![RecordBatch::try_new(Arc::clone(&schema), vec![column])?])
    };
    let partitions = jobs.iter().enumerate().map(partition).collect::<Result<Vec<_>>>()?;
    Ok(MemorySourceConfig::try_new_exec(&partitions, schema, None)?)
}

/// Reads the row of a partition.
pub(super) fn job_in(rows: &RecordBatch) -> Result<(usize, Arc<Job>)> {
    let job = rows.column(0).as_binary::<i32>().value(0);
    codec::decode(job).map_err(|error| exec_datafusion_err!("a task cannot be decoded: {error}"))
}

/// An [`ArchiveError`] of a task, with the cases that the coordinator acts on.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskFailure {
    OtherLists,
    WorkLost(String),
    /// Any other error. Only its message and next move reach the coordinator.
    Other(String, #[serde(with = "NextMoveName")] NextMove),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "NextMove")]
enum NextMoveName {
    Retry,
    Reject,
    Halt,
}

/// Ballista carries an error only as text, inside its own words. This marks where ours begins.
const MARK: &str = "clicktally-failure=";

impl TaskFailure {
    pub(super) fn of(error: ArchiveError) -> TaskFailure {
        match error {
            ArchiveError::OtherLists => TaskFailure::OtherLists,
            ArchiveError::WorkLost { object } => TaskFailure::WorkLost(object),
            error => TaskFailure::Other(error.to_string(), error.next_move()),
        }
    }

    /// From Ballista's text. A failure of Ballista itself has no mark.
    pub fn in_text(text: &str) -> TaskFailure {
        let read = |(_, json)| serde_json::Deserializer::from_str(json).into_iter().next()?.ok();
        text.split_once(MARK).and_then(read).unwrap_or_else(|| TaskFailure::Other(text.to_owned(), NextMove::Halt))
    }

    pub(super) fn into_error(self, stage: &str, executor: &str) -> ArchiveError {
        match self {
            TaskFailure::OtherLists => ArchiveError::OtherLists,
            TaskFailure::WorkLost(object) => ArchiveError::WorkLost { object },
            TaskFailure::Other(message, next_move) => {
                ArchiveError::Task { stage: stage.to_owned(), executor: executor.to_owned(), message, next_move }
            }
        }
    }
}

/// Ballista formats errors with `Debug`.
impl fmt::Debug for TaskFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{MARK}{}", serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Display for TaskFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl std::error::Error for TaskFailure {}

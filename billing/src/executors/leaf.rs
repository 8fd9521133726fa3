//! The leaf of a plan that runs tasks. Each row tells how one of them has ended.

use std::fmt;
use std::sync::Arc;

use arrow::array::{AsArray, RecordBatch, StringArray, UInt8Array, UInt64Array};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, UInt8Type, UInt64Type};
use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Job, Worker};
use clicktally_proto::codec;
use clicktally_proto::next_move::NextMove;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, exec_datafusion_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use datafusion_distributed::DistributedTaskContext;
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use futures::stream::FuturesUnordered;

use super::stages::stages;

/// How a task has ended. The number in its row is the index in [`ENDS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Finished,
    /// The coordinator must run it.
    Refused,
    Failed(NextMove),
}

const ENDS: [End; 5] = [
    End::Finished,
    End::Refused,
    End::Failed(NextMove::Retry),
    End::Failed(NextMove::Reject),
    End::Failed(NextMove::Halt),
];

fn schema() -> SchemaRef {
    let columns = [("task", DataType::UInt64), ("end", DataType::UInt8), ("message", DataType::Utf8)];
    Arc::new(Schema::new(columns.map(|(name, kind)| Field::new(name, kind, false)).to_vec()))
}

fn row_of(task: usize, outcome: Result<(), ArchiveError>) -> Result<RecordBatch> {
    let end = match &outcome {
        Ok(()) => End::Finished,
        Err(ArchiveError::OtherLists) => End::Refused,
        Err(error) => End::Failed(error.next_move()),
    };
    let end = UInt8Array::from(vec![ENDS.iter().take_while(|known| **known != end).count() as u8]);
    let message = StringArray::from(vec![outcome.err().map(|error| error.to_string()).unwrap_or_default()]);
    Ok(RecordBatch::try_new(
        schema(),
        vec![Arc::new(UInt64Array::from(vec![task as u64])), Arc::new(end), Arc::new(message)],
    )?)
}

/// The index of each task, its end, and the message of its error.
pub(super) fn ends_in(rows: &RecordBatch) -> impl Iterator<Item = (usize, End, &str)> {
    let (tasks, ends) = (rows.column(0).as_primitive::<UInt64Type>(), rows.column(1).as_primitive::<UInt8Type>());
    let messages = rows.column(2).as_string::<i32>();
    (0..rows.num_rows()).map(|row| (tasks.value(row) as usize, ENDS[usize::from(ends.value(row))], messages.value(row)))
}

/// Only an executor has a worker.
#[derive(Clone)]
pub(super) struct TaskCodec(pub(super) Option<Arc<Worker>>);

impl fmt::Debug for TaskCodec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TaskCodec")
    }
}

#[derive(Debug)]
pub(super) struct TaskLeaf {
    jobs: Vec<Arc<Job>>,
    codec: TaskCodec,
    properties: Arc<PlanProperties>,
}

impl TaskCodec {
    pub(super) fn leaf(&self, jobs: Vec<Arc<Job>>) -> Arc<dyn ExecutionPlan> {
        let (columns, partitions) = (EquivalenceProperties::new(schema()), Partitioning::UnknownPartitioning(1));
        let properties = PlanProperties::new(columns, partitions, EmissionType::Incremental, Boundedness::Bounded);
        Arc::new(TaskLeaf { jobs, codec: self.clone(), properties: Arc::new(properties) })
    }
}

impl DisplayAs for TaskLeaf {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TaskLeaf: tasks={}", self.jobs.len())
    }
}

impl ExecutionPlan for TaskLeaf {
    fn name(&self) -> &'static str {
        "TaskLeaf"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    /// The worker limits how many run at once.
    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let worker = self.codec.0.as_ref().ok_or_else(|| exec_datafusion_err!("only an executor runs tasks"))?;
        let (share, runs) = (DistributedTaskContext::from_ctx(&context), FuturesUnordered::new());
        for (index, job) in self.jobs.iter().enumerate().skip(share.task_index).step_by(share.task_count) {
            let stage = stages().find(|stage| stage.name == job.stage);
            let stage = stage.ok_or_else(|| exec_datafusion_err!("this executor has no stage {}", job.stage))?;
            let (worker, job) = (Arc::clone(worker), Arc::clone(job));
            runs.push(async move {
                let outcome = worker.run(stage, job).await;
                tracing::debug!(stage = stage.name, "the executor has run a task");
                row_of(index, outcome)
            });
        }
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema(), runs)))
    }
}

impl PhysicalExtensionCodec for TaskCodec {
    fn try_decode(
        &self,
        bytes: &[u8],
        _: &[Arc<dyn ExecutionPlan>],
        _: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self.leaf(codec::decode(bytes).map_err(|error| exec_datafusion_err!("tasks cannot be decoded: {error}"))?))
    }

    fn try_encode(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        bytes: &mut Vec<u8>,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<()> {
        let leaf = plan.downcast_ref::<TaskLeaf>().ok_or_else(|| exec_datafusion_err!("this is no leaf of tasks"))?;
        bytes.extend(
            codec::encode(&leaf.jobs).map_err(|error| exec_datafusion_err!("tasks cannot be encoded: {error}"))?,
        );
        Ok(())
    }
}

//! SQL that a person writes, over the raw clicks, the verdicts on them, the stream's windows and the views for BI tools.
//!
//! *Reads* the archive's files that may hold clicks of some days, `reports.ad_minute` and the views. *Writes* the
//! answer, and nothing else. *Promises*: no statement changes anything. Memory is bounded; what does not fit is sorted
//! on disk.

mod answer_writer;
mod bi_tables;
mod row_progress;
mod statement_size;
mod string_ids;
mod windows_table;

use clicktally_archive::ReportFiles;
use std::error::Error;
use std::io::Write;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use arrow::datatypes::{DataType, SchemaRef, TimeUnit};
use arrow::record_batch::RecordBatch;
use clicktally_archive_file::{schema, verdict_schema};
use clicktally_database::billing::{ArchivedStream, ManifestFile, files_between};
use clicktally_database::privacy::load_hidden;
use clicktally_database::{Database, Day};
use datafusion::datasource::MemTable;
use datafusion::execution::FunctionRegistry;
use datafusion::execution::context::SQLOptions;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use datafusion::prelude::{DataFrame, SessionContext, cast, col};
use futures::StreamExt;

use self::answer_writer::AnswerWriter;
pub use self::answer_writer::{AnswerForm, ROWS_IN_A_TABLE_MAX};
use self::bi_tables::register_bi_tables;
pub use self::statement_size::STACK_BYTES;
use self::statement_size::check_size;
use self::string_ids::StringIds;
use self::windows_table::windows_table;
use clicktally_archive::ArchiveStore;

pub use self::row_progress::RowProgress;
use crate::archive_session::{archive_session, archived_rows};
use crate::error::BillingError;
use crate::hidden_rows::{hide, hide_in_verdicts};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Clone)]
pub struct QueryOptions {
    /// The days of the clicks and windows. Files also have clicks of neighbouring days, which the tables show as well.
    pub days: RangeInclusive<Day>,
    pub memory_bytes_max: usize,
    /// Rows that were read from archive files and windows.
    pub progress: Arc<RowProgress>,
}

/// Answers one question, and returns how many rows the answer has. The tables are `clicks`, `verdicts`, `windows`,
/// and those of docs/reference/views.md. A large statement needs threads with [`STACK_BYTES`].
///
/// # Errors
/// `Query` for a statement that is not valid, is too large, would change something, or needs more memory than it has;
/// `Database`; `Answer` if the answer cannot be written.
pub async fn answer(
    database: &Database,
    store: &ArchiveStore,
    sql: &str,
    options: &QueryOptions,
    (form, out): (AnswerForm, impl Write + Send),
) -> Result<u64, BillingError> {
    check_size(sql)?;
    let database = &ReportFiles::attach(database, store);
    let span = options.days.start().start_ms()..options.days.end().end_ms();
    let _held = database.hold_archive_files().await?;
    let files = files_between(database, span.clone(), 0).await?;
    let mut session = archive_session(store, options.memory_bytes_max)?;
    session.register_function_rewrite(Arc::new(StringIds))?;
    let of = |stream| files.iter().filter(|file| file.stream == stream).collect::<Vec<&ManifestFile>>();
    register(&session, store, "clicks", &of(ArchivedStream::Clicks), &schema()).await?;
    let erased = load_hidden(database).await?.erased();
    hide(&session, "clicks", &erased).await?;
    register(&session, store, "verdicts", &of(ArchivedStream::Verdicts), &verdict_schema()).await?;
    hide_in_verdicts(&session, "verdicts", &erased).await?;
    session.register_table("windows", Arc::new(windows_table(database, span.clone())?))?;
    register_bi_tables(&session, database, span).await?;

    let only_reads = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
    let plan = session.sql_with_options(sql, only_reads).await?.create_physical_plan().await?;
    let mut writer = AnswerWriter::open(form, &plan.schema(), out).map_err(unwritten)?;
    let mut rows = execute_stream(Arc::clone(&plan), session.task_ctx())?;
    options.progress.begin(files.iter().map(|file| file.rows).sum());
    let mut tick = tokio::time::interval(PROGRESS_INTERVAL);
    let mut answered = 0;
    loop {
        tokio::select! {
            some = rows.next() => {
                let Some(some) = some.transpose()? else { break };
                answered += some.num_rows() as u64;
                writer.write(&some).map_err(unwritten)?;
            }
            _ = tick.tick() => options.progress.set_read(rows_read(plan.as_ref())),
        }
    }
    writer.finish().map_err(unwritten)?;
    Ok(answered)
}

fn unwritten(error: Box<dyn Error + Send + Sync>) -> BillingError {
    BillingError::Answer(error.to_string())
}

/// A table is there also on days without files.
async fn register(
    session: &SessionContext,
    store: &ArchiveStore,
    name: &str,
    files: &[&ManifestFile],
    schema: &SchemaRef,
) -> Result<(), BillingError> {
    let found = archived_rows(session, store, files, schema).await?;
    let rows = match found {
        Some(rows) => rows,
        None => {
            let nothing = MemTable::try_new(schema.clone(), vec![vec![RecordBatch::new_empty(schema.clone())]])?;
            session.read_table(Arc::new(nothing))?
        }
    };
    session.register_table(name, with_times(rows)?.into_view())?;
    Ok(())
}

/// People ask by times, and the files have milliseconds.
fn with_times(rows: DataFrame) -> Result<DataFrame, BillingError> {
    let time = |column: &str| cast(col(column), DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into())));
    let rows = rows.with_column("event_time", time("event_time_ms"))?;
    Ok(rows.with_column("arrival_time", time("arrival_ms"))?)
}

/// What the leaves of a plan have read so far.
fn rows_read(plan: &dyn ExecutionPlan) -> u64 {
    if plan.children().is_empty() {
        return plan.metrics().and_then(|metrics| metrics.output_rows()).unwrap_or(0) as u64;
    }
    plan.children().into_iter().map(|child| rows_read(child.as_ref())).sum()
}

//! SQL that a person writes, over the raw clicks, the verdicts on them, the stream's windows and the views for BI tools.
//!
//! *Reads* the archive's files that may hold clicks of some days, `reports.ad_minute` and the views. *Writes* the
//! answer, and nothing else. *Promises*: no statement changes anything. Memory is bounded; what does not fit is sorted
//! on disk.

mod answer_writer;
mod asked_days;
mod bi_tables;
mod exact_ids;
mod statement_size;
mod string_ids;
mod windows_table;

use std::error::Error;
use std::io::Write;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use arrow::datatypes::{DataType, SchemaRef, TimeUnit};
use arrow::record_batch::RecordBatch;
use clicktally_archive::{ArchiveStore, ReportFiles};
use clicktally_archive_file::{schema, verdict_schema};
use clicktally_billing::BillingError;
use clicktally_billing::engines::{AnswerForm, QueryOptions};
use clicktally_database::billing::{ArchivedStream, ManifestFile, files_between};
use clicktally_database::privacy::load_hidden;
use clicktally_database::reports::bi_views;
use clicktally_database::{Database, Day};
use clicktally_privacy::Subjects;
use datafusion::datasource::MemTable;
use datafusion::error::DataFusionError;
use datafusion::execution::FunctionRegistry;
use datafusion::execution::context::SQLOptions;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use datafusion::prelude::{DataFrame, SessionContext, cast, col, lit};
use futures::StreamExt;

use self::answer_writer::AnswerWriter;
use self::asked_days::{asked_days, probe};
use self::bi_tables::{register_bi_clicks, register_bi_tables};
pub use self::statement_size::check_size;
use self::string_ids::StringIds;
use self::windows_table::windows_table;
use crate::archive_session::{archive_session, archived_rows};
use crate::failed;
use crate::hidden_rows::{hide, hide_in_verdicts};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn days_of(
    database: &Database,
    store: &ArchiveStore,
    sql: &str,
    given: Option<RangeInclusive<Day>>,
    today: Day,
) -> Result<Option<RangeInclusive<Day>>, BillingError> {
    check_size(sql).map_err(failed)?;
    let (reports, views) = (&ReportFiles::beside(database, store), bi_views(database).await?);
    let days = async {
        let session = session_of(store, (&[], 0..0), &Arc::default(), 0).await?;
        session.register_table("windows", Arc::new(windows_table(reports, 0..0)?))?;
        register_bi_tables(&session, (reports, views.clone()), 0..0).await?;
        for table in views.iter().map(|view| view.name()).chain(["clicks", "verdicts", "windows"]) {
            probe(&session, table).await?;
        }
        register_bi_clicks(&session).await?;
        asked_days(&session.sql_with_options(sql, only_reads()).await?.into_optimized_plan()?, given, today)
    };
    days.await.map_err(failed)
}

fn only_reads() -> SQLOptions {
    SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false)
}

pub(crate) async fn answer(
    database: &Database,
    store: &ArchiveStore,
    sql: &str,
    options: &QueryOptions,
    (form, out): (AnswerForm, impl Write + Send),
) -> Result<u64, BillingError> {
    check_size(sql).map_err(failed)?;
    let reports = &ReportFiles::beside(database, store);
    let span = options.days.start().start_ms()..options.days.end().end_ms();
    let _held = database.hold_archive_files().await?;
    let files = files_between(database, span.clone(), 0).await?;
    let erased = load_hidden(database).await?.erased();
    let session = session_of(store, (&files, span.clone()), &erased, options.memory_bytes_max).await.map_err(failed)?;
    session
        .register_table("windows", Arc::new(windows_table(reports, span.clone()).map_err(failed)?))
        .map_err(failed)?;
    register_bi_tables(&session, (reports, bi_views(database).await?), span).await.map_err(failed)?;
    register_bi_clicks(&session).await.map_err(failed)?;

    let statement = session.sql_with_options(sql, only_reads()).await.map_err(failed)?;
    let plan = statement.create_physical_plan().await.map_err(failed)?;
    let mut writer = AnswerWriter::open(form, &plan.schema(), out).map_err(unwritten)?;
    let mut rows = execute_stream(Arc::clone(&plan), session.task_ctx()).map_err(failed)?;
    options.progress.begin(files.iter().map(|file| file.rows).sum());
    let mut tick = tokio::time::interval(PROGRESS_INTERVAL);
    let mut answered = 0;
    loop {
        tokio::select! {
            some = rows.next() => {
                let Some(some) = some.transpose().map_err(failed)? else { break };
                answered += some.num_rows() as u64;
                writer.write(&some).map_err(unwritten)?;
            }
            _ = tick.tick() => options.progress.set_read(rows_read(plan.as_ref())),
        }
    }
    writer.finish().map_err(unwritten)?;
    Ok(answered)
}

/// A session with the tables `clicks` and `verdicts`, which have the rows of these files within the span.
async fn session_of(
    store: &ArchiveStore,
    (files, span): (&[ManifestFile], Range<u64>),
    erased: &Arc<Subjects>,
    memory_bytes_max: usize,
) -> Result<SessionContext, DataFusionError> {
    let mut session = archive_session(store, memory_bytes_max)?;
    session.register_function_rewrite(Arc::new(StringIds))?;
    let of = |stream| files.iter().filter(|file| file.stream == stream).collect::<Vec<&ManifestFile>>();
    register(&session, store, "clicks", &of(ArchivedStream::Clicks), &schema(), &span).await?;
    hide(&session, "clicks", erased).await?;
    register(&session, store, "verdicts", &of(ArchivedStream::Verdicts), &verdict_schema(), &span).await?;
    hide_in_verdicts(&session, "verdicts", erased).await?;
    Ok(session)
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
    span: &Range<u64>,
) -> Result<(), DataFusionError> {
    let found = archived_rows(session, store, files, schema).await?;
    let rows = match found {
        Some(rows) => rows,
        None => {
            let nothing = MemTable::try_new(schema.clone(), vec![vec![RecordBatch::new_empty(schema.clone())]])?;
            session.read_table(Arc::new(nothing))?
        }
    };
    // A file may also hold other days. A malformed record has no time.
    let time = || col("event_time_ms");
    let rows = rows.filter(time().gt_eq(lit(span.start)).and(time().lt(lit(span.end))).or(time().is_null()))?;
    session.register_table(name, with_times(rows)?.into_view())?;
    Ok(())
}

/// People ask by times, and the files have milliseconds.
fn with_times(rows: DataFrame) -> Result<DataFrame, DataFusionError> {
    let time = |column: &str| cast(col(column), DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into())));
    let rows = rows.with_column("event_time", time("event_time_ms"))?;
    rows.with_column("arrival_time", time("arrival_ms"))
}

/// What the leaves of a plan have read so far.
fn rows_read(plan: &dyn ExecutionPlan) -> u64 {
    if plan.children().is_empty() {
        return plan.metrics().and_then(|metrics| metrics.output_rows()).unwrap_or(0) as u64;
    }
    plan.children().into_iter().map(|child| rows_read(child.as_ref())).sum()
}

//! `clicktally query`: SQL over the raw clicks, verdicts, windows and the views for BI tools.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use clicktally_archive::ArchiveStore;
use clicktally_billing::Day;
use clicktally_billing::engines::{AnswerForm, QueryOptions, RowProgress, STACK_BYTES, sql_engine};
use clicktally_database::Database;
use clicktally_node::config::Config;
use clicktally_proto::clock::{Clock, SystemClock};

use super::bars::with_row_bar;
use super::expired_days::{expired_among, report_expired};
use super::say;

#[derive(Debug, Args)]
pub struct QueryCommand {
    /// One SELECT. The tables are clicks (every logged record), verdicts and windows (by default, final minutes);
    /// `DESCRIBE clicks` shows the columns of one. String ids, names and billed amounts are in bi_clicks, bi_campaigns,
    /// bi_campaign_days, bi_ad_days, bi_ad_hours, bi_invoices and bi_invoice_lines, and conversions in bi_attribution and
    /// bi_conversion_days; bi_columns explains their columns.
    sql: String,
    /// A node's configuration file, which names PostgreSQL and the archive.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The first day, as YYYY-MM-DD in UTC. Without it, the statement's conditions choose the days.
    #[arg(long, value_name = "DAY")]
    from: Option<Day>,
    /// The last day; the first one if it is left out.
    #[arg(long, value_name = "DAY")]
    to: Option<Day>,
    /// Writes the result to a new file. Its extension sets the format: .csv, .json (one object per line) or .parquet.
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
    /// Memory for sorting and grouping; what needs more uses the disk.
    #[arg(long, value_name = "MIB", default_value_t = 512, value_parser = clap::value_parser!(u32).range(16..))]
    memory_mib: u32,
    /// The timeout of the query.
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    seconds_max: u64,
}

/// `printed`: the form of an answer that is not saved. Exits with 2 if the files of a day have expired.
pub(super) async fn run(command: QueryCommand, printed: AnswerForm) -> anyhow::Result<ExitCode> {
    let today = Day::of(SystemClock.now_ms()).context("the system clock is out of range")?;
    let given = command.from.or(command.to).map(|from| from..=command.to.unwrap_or(from));
    if let Some(days) = &given {
        ensure!(!days.is_empty(), "--from {} is after --to {}", days.start(), days.end());
    }
    let config = Config::load(command.config.as_deref())?;
    let progress = Arc::new(RowProgress::default());
    let memory_bytes_max = command.memory_mib as usize * (1 << 20);
    let read = Arc::clone(&progress);
    let (form, mut out): (AnswerForm, Box<dyn Write + Send>) = match &command.save {
        Some(path) => (form_of(path)?, Box::new(BufWriter::new(create(path)?))),
        None => (printed, Box::new(std::io::stdout())),
    };
    let QueryCommand { sql, save, seconds_max, .. } = command;
    let answered = on_deep_stacks(move || async move {
        let database = Database::connect_to_read(&config.postgres.url).await?;
        let store = ArchiveStore::open_own(&config.archive_location(), &database).await?;
        let days = sql_engine()?.days_of(&database, &store, &sql, given, today).await?.unwrap_or(today..=today);
        let options = QueryOptions { days: days.clone(), memory_bytes_max, progress: read };
        let rows = sql_engine()?.answer(&database, &store, &sql, &options, (form, &mut *out)).await?;
        anyhow::Ok((rows, expired_among(&database, days).await?))
    });
    let late = |_| anyhow!("no answer within {seconds_max} s: ask about fewer days, or raise --seconds-max");
    let rows = tokio::time::timeout(Duration::from_secs(seconds_max), with_row_bar(&progress, answered)).await;
    match (rows.map_err(late).and_then(|rows| rows), save) {
        (Ok((rows, expired)), save) => {
            if let Some(path) = save {
                say(&format!("{rows} rows are in {}", path.display()));
            }
            Ok(report_expired(&expired, "the tables of clicks and verdicts lack their rows"))
        }
        (Err(error), save) => {
            // Half an answer would look like a whole one, and its name would block the next try.
            if let Some(Err(error)) = save.map(std::fs::remove_file) {
                tracing::warn!("cannot remove the incomplete file of --save: {error}");
            }
            Err(error)
        }
    }
}

/// Runs a query in a runtime of its own. Planning recurses deeply and never yields, so it would also block a timeout.
async fn on_deep_stacks<F>(query: impl FnOnce() -> F + Send + 'static) -> anyhow::Result<(u64, Vec<Day>)>
where
    F: Future<Output = anyhow::Result<(u64, Vec<Day>)>>,
{
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let work = move || {
        let runtime = tokio::runtime::Builder::new_multi_thread().thread_stack_size(STACK_BYTES).enable_all().build();
        let rows = runtime.context("starting the runtime of the query").and_then(|runtime| runtime.block_on(query()));
        // The receiver is gone after a timeout.
        drop(sender.send(rows));
    };
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(work).context("starting the thread of the query")?;
    receiver.await.context("the query stopped unexpectedly")?
}

fn form_of(path: &Path) -> anyhow::Result<AnswerForm> {
    match path.extension().and_then(|ending| ending.to_str()).map(str::to_ascii_lowercase).as_deref() {
        Some("csv") => Ok(AnswerForm::Csv),
        Some("json" | "jsonl" | "ndjson") => Ok(AnswerForm::Json),
        Some("parquet") => Ok(AnswerForm::Parquet),
        _ => bail!("--save {}: the extension must be .csv, .json or .parquet", path.display()),
    }
}

fn create(path: &Path) -> anyhow::Result<File> {
    File::create_new(path).with_context(|| format!("cannot create {}: name a file that does not exist", path.display()))
}

//! `clicktally query`: SQL over the raw clicks, verdicts, windows and the views for BI tools.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Args;
use clicktally_billing::Day;
use clicktally_billing::ad_hoc::{AnswerForm, QueryOptions, answer};
use clicktally_billing::archive::ArchiveStore;
use clicktally_billing::batch::RowProgress;
use clicktally_database::Database;
use clicktally_node::config::Config;
use clicktally_proto::clock::{Clock, SystemClock};

use super::row_bar::with_row_bar;
use super::say;

#[derive(Debug, Args)]
pub struct QueryCommand {
    /// One SELECT. The tables are clicks (every logged record), verdicts and windows (what the stream counted);
    /// `DESCRIBE clicks` shows the columns of one. String ids, names and billed amounts are in bi_clicks, bi_campaigns,
    /// bi_campaign_days, bi_ad_days, bi_ad_hours, bi_invoices and bi_invoice_lines; bi_columns explains their columns.
    sql: String,
    /// A node's configuration file, which names PostgreSQL and the archive.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The first day of the clicks, as YYYY-MM-DD in UTC; today if it is left out.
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

/// `printed`: the form of an answer that is not saved.
pub(super) async fn run(command: QueryCommand, printed: AnswerForm) -> anyhow::Result<()> {
    let today = Day::of(SystemClock.now_ms()).context("the system clock is out of range")?;
    let from = command.from.or(command.to).unwrap_or(today);
    let to = command.to.unwrap_or(from);
    ensure!(from <= to, "--from {from} is after --to {to}");
    let config = Config::load(command.config.as_deref())?;
    let database = Database::connect_to_read(&config.postgres.url).await?;
    let store = ArchiveStore::open_own(&config.archive_location(), &database).await?;
    let progress = Arc::new(RowProgress::default());
    let memory_bytes_max = command.memory_mib as usize * (1 << 20);
    let options = QueryOptions { days: from..=to, memory_bytes_max, progress: Arc::clone(&progress) };
    let (form, out): (AnswerForm, Box<dyn Write + Send>) = match &command.save {
        Some(path) => (form_of(path)?, Box::new(BufWriter::new(create(path)?))),
        None => (printed, Box::new(std::io::stdout())),
    };
    let answered = with_row_bar(&progress, answer(&database, &store, &command.sql, &options, (form, out)));
    let Ok(answered) = tokio::time::timeout(Duration::from_secs(command.seconds_max), answered).await else {
        bail!("no answer within {} s: ask about fewer days, or raise --seconds-max", command.seconds_max);
    };
    let rows = answered?;
    if let Some(path) = &command.save {
        say(&format!("{rows} rows are in {}", path.display()));
    }
    Ok(())
}

fn form_of(path: &Path) -> anyhow::Result<AnswerForm> {
    match path.extension().and_then(|ending| ending.to_str()) {
        Some("csv") => Ok(AnswerForm::Csv),
        Some("json" | "jsonl" | "ndjson") => Ok(AnswerForm::Json),
        Some("parquet") => Ok(AnswerForm::Parquet),
        _ => bail!("--save {}: the extension must be .csv, .json or .parquet", path.display()),
    }
}

fn create(path: &Path) -> anyhow::Result<File> {
    File::create_new(path).with_context(|| format!("cannot create {}: name a file that does not exist", path.display()))
}

//! `clicktally anomaly scan`: the cluster's rule for spikes and drops, over a table of counts.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use clicktally_agent::foreign_log::{Rereadable, TableFile, TableRules, TimeOptions};
use clicktally_anomaly::{Change, Detector, HOUR_S, Kind, Reading, Severity};
use clicktally_foreign_logs::skip::Shown;
use clicktally_foreign_logs::table_row::{Column, Row, RowFault};
use clicktally_proto::text::time::format_time;
use comfy_table::Table;
use serde::Serialize;

use super::{Output, say};

/// The interval is the median step between so many first rows. No alarm can come among them.
const INTERVAL_ROWS: usize = 24;
/// A float holds every whole number up to this.
const VALUE_MAX: f64 = 9e15;

#[derive(Debug, Args)]
pub struct AnomalyCommand {
    #[command(subcommand)]
    action: AnomalyAction,
}

#[derive(Debug, Subcommand)]
enum AnomalyAction {
    /// Finds spikes and drops in a CSV file of counts, by the rule that watches campaigns. It needs no cluster.
    #[command(after_help = "Example:\n  clicktally anomaly scan clicks.csv")]
    Scan {
        /// A table with the columns timestamp and value, oldest row first, with a row at least every hour. '-' reads
        /// standard input.
        file: PathBuf,
        #[command(flatten)]
        times: TimeOptions,
    },
}

/// A row of the file.
struct Count {
    /// From 0, without the header.
    row: usize,
    time_s: i64,
    clicks: u64,
}

#[derive(Serialize)]
struct Alarm {
    row: usize,
    /// The time of `row`.
    start: String,
    /// The end of the last anomalous row.
    end: String,
    kind: Kind,
    severity: Severity,
    /// The row at which an episode that began as a warning became critical, and raised its second alarm.
    #[serde(skip_serializing_if = "Option::is_none")]
    escalated_row: Option<usize>,
    /// `observed` and `expected` are sums over this span, which ends with `row`.
    span_seconds: u32,
    observed: u64,
    expected: f64,
    z: f64,
}

#[derive(Serialize)]
struct Scan {
    episodes: Vec<Alarm>,
    rows: usize,
    interval_seconds: u32,
    has_baseline: bool,
    has_season: bool,
}

pub(super) fn run(command: AnomalyCommand, output: Output) -> anyhow::Result<()> {
    let AnomalyAction::Scan { file, times } = command.action;
    let counts = read(&file, times)?;
    let interval_s = interval_s(&counts).with_context(|| file.display().to_string())?;
    let scan = scan(&counts, interval_s);

    let is_gap = |pair: &&[Count]| 2 * (pair[1].time_s - pair[0].time_s) > 3 * i64::from(interval_s);
    let mut gaps = counts.windows(2).filter(is_gap);
    if let Some(first) = gaps.next() {
        let (after, gaps) = (time(first[0].time_s), 1 + gaps.count());
        tracing::warn!(gaps, "rows are missing, first after {after}; they count as unknown, so write 0 for no clicks");
    }
    if !scan.has_baseline {
        tracing::warn!("there is no baseline yet: spikes need 24 hours of rows, and drops need 3 days");
    } else if !scan.has_season {
        tracing::warn!("only spikes were looked for: drops need 3 days of rows");
    }
    match output {
        Output::Json => say(&serde_json::to_string(&scan)?),
        Output::Table => print(&scan),
    }
    Ok(())
}

/// The times of the result ascend.
fn read(path: &Path, times: TimeOptions) -> anyhow::Result<Vec<Count>> {
    let rules = TableRules { needed: &["timestamp", "value"], times: times.rules(), ..TableRules::default() };
    let input = Rereadable::open(path)?;
    let mut file = TableFile::of(&input, &rules)?;
    let values = file.needed_column("value")?;
    // In a file of whole numbers, 1.000 is a thousand.
    let mut are_whole = true;
    while are_whole && let Some(row) = file.next_row()? {
        are_whole = row.is_ok_and(|row| row.count(&values).is_ok());
    }
    let mut file = TableFile::of(&input, &rules)?;
    let name = file.name().to_owned();
    let mut counts: Vec<Count> = Vec::new();
    let (mut repeated, mut rounded) = (Vec::new(), Vec::new());
    while let Some(row) = file.next_row()? {
        let row = row.with_context(|| name.clone())?;
        let time_s = file.moment(&row, |moment| file.times.instant(moment)).with_context(|| name.clone())?.timestamp();
        let value = value_of(&row, &values, are_whole).with_context(|| name.clone())?;
        // Local times repeat an hour when the clocks go back.
        if let Some(latest_s) = counts.last().map(|count| count.time_s).filter(|latest_s| time_s <= *latest_s) {
            let (line, latest) = (row.line, time(latest_s));
            ensure!(
                latest_s - time_s < HOUR_S,
                "{name}: line {line}: its time is before {latest}: sort the rows, oldest first"
            );
            repeated.push(line);
            continue;
        }
        if value.fract() > 0.0 {
            rounded.push(row.line);
        }
        counts.push(Count { row: counts.len() + repeated.len(), time_s, clicks: value.round() as u64 });
    }
    if let Some(line) = repeated.first() {
        tracing::warn!(
            rows = repeated.len(),
            "{name}: line {line}: a row that is not later than those before is ignored"
        );
    }
    if let Some(line) = rounded.first() {
        tracing::warn!(rows = rounded.len(), "{name}: line {line}: values are counts, so fractions are rounded");
    }
    Ok(counts)
}

fn value_of(row: &Row, column: &Column, is_whole: bool) -> Result<f64, RowFault> {
    let text = row.text(column)?.unwrap_or_default();
    let value = if is_whole { row.count(column)?.map(|count| count as f64) } else { text.parse::<f64>().ok() };
    value.filter(|value| (0.0..=VALUE_MAX).contains(value)).ok_or_else(|| {
        let text = Shown::of(text.as_bytes());
        row.fault(
            column,
            format!("is {text}, which is not a count: write a number from 0 to {VALUE_MAX:e}, such as 1234"),
        )
    })
}

fn interval_s(counts: &[Count]) -> anyhow::Result<u32> {
    let first = &counts[..counts.len().min(INTERVAL_ROWS)];
    let mut steps: Vec<i64> = first.windows(2).map(|pair| pair[1].time_s - pair[0].time_s).collect();
    steps.sort_unstable();
    // One row or none has no step, and no alarm at any interval.
    let step_s = steps.get(steps.len() / 2).copied().unwrap_or(clicktally_anomaly::INTERVAL_S.into());
    ensure!(
        step_s <= HOUR_S,
        "column timestamp advances by {step_s} seconds a row: export a count at least every hour"
    );
    Ok(u32::try_from(step_s)?)
}

fn scan(counts: &[Count], interval_s: u32) -> Scan {
    let mut detector = Detector::new(interval_s);
    let mut episodes: Vec<Alarm> = Vec::new();
    let rounded = |figure: f64| (figure * 10.0).round() / 10.0;
    for count in counts {
        match detector.push(count.time_s, Reading::Count(count.clicks)) {
            Some(Change::Began(episode)) => episodes.push(Alarm {
                row: count.row,
                start: time(count.time_s),
                end: time(episode.last_s),
                kind: episode.kind,
                severity: episode.severity,
                escalated_row: None,
                span_seconds: episode.span_s,
                observed: episode.observed,
                expected: rounded(episode.expected),
                z: rounded(episode.z),
            }),
            Some(Change::Grew(episode)) => {
                if let Some(alarm) = episodes.iter_mut().rfind(|alarm| alarm.kind == episode.kind) {
                    if episode.severity > alarm.severity {
                        alarm.escalated_row = Some(count.row);
                    }
                    (alarm.end, alarm.severity) = (time(episode.last_s), episode.severity);
                }
            }
            Some(Change::Ended(_)) | None => {}
        }
    }
    let (has_baseline, has_season) = (detector.has_baseline(), detector.has_season());
    Scan { episodes, rows: counts.len(), interval_seconds: interval_s, has_baseline, has_season }
}

fn print(scan: &Scan) {
    let mut table = Table::new();
    table.set_header(["row", "start", "end", "kind", "severity", "observed", "expected", "in"]);
    for alarm in &scan.episodes {
        table.add_row([
            alarm.row.to_string(),
            alarm.start.clone(),
            alarm.end.clone(),
            alarm.kind.as_str().to_owned(),
            alarm
                .escalated_row
                .map_or_else(|| alarm.severity.as_str().to_owned(), |row| format!("critical from row {row}")),
            alarm.observed.to_string(),
            alarm.expected.to_string(),
            format!("{} s", alarm.span_seconds),
        ]);
    }
    if !scan.episodes.is_empty() {
        say(&table.to_string());
    }
    say(&format!("rows: {}, interval: {} s, episodes: {}", scan.rows, scan.interval_seconds, scan.episodes.len()));
}

fn time(time_s: i64) -> String {
    format_time(time_s.unsigned_abs() * 1_000)
}

//! `clicktally catalog import`: many ads, campaigns or advertisers from a file.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use clicktally_agent::foreign_log::catalog_file::{CatalogFile, Item, Kind};
use clicktally_agent::foreign_log::{EncodingOption, TimeOptions};
use clicktally_agent::token::TokenOptions;
use indicatif::{ProgressBar, ProgressStyle};
use reqwest::StatusCode;
use reqwest::header::CONTENT_TYPE;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::Output;
use super::result::{remark, show};

/// A request has at most 10,000 ads and 1 MiB.
const LINES_PER_REQUEST: usize = 5_000;
const CONVERSIONS_PER_REQUEST: usize = 1_000;
/// How many seconds a request waits for the rate limit of a caller without a key.
const LIMITED_S_MAX: u32 = 120;
/// Leaves room for one more row of the greatest length.
const BYTES_PER_REQUEST: usize = 750_000;
/// How many refused lines are printed.
const REFUSED_SHOWN_MAX: usize = 20;

#[derive(Debug, Args)]
pub struct CatalogCommand {
    /// Base URL of a node.
    #[arg(long, global = true, env = "CLICKTALLY_URL", value_name = "URL", default_value = "http://127.0.0.1:8080")]
    url: String,
    #[command(flatten)]
    token: TokenOptions,
    #[command(subcommand)]
    action: CatalogAction,
}

#[derive(Debug, Subcommand)]
enum CatalogAction {
    /// Imports a file of JSON lines with the fields of the HTTP interface, or a table whose header names them. A
    /// column names a nested field with a dot, as budget.amount_micros. A file may be imported again. Exits with 1 if a
    /// row is refused, or if there is none.
    #[command(after_help = "Example:\n  clicktally catalog import campaigns.csv --of campaigns")]
    Import {
        #[command(flatten)]
        table: TableArguments,
        /// What the file holds.
        #[arg(long, value_enum, default_value_t = Kind::Ads)]
        of: Kind,
    },
}

/// What every import of a table takes.
#[derive(Debug, Args)]
pub(super) struct TableArguments {
    /// Plain, gzip or zstd; - is standard input.
    pub(super) file: PathBuf,
    #[command(flatten)]
    pub(super) times: TimeOptions,
    #[command(flatten)]
    pub(super) text: EncodingOption,
    /// Imports every complete row, also one with a name such as Total.
    #[arg(long)]
    pub(super) no_subtotals: bool,
    /// Shows what would be imported, skipped and refused, and changes nothing.
    #[arg(long)]
    pub(super) dry_run: bool,
}

#[derive(Debug, Default, Serialize)]
struct ImportSummary {
    imported: usize,
    refused: usize,
    /// Totals and footers.
    #[serde(skip_serializing_if = "Option::is_none")]
    skipped: Option<NonZeroUsize>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    dry_run: bool,
}

#[derive(Debug, Deserialize)]
struct Answer {
    #[serde(default)]
    detail: String,
    #[serde(default)]
    errors: Vec<RefusedItem>,
    #[serde(default)]
    warnings: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct RefusedItem {
    index: usize,
    detail: String,
}

pub(super) async fn run(command: CatalogCommand, output: Output) -> anyhow::Result<bool> {
    let CatalogAction::Import { table, of } = command.action;
    import(&table, of, &command.url, command.token.client()?, output).await
}

/// Returns whether every row was taken.
pub(super) async fn import(
    table: &TableArguments,
    of: Kind,
    url: &str,
    client: reqwest::Client,
    output: Output,
) -> anyhow::Result<bool> {
    let lines_max = if of == Kind::Conversions { CONVERSIONS_PER_REQUEST } else { LINES_PER_REQUEST };
    let collection = match of {
        Kind::Conversions => "conversions",
        Kind::Ads => "ads",
        Kind::Campaigns => "campaigns",
        Kind::Advertisers => "advertisers",
    };
    let mut file = CatalogFile::open(&table.file, of, table.text.encoding(), table.times.rules(), !table.no_subtotals)?;
    let bar = ProgressBar::new_spinner().with_message(collection);
    bar.set_style(ProgressStyle::with_template("{elapsed_precise} {human_pos} {msg} {per_sec}")?);
    let url = format!("{}/v1/{collection}", url.trim_end_matches('/'));
    let mut import = Import {
        client,
        url,
        output,
        file: file.name.clone(),
        summary: ImportSummary::default(),
        warned: BTreeSet::new(),
    };
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while let Some(item) = file.next_item()? {
        match item {
            Err(fault) => import.refuse(fault.line, &fault.cause),
            Ok(_) if table.dry_run => import.summary.imported += 1,
            Ok(Item { line, json }) if matches!(of, Kind::Ads | Kind::Conversions) => {
                bytes += json.len() + 1;
                batch.push((line, json));
            }
            Ok(Item { line, json }) => import.create(line, json).await?,
        }
        if batch.len() == lines_max || bytes >= BYTES_PER_REQUEST {
            import.send_batch(&std::mem::take(&mut batch)).await?;
            bytes = 0;
        }
        bar.set_position(import.summary.imported as u64);
    }
    if !batch.is_empty() {
        import.send_batch(&batch).await?;
    }
    bar.finish_and_clear();
    import.summary =
        ImportSummary { skipped: NonZeroUsize::new(file.skipped()), dry_run: table.dry_run, ..import.summary };
    show(&import.summary, output)?;
    if table.dry_run {
        tracing::warn!("a dry run only reads the file: the node may refuse further rows");
    }
    ensure!(import.summary.imported + import.summary.refused > 0, "{} has no rows to import", file.name);
    Ok(import.summary.refused == 0)
}

struct Import {
    client: reqwest::Client,
    url: String,
    output: Output,
    /// For messages.
    file: String,
    summary: ImportSummary,
    /// Many campaigns may name one unknown advertiser.
    warned: BTreeSet<String>,
}

impl Import {
    async fn send_batch(&mut self, batch: &[(u64, String)]) -> anyhow::Result<()> {
        let body = batch.iter().map(|(_, json)| json.as_str()).collect::<Vec<_>>().join("\n");
        let (status, answer) = self.post((CONTENT_TYPE.as_str(), "application/x-ndjson"), body).await?;
        // A request in which every item is refused names them, too.
        if !status.is_success() && answer.errors.len() != batch.len() {
            bail!("{} answers {status}: {}", self.url, answer.detail);
        }
        for RefusedItem { index, detail } in &answer.errors {
            self.refuse(batch.get(*index).map_or(0, |(line, _)| *line), detail);
        }
        self.summary.imported += batch.len() - answer.errors.len();
        self.warn(&self.file.clone(), answer.warnings);
        Ok(())
    }

    async fn create(&mut self, line: u64, json: String) -> anyhow::Result<()> {
        let key = hex::encode(Sha256::digest(&json));
        match self.post(("idempotency-key", &key), json).await? {
            (StatusCode::CREATED, answer) => {
                self.summary.imported += 1;
                self.warn(&format!("{}, line {line}", self.file), answer.warnings);
            }
            (StatusCode::BAD_REQUEST | StatusCode::CONFLICT, answer) => self.refuse(line, &answer.detail),
            (status, answer) => bail!("{}, line {line}: {} answers {status}: {}", self.file, self.url, answer.detail),
        }
        Ok(())
    }

    async fn post(&self, (header, value): (&str, &str), body: String) -> anyhow::Result<(StatusCode, Answer)> {
        let mut waited_s = 0;
        let response = loop {
            let response = self.client.post(&self.url).header(header, value).body(body.clone()).send().await?;
            if response.status() != StatusCode::TOO_MANY_REQUESTS || waited_s == LIMITED_S_MAX {
                break response;
            }
            waited_s += 1;
            tokio::time::sleep(Duration::from_secs(1)).await;
        };
        let (status, text) = (response.status(), response.text().await?);
        Ok((status, serde_json::from_str(&text).with_context(|| format!("{} answers {status}: {text}", self.url))?))
    }

    fn warn(&mut self, place: &str, warnings: Vec<String>) {
        for warning in warnings {
            if self.warned.len() < REFUSED_SHOWN_MAX && self.warned.insert(warning.clone()) {
                remark(&format!("{place}: {warning}"), self.output);
            }
        }
    }

    fn refuse(&mut self, line: u64, reason: &str) {
        if self.summary.refused < REFUSED_SHOWN_MAX {
            // The node names a position in the row's JSON, which is no position in the file.
            let reason = reason.rsplit_once(" at line 1 column ").map_or(reason, |(cause, _)| cause);
            remark(&format!("{}, line {line}: {reason}", self.file), self.output);
        }
        self.summary.refused += 1;
    }
}

//! `clicktally impressions import`: counts of impressions from an ad server's export.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use clicktally_agent::token::TokenOptions;
use clicktally_api::impressions::items::ImpressionItem;
use clicktally_foreign_logs::table_row::RowFault;
use clicktally_proto::text::time::format_time;
use reqwest::{StatusCode, Url};
use serde::Serialize;
use serde_json::Value;

use super::answer::address;
use super::impressions_file::{RowKey, RowSum, read_export};
use super::result::{plain, show};
use super::{Output, say};

/// A request ends with the first whole ad and hour beyond so many items. It may have 10,000, in 1 MiB.
const ITEMS_PER_REQUEST: usize = 2_000;
const REFUSED_SHOWN_MAX: usize = 20;

#[derive(Debug, Args)]
pub struct ImpressionsCommand {
    /// Base URL of a node that answers operators.
    #[arg(long, global = true, env = "CLICKTALLY_URL", value_name = "URL", default_value = "http://127.0.0.1:8080")]
    url: String,
    #[command(flatten)]
    token: TokenOptions,
    #[command(subcommand)]
    action: ImpressionsAction,
}

#[derive(Debug, Subcommand)]
enum ImpressionsAction {
    /// Imports a table with the columns ad_id, timestamp or date, and count or impressions. It may also have campaign_id,
    /// hour and publisher. Its rows replace what the source has imported for the same ads and hours, so a file may be
    /// imported again. Exits with 1 if a row is refused, or if there is none.
    #[command(after_help = "Example:\n  clicktally impressions import export.csv --source revive")]
    Import {
        /// Plain, gzip or zstd; - is standard input.
        file: PathBuf,
        /// Names the ad server. The counts of different sources are added up.
        #[arg(long, value_name = "NAME", default_value = "import")]
        source: String,
        /// Other names of the columns, such as ad_id=Creative,count=Views.
        #[arg(long, value_delimiter = ',', value_name = "OURS=THEIRS")]
        columns: Vec<String>,
    },
}

#[derive(Debug, Default, Serialize)]
struct ImportSummary {
    /// These two count rows of the file.
    imported: usize,
    refused: usize,
    impressions: u64,
    #[serde(skip)]
    warned: BTreeSet<String>,
}

impl ImportSummary {
    fn refuse(&mut self, file: &str, fault: &RowFault, rows: usize) {
        if self.refused < REFUSED_SHOWN_MAX {
            say(&plain(&format!("{file}, {fault}").into()));
        }
        self.refused += rows;
    }
}

pub(super) async fn run(command: ImpressionsCommand, output: Output) -> anyhow::Result<ExitCode> {
    let ImpressionsAction::Import { file, source, columns } = command.action;
    let url = address(&Url::parse(&command.url)?, &["v1", "impressions", "imports", &source])?;
    let (client, mut summary) = (command.token.client()?, ImportSummary::default());
    let (name, sums) = read_export(&file, &columns, &mut |name, fault| summary.refuse(name, &fault, 1))?;
    let sums = Vec::from_iter(sums);
    let mut request = Vec::new();
    let is_same_hour =
        |one: &RowKey, next: &RowKey| (one.is_daily, one.hour_ms, &one.ad) == (next.is_daily, next.hour_ms, &next.ad);
    let mut hours = sums.chunk_by(|(one, _), (next, _)| is_same_hour(one, next)).peekable();
    while let Some(of_ad) = hours.next() {
        request.extend(of_ad);
        if request.len() >= ITEMS_PER_REQUEST
            || hours.peek().is_none_or(|next| next[0].0.is_daily != of_ad[0].0.is_daily)
        {
            let sent = send(&client, &url, &std::mem::take(&mut request), &name, &mut summary).await;
            sent.with_context(|| format!("the import stopped after {} rows, and is safe to repeat", summary.imported))?;
        }
    }
    show(&summary, output)?;
    ensure!(summary.imported + summary.refused > 0, "{name} has no rows to import");
    if summary.refused > 0 {
        tracing::warn!(
            "reports may lack the refused rows, even their earlier counts: correct the file, and import it again"
        );
    }
    Ok(if summary.refused == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn send(
    client: &reqwest::Client,
    url: &Url,
    rows: &[&(RowKey, RowSum)],
    file: &str,
    summary: &mut ImportSummary,
) -> anyhow::Result<()> {
    let items = Vec::from_iter(rows.iter().map(|(key, sum)| ImpressionItem {
        campaign_id: key.campaign.clone(),
        ad_id: key.ad.clone(),
        timestamp: format_time(key.hour_ms),
        publisher: key.publisher.clone(),
        count: sum.count,
    }));
    let mut url = url.clone();
    url.set_query(rows[0].0.is_daily.then_some("span=day"));
    let response = client.put(url.clone()).json(&items).send().await?;
    let (status, text) = (response.status(), response.text().await?);
    let answer: Value = serde_json::from_str(&text).with_context(|| format!("{url} answers {status}: {text}"))?;
    let errors = answer["errors"].as_array().map_or(&[][..], Vec::as_slice);
    if status == StatusCode::PAYLOAD_TOO_LARGE {
        bail!("an ad has too many publishers in one hour: export the file without its column of publishers");
    }
    // A request in which every item is refused names them, too.
    ensure!(status.is_success() || errors.len() == rows.len(), "{url} answers {status}: {}", plain(&answer["detail"]));
    for warning in answer["warnings"].as_array().into_iter().flatten().map(plain) {
        if summary.warned.len() < REFUSED_SHOWN_MAX && summary.warned.insert(warning.clone()) {
            tracing::warn!("{warning}");
        }
    }
    let mut errors = errors.iter().peekable();
    for (index, (_, sum)) in rows.iter().enumerate() {
        if let Some(error) = errors.next_if(|error| error["index"] == index) {
            summary.refuse(file, &RowFault { line: sum.first_line, cause: plain(&error["detail"]) }, sum.rows);
        } else {
            (summary.imported, summary.impressions) = (summary.imported + sum.rows, summary.impressions + sum.count);
        }
    }
    Ok(())
}

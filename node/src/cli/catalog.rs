//! `clicktally catalog import`: the campaigns of many ads, from a file.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use indicatif::{ProgressBar, ProgressStyle};
use reqwest::header::CONTENT_TYPE;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::result::show;
use super::{Output, say};
use crate::tools::token::TokenOptions;

/// A request has at most 10,000 ads and 1 MiB.
const LINES_PER_REQUEST: usize = 5_000;
const BYTES_PER_REQUEST: usize = 900_000;
/// How many refused lines are printed.
const REFUSED_SHOWN_MAX: usize = 20;

#[derive(Debug, Args)]
pub struct CatalogCommand {
    /// Base URL of a node.
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8080")]
    url: String,
    #[command(flatten)]
    token: TokenOptions,
    #[command(subcommand)]
    action: CatalogAction,
}

#[derive(Debug, Subcommand)]
enum CatalogAction {
    /// Sets the campaign of each ad in a file: CSV with the columns ad_id and campaign_id, or JSON lines with these
    /// fields. Clicks that name only their ad get it. Importing a file again changes only the ETags of its ads.
    Import { file: PathBuf },
}

#[derive(Debug, Default, Serialize)]
struct ImportSummary {
    ads: usize,
    refused: usize,
}

#[derive(Debug, Deserialize)]
struct Answer {
    #[serde(default)]
    errors: Vec<RefusedItem>,
}

#[derive(Debug, Deserialize)]
struct RefusedItem {
    index: usize,
    detail: String,
}

pub(super) async fn run(command: CatalogCommand, output: Output) -> anyhow::Result<bool> {
    let CatalogAction::Import { file } = command.action;
    let url = format!("{}/v1/ads", command.url.trim_end_matches('/'));
    let lines = AdLines::open(&file)?;
    let bar = ProgressBar::new_spinner();
    bar.set_style(ProgressStyle::with_template("{elapsed_precise} {human_pos} ads {per_sec}")?);
    let client = command.token.client()?;
    let mut summary = ImportSummary::default();
    let mut batch: Vec<(usize, String)> = Vec::new();
    let mut bytes = 0;
    for line in lines {
        let (number, line) = line.with_context(|| file.display().to_string())?;
        bytes += line.len() + 1;
        batch.push((number, line));
        if batch.len() == LINES_PER_REQUEST || bytes >= BYTES_PER_REQUEST {
            send(&client, &url, &std::mem::take(&mut batch), &mut summary).await?;
            bar.set_position(summary.ads as u64);
            bytes = 0;
        }
    }
    if !batch.is_empty() {
        send(&client, &url, &batch, &mut summary).await?;
    }
    bar.finish_and_clear();
    show(&summary, output)?;
    Ok(summary.refused == 0)
}

async fn send(
    client: &reqwest::Client,
    url: &str,
    batch: &[(usize, String)],
    summary: &mut ImportSummary,
) -> anyhow::Result<()> {
    let body = batch.iter().map(|(_, line)| line.as_str()).collect::<Vec<_>>().join("\n");
    let response = client.post(url).header(CONTENT_TYPE, "application/x-ndjson").body(body).send().await?;
    let (status, text) = (response.status(), response.text().await?);
    let answer: Answer = serde_json::from_str(&text).with_context(|| format!("{url} answers {status}: {text}"))?;
    // A request in which every item is refused names them, too.
    if !status.is_success() && answer.errors.len() != batch.len() {
        bail!("{url} answers {status}: {text}");
    }
    for RefusedItem { index, detail } in &answer.errors {
        if summary.refused < REFUSED_SHOWN_MAX {
            say(&format!("line {}: {detail}", batch.get(*index).map_or(0, |(number, _)| *number)));
        }
        summary.refused += 1;
    }
    summary.ads += batch.len() - answer.errors.len();
    Ok(())
}

/// The lines of a file as JSON, with their numbers.
struct AdLines {
    lines: std::io::Lines<BufReader<File>>,
    number: usize,
    /// Where a line of CSV has the ad and the campaign. `None`: the lines are JSON.
    columns: Option<(usize, usize)>,
}

impl AdLines {
    fn open(file: &std::path::Path) -> anyhow::Result<AdLines> {
        let cannot = || format!("cannot read {}", file.display());
        let mut lines = BufReader::new(File::open(file).with_context(cannot)?).lines();
        if file.extension().is_some_and(|extension| extension != "csv") {
            return Ok(AdLines { lines, number: 0, columns: None });
        }
        let header = lines.next().transpose().with_context(cannot)?.unwrap_or_default();
        let names = fields(&header)?;
        let column = |name: &str| names.iter().position(|found| found.trim() == name);
        let (Some(ad), Some(campaign)) = (column("ad_id"), column("campaign_id")) else {
            bail!("{}: the first line must name the columns ad_id and campaign_id", file.display());
        };
        Ok(AdLines { lines, number: 1, columns: Some((ad, campaign)) })
    }

    fn to_json(&self, line: String) -> anyhow::Result<String> {
        let Some((ad, campaign)) = self.columns else { return Ok(line) };
        let fields = fields(&line).with_context(|| format!("line {}", self.number))?;
        let (Some(ad), Some(campaign)) = (fields.get(ad), fields.get(campaign)) else {
            bail!("line {} has {} columns only", self.number, fields.len());
        };
        Ok(json!({"ad_id": ad, "campaign_id": campaign}).to_string())
    }
}

impl Iterator for AdLines {
    type Item = anyhow::Result<(usize, String)>;

    fn next(&mut self) -> Option<anyhow::Result<(usize, String)>> {
        loop {
            let line = self.lines.next()?;
            self.number += 1;
            match line {
                Ok(line) if line.trim().is_empty() => {}
                Ok(line) => return Some(self.to_json(line).map(|line| (self.number, line))),
                Err(error) => return Some(Err(error.into())),
            }
        }
    }
}

fn fields(line: &str) -> anyhow::Result<Vec<String>> {
    let mut reader = csv::ReaderBuilder::new().has_headers(false).from_reader(line.as_bytes());
    let record = reader.records().next().context("the line is empty")??;
    Ok(record.iter().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_and_json_lines_name_the_same_ads() {
        let folder = tempfile::tempdir().unwrap();
        let read = |name: &str, text: &str| {
            let file = folder.path().join(name);
            std::fs::write(&file, text).unwrap();
            AdLines::open(&file)?.collect::<anyhow::Result<Vec<_>>>()
        };
        let expected = r#"{"ad_id":"ad,1","campaign_id":"7"}"#.to_owned();
        assert_eq!(read("ads.csv", "campaign_id,x,ad_id\n7,,\"ad,1\"\n\n").unwrap(), [(2, expected.clone())]);
        assert_eq!(read("ads.jsonl", &format!("{expected}\n")).unwrap(), [(1, expected)]);
        assert!(read("ads.csv", "ad,campaign\n1,2\n").unwrap_err().to_string().contains("ad_id and campaign_id"));
        assert!(read("ads.csv", "ad_id,campaign_id\n1\n").unwrap_err().to_string().contains("line 2"));
    }
}

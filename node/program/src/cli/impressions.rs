//! `clicktally impressions import`: counts of impressions from an ad server's export.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use clicktally_agent::token::TokenOptions;
use clicktally_api::impressions::items::ImpressionItem;
use clicktally_foreign_logs::table_row::RowFault;
use clicktally_foreign_logs::zone::Zone;
use clicktally_proto::text::moment::DateOrder;
use clicktally_proto::text::time::format_time;
use reqwest::{StatusCode, Url};
use serde::Serialize;
use serde_json::Value;

use super::answer::address;
use super::catalog::TableArguments;
use super::impressions_file::{Export, RowKey, RowSum};
use super::result::{plain, show};
use super::{Output, say};

/// A request ends with the first whole ad and date beyond so many items, because the node compares a day with its hours.
const ITEMS_PER_REQUEST: usize = 1_000;
/// So many items fit into the 1 MiB of a request.
const ITEMS_PER_REQUEST_MAX: usize = 3_000;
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
    /// hour and publisher. Its rows replace what the source has imported for the same ads, hours and publishers, so a file
    /// may be imported again. Exits with 1 if a row is refused, or if there is none.
    #[command(after_help = "Example:\n  clicktally impressions import export.csv --source revive")]
    Import {
        #[command(flatten)]
        table: TableArguments,
        /// Names the ad server. The counts of different sources are added up.
        #[arg(long, value_name = "NAME", default_value = "import")]
        source: String,
        /// Other names of the columns, such as ad_id=Creative,count=Views.
        #[arg(long, value_delimiter = ',', value_name = "OURS=THEIRS")]
        columns: Vec<String>,
        /// Replaces every stored count that the file overlaps, even if the file may hold only a part of it.
        #[arg(long)]
        replace: bool,
        /// Imports every complete row, also one with a name such as Total.
        #[arg(long)]
        no_subtotals: bool,
    },
}

#[derive(Debug, Default, Serialize)]
struct ImportSummary {
    /// These three count rows of the file.
    imported: usize,
    refused: usize,
    skipped: usize,
    impressions: u64,
    /// The impressions of earlier imports that no longer count, and by how much counts have fallen.
    replaced_impressions: u64,
    lowered_impressions: u64,
    /// How the dates were read.
    days: String,
    time_zone: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    date_order: Option<&'static str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    dry_run: bool,
    #[serde(skip)]
    faults: Vec<String>,
    #[serde(skip)]
    warnings: BTreeSet<String>,
}

type Rows<'a> = [(&'a RowKey, &'a RowSum)];

impl ImportSummary {
    fn refuse(&mut self, file: &str, fault: &RowFault, rows: usize) {
        if self.faults.len() < REFUSED_SHOWN_MAX {
            self.faults.push(plain(&format!("{file}, {fault}").into()));
        }
        self.refused += rows;
    }

    fn note(&mut self, file: &str, rows: &Rows<'_>, answer: &Value) {
        let list = |name: &str| answer[name].as_array().into_iter().flatten();
        self.warnings.extend(list("warnings").map(plain).take(REFUSED_SHOWN_MAX.saturating_sub(self.warnings.len())));
        self.replaced_impressions += answer["replaced_impressions"].as_u64().unwrap_or(0);
        self.lowered_impressions += answer["lowered_impressions"].as_u64().unwrap_or(0);
        let mut errors = list("errors").peekable();
        for (index, (_, sum)) in rows.iter().enumerate() {
            if let Some(error) = errors.next_if(|error| error["index"] == index) {
                self.refuse(file, &RowFault { line: sum.first_line, cause: plain(&error["detail"]) }, sum.rows);
            } else {
                (self.imported, self.impressions) = (self.imported + sum.rows, self.impressions + sum.count);
            }
        }
    }
}

pub(super) async fn run(command: ImpressionsCommand, output: Output) -> anyhow::Result<ExitCode> {
    let ImpressionsAction::Import { table, source, columns, replace, no_subtotals } = command.action;
    let mut url = address(&Url::parse(&command.url)?, &["v1", "impressions", "imports", &source])?;
    let (client, mut summary) = (command.token.client()?, ImportSummary::default());
    let export =
        Export::read(&table, &columns, !no_subtotals, &mut |name, fault, rows| summary.refuse(name, &fault, rows))?;
    summary.faults.drain(..).for_each(|fault| say(&fault));
    let dates = || export.sums.keys().map(|key| key.date);
    summary = ImportSummary {
        skipped: export.skipped,
        days: dates().min().zip(dates().max()).map(|(first, last)| format!("{first} to {last}")).unwrap_or_default(),
        time_zone: export.times.zone.unwrap_or(Zone::UTC).to_string(),
        date_order: export.times.order.map(|order| if order == DateOrder::DayFirst { "dmy" } else { "mdy" }),
        dry_run: table.dry_run,
        ..summary
    };
    let lower = if replace {
        "any"
    } else if summary.refused > 0 {
        "never"
    } else {
        "corrections"
    };
    let is_split = export.sums.keys().any(|key| key.publisher.is_some());
    url.query_pairs_mut().extend_pairs([
        ("lower", lower),
        ("time_zone", &summary.time_zone),
        ("by_publisher", &is_split.to_string()),
    ]);
    let rows = Vec::from_iter(&export.sums);
    let requests = requests_of(&rows);
    // One request is refused as a whole. Several are all tried first, so that a refusal changes nothing either.
    if requests.len() > 1 && !table.dry_run {
        for rows in &requests {
            send(&client, &url, rows, true).await.with_context(|| format!("nothing of {} is imported", export.name))?;
        }
    }
    for rows in requests {
        let answer = send(&client, &url, rows, table.dry_run).await;
        let imported = if table.dry_run { 0 } else { summary.imported };
        let answer =
            answer.with_context(|| format!("the import stopped after {imported} rows, and is safe to repeat"))?;
        summary.note(&export.name, rows, &answer);
    }
    summary.faults.iter().for_each(|fault| say(fault));
    summary.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    show(&summary, output)?;
    ensure!(summary.imported + summary.refused > 0, "{} has no rows to import", export.name);
    if summary.lowered_impressions > 0 {
        tracing::warn!(
            "the file has {} impressions fewer than an earlier import had for the same rows",
            summary.lowered_impressions
        );
    }
    if summary.refused > 0 {
        tracing::warn!("reports lack the refused rows: correct the file, and import it again");
    }
    Ok(if summary.refused == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn requests_of<'a>(mut rows: &'a Rows<'a>) -> Vec<&'a Rows<'a>> {
    let mut requests = Vec::new();
    while !rows.is_empty() {
        let is_end = |place: &usize| {
            let (last, next) = (rows[place - 1].0, rows[*place].0);
            let is_other_day = (last.date, &last.ad) != (next.date, &next.ad);
            last.is_daily != next.is_daily
                || *place >= ITEMS_PER_REQUEST && is_other_day
                || *place == ITEMS_PER_REQUEST_MAX
        };
        requests.extend(rows.split_off(..(1..rows.len()).find(is_end).unwrap_or(rows.len())));
    }
    requests
}

async fn send(client: &reqwest::Client, url: &Url, rows: &Rows<'_>, is_dry_run: bool) -> anyhow::Result<Value> {
    let items = Vec::from_iter(rows.iter().map(|(key, sum)| ImpressionItem {
        campaign_id: key.campaign.clone(),
        ad_id: key.ad.clone(),
        timestamp: format_time(key.hour_ms),
        publisher: key.publisher.clone(),
        count: sum.count,
    }));
    let span = if rows[0].0.is_daily { "day" } else { "hour" };
    let mut asked = url.clone();
    asked.query_pairs_mut().extend_pairs([("span", span), ("dry_run", &is_dry_run.to_string())]);
    let response = client.put(asked).json(&items).send().await?;
    let (status, text, path) = (response.status(), response.text().await?, url.path());
    let answer: Value = serde_json::from_str(&text).with_context(|| format!("{path} answers {status}: {text}"))?;
    if status == StatusCode::CONFLICT {
        bail!("{}; --replace replaces them anyway", plain(&answer["detail"]));
    }
    // A request in which every item is refused names them, too.
    let are_all_refused = answer["errors"].as_array().is_some_and(|errors| errors.len() == rows.len());
    ensure!(status.is_success() || are_all_refused, "{path} answers {status}: {}", plain(&answer["detail"]));
    Ok(answer)
}

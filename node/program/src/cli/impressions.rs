//! `clicktally impressions import`: counts of impressions from an ad server's export.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use clicktally_agent::foreign_log::Given;
use clicktally_agent::token::TokenOptions;
use clicktally_api::impressions::items::ImpressionItem;
use clicktally_foreign_logs::table_row::RowFault;
use clicktally_foreign_logs::zone::Zone;
use clicktally_proto::text::moment::DateOrder;
use clicktally_proto::text::time::format_time;
use reqwest::{StatusCode, Url};
use serde::Serialize;
use serde_json::Value;

use super::Output;
use super::answer::address;
use super::catalog::TableArguments;
use super::impressions_file::{Export, RowKey, RowSum};
use super::result::{plain, remark, show};

/// A request has at most 1 MiB. An item takes its texts, which JSON may escape, and [`ITEM_BYTES`].
const REQUEST_BYTES_MAX: usize = 1_000_000;
/// It also keeps a request within 10,000 items.
const ITEM_BYTES: usize = 105;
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
        #[command(flatten)]
        given: Given,
        /// This is the default. The option remains for the scripts that pass it.
        #[arg(long, conflicts_with = "replace")]
        never_lower: bool,
        /// Replaces every stored count that the file overlaps. Without it, a file is refused if it would lower a count, as
        /// one that is outdated or cut off does, or if it may hold only a part of a count.
        #[arg(long)]
        replace: bool,
        /// Adds the counts although another source has the same ones. Without it, such a file is refused as a copy.
        #[arg(long)]
        add: bool,
        /// Each date counts one day, although the dates look like those of weeks or months.
        #[arg(long)]
        daily: bool,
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

#[derive(Debug, thiserror::Error)]
#[error("{0}; to import it anyway, pass --replace for counts of this source, or --add for those of another")]
struct Conflict(String);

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
    let ImpressionsAction::Import { table, source, columns, given, never_lower: _, replace, add, daily } =
        command.action;
    let mut url = address(&Url::parse(&command.url)?, &["v1", "impressions", "imports", &source])?;
    let (client, mut summary) = (command.token.client()?, ImportSummary::default());
    let export =
        Export::read(&table, &columns, &given, daily, &mut |name, fault, rows| summary.refuse(name, &fault, rows))?;
    summary.faults.drain(..).for_each(|fault| remark(&fault, output));
    let dates = || export.sums.keys().map(|key| key.date);
    summary = ImportSummary {
        skipped: export.skipped,
        days: dates().min().zip(dates().max()).map(|(first, last)| format!("{first} to {last}")).unwrap_or_default(),
        time_zone: export.times.zone.unwrap_or(Zone::UTC).to_string(),
        date_order: export.times.order.map(|order| match order {
            DateOrder::DayFirst => "dmy",
            DateOrder::MonthFirst => "mdy",
            DateOrder::YearFirst => "ymd",
        }),
        dry_run: table.dry_run,
        ..summary
    };
    let lower = Some(if replace { "any" } else { "never" });
    let is_split =
        [true, false].map(|is_named| export.sums.keys().any(|key| key.publisher.is_some() == is_named)) == [true; 2];
    let zone =
        export.times.zone.filter(|_| export.sums.keys().any(|key| key.is_daily)).map(|_| summary.time_zone.as_str());
    for (name, value) in [
        ("lower", lower),
        ("add", add.then_some("true")),
        ("time_zone", zone),
        ("by_publisher", is_split.then_some("true")),
    ] {
        url.query_pairs_mut().extend_pairs(value.map(|value| (name, value)));
    }
    let rows = Vec::from_iter(&export.sums);
    let requests = requests_of(&rows);
    // One request is refused as a whole. Several are all tried first, so that a refusal changes nothing either.
    let faulty = if summary.refused > 0 && !replace { ", whose faulty rows may be what it lacks" } else { "" };
    let unchanged = || format!("nothing is imported of {}{faulty}", export.name);
    if requests.len() > 1 && !table.dry_run {
        for rows in &requests {
            send(&client, &url, rows, true).await.with_context(unchanged)?;
        }
    }
    for rows in requests {
        let answer = send(&client, &url, rows, table.dry_run).await.map_err(|error| {
            let is_unchanged = table.dry_run || summary.imported == 0 && error.is::<Conflict>();
            let stopped = format!("the import stopped after {} rows; a repeat counts none twice", summary.imported);
            error.context(if is_unchanged { unchanged() } else { stopped })
        })?;
        summary.note(&export.name, rows, &answer);
    }
    summary.faults.iter().for_each(|fault| remark(fault, output));
    summary.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    show(&summary, output)?;
    ensure!(summary.imported + summary.refused > 0, "{} has no rows to import", export.name);
    if summary.refused > 0 {
        tracing::warn!("reports lack the refused rows: correct the file, and import it again");
    }
    Ok(if summary.refused == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The node compares a day with its hours, and an hour with its publishers. So a request ends between two such, if it can.
fn requests_of<'a>(mut rows: &'a Rows<'a>) -> Vec<&'a Rows<'a>> {
    let mut requests = Vec::new();
    while let [(first, _), ..] = rows {
        let mut bytes = 0;
        let fitting = rows.iter().take_while(|(key, _)| {
            let texts = [Some(&key.ad), key.campaign.as_ref(), key.publisher.as_ref()].into_iter().flatten();
            bytes += ITEM_BYTES + texts.map(|text| Value::from(text.as_str()).to_string().len()).sum::<usize>();
            key.is_daily == first.is_daily && bytes <= REQUEST_BYTES_MAX
        });
        let most = fitting.count().max(1);
        let end = |is_same: fn(&RowKey, &RowKey) -> bool| {
            (1..=most).rfind(|place| rows.get(*place).is_none_or(|(next, _)| !is_same(rows[place - 1].0, next)))
        };
        let end = end(|one, next| (one.date, &one.ad) == (next.date, &next.ad))
            .or_else(|| end(|one, next| (one.hour_ms, &one.ad) == (next.hour_ms, &next.ad)));
        requests.extend(rows.split_off(..end.unwrap_or(most)));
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
    let mut asked = url.clone();
    asked.query_pairs_mut().extend_pairs(rows[0].0.is_daily.then_some(("span", "day")));
    asked.query_pairs_mut().extend_pairs(is_dry_run.then_some(("dry_run", "true")));
    let response = client.put(asked).json(&items).send().await?;
    let (status, text, path) = (response.status(), response.text().await?, url.path());
    let answer: Value = serde_json::from_str(&text).with_context(|| format!("{path} answers {status}: {text}"))?;
    if status == StatusCode::CONFLICT {
        bail!(Conflict(plain(&answer["detail"])));
    }
    // A request in which every item is refused names them, too.
    let are_all_refused = answer["errors"].as_array().is_some_and(|errors| errors.len() == rows.len());
    ensure!(status.is_success() || are_all_refused, "{path} answers {status}: {}", plain(&answer["detail"]));
    Ok(answer)
}

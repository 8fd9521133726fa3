//! `clicktally report`: clicks, users and spend over time.

use anyhow::Context;
use clap::{ArgGroup, Args};
use clicktally_agent::token::TokenOptions;
use comfy_table::Table;
use reqwest::Url;
use reqwest::header::ACCEPT;
use serde_json::{Map, Value};

use super::answer::{accepted, address, ask, readable};
use super::result::{plain, show};
use super::{Output, say};

/// The longest bar of the chart.
const BAR_WIDTH: u128 = 40;
const LATE_CLICK_DAYS: &str = "late_click_days";

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("subject").required(true)))]
pub struct ReportCommand {
    /// Base URL of a node with the role 'serve'.
    #[arg(long, env = "CLICKTALLY_URL", value_name = "URL", default_value = "http://127.0.0.1:8080")]
    url: String,
    #[command(flatten)]
    token: TokenOptions,
    /// Reports on this campaign.
    #[arg(long, value_name = "ID", group = "subject")]
    campaign: Option<String>,
    /// Reports on this ad.
    #[arg(long, value_name = "ID", group = "subject")]
    ad: Option<String>,
    /// Reports on all campaigns of this advertiser.
    #[arg(long, value_name = "ID", group = "subject")]
    advertiser: Option<String>,
    /// Reports on the campaigns of every advertiser.
    #[arg(long, group = "subject")]
    all_campaigns: bool,
    /// A day such as 2026-12-01, or a time. Without an offset it is in --time-zone.
    #[arg(long, value_name = "TIME")]
    from: String,
    /// The end, exclusive.
    #[arg(long, value_name = "TIME")]
    to: String,
    /// minute, hour, day, week, month or total.
    #[arg(long, default_value = "day")]
    granularity: String,
    /// Rows for each value of campaign, ad, device_type, country, region or ad_format; several are joined by commas.
    #[arg(long, value_name = "DIMENSIONS", default_value = "")]
    by: String,
    /// Only some clicks, such as country:US,device:mobile.
    #[arg(long, value_name = "FILTER")]
    filter: Option<String>,
    /// Ranks the rows by clicks, invalid_clicks, unique_users, spend, billed or impressions, highest first.
    #[arg(long, value_name = "FIGURE")]
    sort: Option<String>,
    /// The time zone in which hours, days, weeks and months begin.
    #[arg(long, value_name = "ZONE", default_value = "UTC")]
    time_zone: String,
    /// Fail instead of showing counts that are not final.
    #[arg(long)]
    complete: bool,
}

impl ReportCommand {
    fn question(&self) -> anyhow::Result<Url> {
        let optional = [
            ("campaign_id", self.campaign.as_deref()),
            ("ad_id", self.ad.as_deref()),
            ("advertiser_id", self.advertiser.as_deref()),
            ("all_campaigns", self.all_campaigns.then_some("true")),
            ("filter_id", self.filter.as_deref()),
            ("sort", self.sort.as_deref()),
            ("complete", self.complete.then_some("only")),
        ];
        let mut question = vec![
            ("from", self.from.as_str()),
            ("to", &self.to),
            ("granularity", &self.granularity),
            ("dimensions", &self.by),
            ("time_zone", &self.time_zone),
            ("limit", "10000"),
        ];
        question.extend(optional.into_iter().filter_map(|(name, value)| Some((name, value?))));
        let mut url = address(&Url::parse(&self.url)?, &["v1", "reports"])?;
        url.query_pairs_mut().extend_pairs(question);
        Ok(url)
    }
}

/// Prints the node's own CSV, page after page, under one heading.
pub(super) async fn print_csv(command: ReportCommand) -> anyhow::Result<()> {
    let (url, client) = (command.question()?, command.token.client()?);
    // An empty cursor asks for the first page.
    let mut next = Some(String::new());
    while let Some(cursor) = next {
        let mut page = url.clone();
        page.query_pairs_mut().append_pair("cursor", &cursor);
        let answer = accepted(client.get(page).header(ACCEPT, "text/csv").send().await?).await?;
        next = answer.headers().get("next-cursor").map(|next| next.to_str().map(str::to_owned)).transpose()?;
        // A later page covers only the rest of the range.
        if let Some(days) = answer.headers().get("late-click-days").filter(|_| cursor.is_empty()) {
            tracing::warn!("{}", late_clicks_note(days.to_str()?));
        }
        let text = answer.text().await?;
        let lines = if cursor.is_empty() { text.as_str() } else { text.split_once('\n').map_or("", |(_, rows)| rows) };
        if let Some(lines) = lines.strip_suffix('\n') {
            say(lines);
        }
    }
    Ok(())
}

/// Asks until it has all rows.
pub(super) async fn run(command: ReportCommand, output: Output) -> anyhow::Result<()> {
    let (url, client) = (command.question()?, command.token.client()?);
    let mut report = ask(&client, url.clone()).await?;
    while let Some(next) = report.get("next").and_then(Value::as_str) {
        let mut following = url.clone();
        following.query_pairs_mut().append_pair("cursor", next);
        let mut page = ask(&client, following).await?;
        let former = report.remove("rows").context("the answer has no rows")?;
        let (Value::Array(mut rows), Some(Value::Array(more))) = (former, page.remove("rows")) else {
            anyhow::bail!("{url} answers without rows");
        };
        rows.extend(more);
        page.insert("rows".to_owned(), rows.into());
        // A later page covers only the rest of the range.
        page.extend(report.remove_entry(LATE_CLICK_DAYS));
        report = page;
    }
    if output == Output::Json {
        return show(&report, output);
    }
    say(&table(&report).to_string());
    let field = |name: &str| report.get(name).and_then(Value::as_str).unwrap_or("unknown").to_owned();
    say(&format!("{}; final at {}; counted up to {}", field("state"), field("final_at"), field("watermark")));
    if report.get("rows").and_then(Value::as_array).is_some_and(Vec::is_empty) {
        say("no clicks match: check the spelling of the ids, and that the range ends after the last day that you want");
    }
    let late_days = report.get(LATE_CLICK_DAYS).and_then(Value::as_array).into_iter().flatten();
    let late_days = Vec::from_iter(late_days.filter_map(Value::as_str)).join(", ");
    if !late_days.is_empty() {
        say(&late_clicks_note(&late_days));
    }
    Ok(())
}

fn late_clicks_note(days: &str) -> String {
    format!("late clicks of {days} (UTC) are waiting to be billed, so these figures may still grow")
}

/// The columns that people look at. A report has those of its dimensions.
const COLUMNS: [&str; 19] = [
    "local_start",
    "campaign",
    "campaign_name",
    "ad",
    "device_type",
    "country",
    "region",
    "ad_format",
    "impressions",
    "clicks",
    "ctr",
    "ctr_coverage",
    "invalid_clicks",
    "unique_users",
    "spend",
    "billed",
    "given_away",
    "average_price",
    "state",
];

/// A single series gets bars.
fn table(report: &Map<String, Value>) -> Table {
    let list = |name: &str| report.get(name).and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let (rows, is_one_series) = (list("rows"), list("dimensions").is_empty());
    let has = |name: &str| match name {
        "impressions" | "ctr" => rows.iter().any(|row| !row["impressions"].is_null()),
        "ctr_coverage" => rows.iter().any(|row| row[name].as_f64().is_some_and(|share| share < 1.0)),
        _ => rows.iter().any(|row| row.get(name).is_some()),
    };
    let columns: Vec<&str> = COLUMNS.into_iter().filter(|name| *name == "local_start" || has(name)).collect();
    let clicks = |row: &Value| row["clicks"].as_u64().unwrap_or(0);
    let most = rows.iter().map(clicks).max().unwrap_or(0).max(1);
    let mut table = Table::new();
    table.set_header(columns.iter().copied().chain(is_one_series.then_some("")));
    for row in rows {
        let bar = u128::from(clicks(row)) * BAR_WIDTH / u128::from(most);
        let bar = is_one_series.then(|| "#".repeat(usize::try_from(bar).unwrap_or(0)));
        let cell = |name: &&str| match row[name].as_f64() {
            Some(share) if name.starts_with("ctr") => format!("{:.2}%", 100.0 * share),
            _ => plain(&readable(row[name].clone())),
        };
        table.add_row(columns.iter().map(cell).chain(bar));
    }
    table
}

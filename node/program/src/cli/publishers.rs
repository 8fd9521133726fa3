//! `clicktally publishers`: what each publisher has brought in.

use std::process::ExitCode;

use anyhow::Context;
use clap::{ArgGroup, Args};
use clicktally_agent::token::TokenOptions;
use comfy_table::Table;
use reqwest::Url;
use serde_json::{Value, json};

use super::answer::{accepted, address, ask, readable};
use super::result::{plain, show};
use super::{Output, say};

const COLUMNS: [&str; 6] = ["publisher", "kind", "impressions", "clicks", "invalid_clicks", "billed"];

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("subject").required(true)))]
pub struct PublishersCommand {
    /// Base URL of a node with the role 'serve'.
    #[arg(long, env = "CLICKTALLY_URL", value_name = "URL", default_value = "http://127.0.0.1:8080")]
    url: String,
    #[command(flatten)]
    token: TokenOptions,
    /// Reports on the publishers of this campaign.
    #[arg(long, value_name = "ID", group = "subject")]
    campaign: Option<String>,
    /// Reports on all campaigns of this advertiser.
    #[arg(long, value_name = "ID", group = "subject")]
    advertiser: Option<String>,
    /// Reports on the campaigns of every advertiser. Use it for payouts.
    #[arg(long, group = "subject")]
    all_campaigns: bool,
    /// The first day in UTC, such as 2026-11-01.
    #[arg(long, value_name = "DAY")]
    from: String,
    /// The end, exclusive.
    #[arg(long, value_name = "DAY")]
    to: String,
}

/// `output`: `None` for the node's own CSV.
pub(super) async fn run(command: PublishersCommand, output: Option<Output>) -> anyhow::Result<ExitCode> {
    let question = [
        ("campaign_id", command.campaign.as_deref()),
        ("advertiser_id", command.advertiser.as_deref()),
        ("all_campaigns", command.all_campaigns.then_some("true")),
        ("from", Some(&command.from)),
        ("to", Some(&command.to)),
        ("limit", Some("10000")),
        ("format", output.is_none().then_some("csv")),
    ];
    let mut url = address(&Url::parse(&command.url)?, &["v1", "reports", "publishers"])?;
    url.query_pairs_mut().extend_pairs(question.into_iter().filter_map(|(name, value)| Some((name, value?))));
    let client = command.token.client()?;
    let [missing_days, outdated_days] = if let Some(output) = output {
        print_rows(&client, &url, output).await?
    } else {
        let answer = accepted(client.get(url).send().await?).await?;
        let header =
            |name| answer.headers().get(name).and_then(|days| days.to_str().ok()).unwrap_or_default().to_owned();
        let days = ["missing-days", "outdated-days"].map(header);
        say(answer.text().await?.trim_end_matches('\n'));
        days
    };
    if !outdated_days.is_empty() {
        tracing::warn!(
            "these days have further clicks or verdicts, which the figures lack: {outdated_days}. \
             `clicktally billing night --late-clicks` bills them"
        );
    }
    if missing_days.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    tracing::warn!(
        "these days are left out, because they are not billed yet or are still being counted: {missing_days}"
    );
    Ok(ExitCode::from(2))
}

/// Asks until it has all rows. Returns the missing and the outdated days.
async fn print_rows(client: &reqwest::Client, url: &Url, output: Output) -> anyhow::Result<[String; 2]> {
    let (mut items, mut cursor) = (Vec::new(), String::new());
    let last = loop {
        let mut following = url.clone();
        following.query_pairs_mut().append_pair("cursor", &cursor);
        let mut page = Value::Object(ask(client, following).await?);
        items.append(page["items"].as_array_mut().context("the answer has no items")?);
        match page["next_cursor"].as_str() {
            Some(next) => next.clone_into(&mut cursor),
            None => break page,
        }
    };
    if output == Output::Json {
        show(
            &json!({ "items": items, "days": last["days"], "missing_days": last["missing_days"], "outdated_days": last["outdated_days"] }),
            output,
        )?;
    } else {
        let mut table = Table::new();
        table.set_header(COLUMNS);
        table.add_rows(items.iter().map(|item| COLUMNS.map(|name| plain(&readable(item[name].clone())))));
        say(&table.to_string());
    }
    let days = |name| Vec::from_iter(last[name].as_array().into_iter().flatten().filter_map(Value::as_str)).join(", ");
    Ok(["missing_days", "outdated_days"].map(days))
}

//! `clicktally region`: how far the clicks of each region have reached the primary.

use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, Subcommand};
use clicktally_agent::token::TokenOptions;
use comfy_table::Table;
use reqwest::Url;
use serde_json::Value;

use super::answer::{address, ask};
use super::billing::NEEDS_OPERATOR;
use super::result::{plain, show};
use super::{Output, say};

const COLUMNS: [&str; 5] = ["name", "state", "complete_to", "lag_ms", "clicks_at_risk"];

#[derive(Debug, Args)]
pub struct RegionCommand {
    /// URL of any node. The primary shows all secondaries, and a secondary shows itself.
    #[arg(long, global = true, env = "CLICKTALLY_URL", value_name = "URL", default_value = "http://127.0.0.1:8080")]
    url: String,
    #[command(flatten)]
    token: TokenOptions,
    #[command(subcommand)]
    action: RegionAction,
}

#[derive(Debug, Subcommand)]
enum RegionAction {
    /// Shows each secondary's lag, clicks at risk, gaps and settings that do not fit. Exits with 2 if a region is
    /// behind, was never heard or does not fit.
    #[command(after_help = "Example:\n  clicktally region status --url http://127.0.0.1:8080")]
    Status,
}

pub(super) async fn run(command: RegionCommand, output: Output) -> anyhow::Result<ExitCode> {
    let RegionCommand { url, token, action: RegionAction::Status } = command;
    let base = Url::parse(&url).with_context(|| format!("'{url}' is not a valid URL"))?;
    let found = Value::Object(ask(&token.client()?, address(&base, &["v1", "regions"])?).await?);
    match output {
        Output::Json => show(&found, output)?,
        Output::Table => say(&lines(&found).join("\n")),
    }
    let needs_operator = |region: &Value| {
        matches!(region["state"].as_str(), Some("behind" | "never_heard")) || !list(region, "misfits").is_empty()
    };
    let is_well = !list(&found, "regions").iter().any(needs_operator);
    Ok(if is_well { ExitCode::SUCCESS } else { ExitCode::from(NEEDS_OPERATOR) })
}

fn list<'a>(object: &'a Value, name: &str) -> &'a [Value] {
    object[name].as_array().map_or(&[], Vec::as_slice)
}

fn lines(found: &Value) -> Vec<String> {
    let cell = |value: &Value| if value.is_null() { "unknown".to_owned() } else { plain(value) };
    let mut lines = vec![if found["region"].is_null() {
        "this cluster has no [region]".to_owned()
    } else {
        format!("this is region {}; the primary is {}", cell(&found["region"]), cell(&found["primary"]))
    }];
    let mut table = Table::new();
    table.set_header(COLUMNS);
    for region in list(found, "regions") {
        table.add_row(COLUMNS.map(|name| cell(&region[name])));
        lines.extend(list(region, "gaps").iter().map(|gap| {
            let [name, from, to] = [&region["name"], &gap["from"], &gap["to"]].map(plain);
            format!("GAP: clicks that {name} accepted from {from} to {to} may be missing: docs/runbooks/region-lost.md")
        }));
        lines.extend(list(region, "misfits").iter().map(|misfit| format!("MISFIT: {}", plain(misfit))));
    }
    if !table.is_empty() {
        lines.insert(1, table.to_string());
    }
    lines
}

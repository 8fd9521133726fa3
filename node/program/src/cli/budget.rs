//! `clicktally budget`: where the money of a campaign is.

use anyhow::Context;
use clap::{Args, Subcommand};
use clicktally_agent::token::TokenOptions;
use comfy_table::Table;
use reqwest::Url;
use serde_json::{Map, Value};

use super::answer::{address, ask, micros, readable};
use super::result::{plain, show, show_columns, show_fitted};
use super::{Output, say};

/// The first rows of a status. The others follow by name.
const LEADING_FIELDS: [&str; 6] = ["decision", "reason", "budget", "spent", "leased", "remaining"];

#[derive(Debug, Args)]
pub struct BudgetCommand {
    /// Base URL of a node with the role 'serve'.
    #[arg(long, global = true, env = "CLICKTALLY_URL", value_name = "URL", default_value = "http://127.0.0.1:8080")]
    url: String,
    #[command(flatten)]
    token: TokenOptions,
    #[command(subcommand)]
    action: BudgetAction,
}

#[derive(Debug, Subcommand)]
enum BudgetAction {
    /// Shows what a campaign has spent, what ad servers have leased, and whether it is served.
    #[command(after_help = "Example:\n  clicktally budget status spring --url http://127.0.0.1:8080")]
    Status { campaign: String },
    /// Lists the campaigns with the most money at risk, among those checked on this node in the last minute.
    TopRisk {
        /// How many of each currency.
        #[arg(long, value_name = "COUNT", default_value_t = 20)]
        limit: u32,
    },
}

pub(super) async fn run(command: BudgetCommand, output: Output) -> anyhow::Result<()> {
    let base = Url::parse(&command.url).with_context(|| format!("'{}' is not a valid URL", command.url))?;
    let mut url = match &command.action {
        BudgetAction::Status { campaign } => address(&base, &["v1", "campaigns", campaign, "budget"])?,
        BudgetAction::TopRisk { .. } => address(&base, &["v1", "budget", "top_risk"])?,
    };
    if let BudgetAction::TopRisk { limit } = command.action {
        url.query_pairs_mut().append_pair("limit", &limit.to_string());
    }
    let found = ask(&command.token.client()?, url).await?;
    match (output, command.action) {
        (Output::Json, _) => show(&found, output)?,
        (Output::Table, BudgetAction::Status { .. }) => show_status(rows(found)),
        (Output::Table, BudgetAction::TopRisk { .. }) => show(&rows(found), output)?,
    }
    Ok(())
}

fn show_status(mut fields: Map<String, Value>) {
    let text = |name: &str| fields.get(name).map(plain).unwrap_or_default();
    say(&format!("{}: {} ({})", text("campaign_id"), text("decision"), text("reason")));
    say(&format!("{} of {} spent\n", text("spent"), text("budget")));
    let decisions = fields.remove("decisions").unwrap_or_default();
    let leading: Vec<_> = LEADING_FIELDS.iter().filter_map(|name| fields.remove_entry(*name)).collect();
    let mut table = Table::new();
    for (name, value) in leading.into_iter().chain(fields) {
        table.add_row([name, plain(&value)]);
    }
    show_fitted(table);
    show_columns("decisions", &decisions, &["since", "decision", "reason"]);
}

/// The day and the inputs of the risk have rows of their own, and the day's pace is a picture.
fn rows(mut found: Map<String, Value>) -> Map<String, Value> {
    if let Some(Value::Object(today)) = found.remove("today") {
        let chart = pace(&today);
        found.extend(today.into_iter().map(|(name, value)| (format!("today_{name}"), value)));
        found.extend(chart.map(|chart| ("today_pace".to_owned(), chart.into())));
    }
    if let Some(Value::Object(risk)) = found.remove("risk") {
        found.extend(risk);
    }
    found.into_iter().map(|(name, value)| (name, readable(value))).collect()
}

/// What is spent of a day's money, and a bar where the plan is by now.
fn pace(today: &Map<String, Value>) -> Option<String> {
    const WIDTH: i128 = 40;
    let of_day = micros(today.get("planned").filter(|planned| !planned.is_null()).or(today.get("budget"))?)?;
    let place = |name: &str| {
        let part = i128::from(micros(today.get(name)?)?) * WIDTH / i128::from(of_day.max(1));
        Some(part.clamp(0, WIDTH))
    };
    let (spent, planned) = (place("spent")?, place("planned_by_now"));
    let letter = |at: i128| match planned {
        Some(planned) if planned == at => '|',
        _ if at < spent => '#',
        _ => '.',
    };
    Some((0..=WIDTH).map(letter).collect())
}

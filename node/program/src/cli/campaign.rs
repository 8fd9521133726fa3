//! `clicktally campaign`: the routes of campaigns from a shell, with amounts in units.

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use clicktally_agent::token::TokenOptions;
use clicktally_proto::money::{Currency, Micros};
use reqwest::header::IF_MATCH;
use reqwest::{Client, Url};
use serde_json::{Map, Value, json};

use super::Output;
use super::amount::parse_amount;
use super::answer::{accepted, address, all_pages, ask, keep_columns, readable};
use super::result::show;

const LIST_COLUMNS: [&str; 6] = ["campaign_id", "advertiser_id", "name", "state", "cost_per_click", "budget"];
const HISTORY_COLUMNS: [&str; 6] = ["revision", "effective_from", "name", "cost_per_click", "budget", "daily_budget"];

#[derive(Debug, Args)]
pub struct CampaignCommand {
    /// Base URL of a node.
    #[arg(long, global = true, env = "CLICKTALLY_URL", value_name = "URL", default_value = "http://127.0.0.1:8080")]
    url: String,
    #[command(flatten)]
    token: TokenOptions,
    #[command(subcommand)]
    action: CampaignAction,
}

#[derive(Debug, Subcommand)]
enum CampaignAction {
    /// Lists all campaigns that the caller may see.
    List {
        /// Only those in this state. Paused and archived ones are listed with who has stopped them.
        #[arg(long, value_parser = ["active", "paused", "archived"])]
        state: Option<String>,
    },
    /// Shows the current and planned terms of a campaign.
    Show { campaign: String },
    /// Creates a campaign. It needs --budget and --cost-per-click.
    #[command(after_help = "Example:\n  \
        clicktally campaign create spring --advertiser acme --currency EUR --budget 500 --cost-per-click 0.42")]
    Create {
        campaign: String,
        /// It can never change.
        #[arg(long, value_name = "ID")]
        advertiser: String,
        /// A code of ISO 4217, such as EUR. It can never change.
        #[arg(long, value_name = "CODE", value_parser = parse_currency, requires = "budget", requires = "cost_per_click")]
        currency: Currency,
        #[command(flatten)]
        fields: CampaignFields,
    },
    /// Changes single fields of a campaign, and keeps the others.
    #[command(after_help = "Example:\n  \
        clicktally campaign set spring --budget 800 --daily-budget 50 --ends-at 2027-06-01 --pacing even")]
    Set {
        campaign: String,
        /// Changes nothing unless the campaign still has this revision.
        #[arg(long, value_name = "REVISION")]
        if_revision: Option<u64>,
        #[command(flatten)]
        fields: CampaignFields,
    },
    /// Stops serving a campaign until it is resumed.
    Pause { campaign: String },
    /// Ends a pause.
    Resume { campaign: String },
    /// Stops a campaign for good. Its reports and invoices stay.
    Archive { campaign: String },
    /// Lists the terms that a campaign has had, the newest first.
    History { campaign: String },
}

#[derive(Debug, Args)]
struct CampaignFields {
    /// The name on invoices.
    #[arg(long)]
    name: Option<String>,
    /// The total budget in the campaign's currency, such as 1500 or 1500.50. An ambiguous 1.500 is refused.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_amount, allow_negative_numbers = true)]
    budget: Option<Micros>,
    /// The price of a click, such as 0.42.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_amount, allow_negative_numbers = true)]
    cost_per_click: Option<Micros>,
    /// The money that may be at risk beyond the budget.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_amount, allow_negative_numbers = true)]
    tolerance: Option<Micros>,
    /// The most that one local day may cost, or none.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_daily_budget, allow_negative_numbers = true)]
    daily_budget: Option<DailyBudget>,
    /// The IANA zone of the campaign's days and times. A new campaign has UTC.
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// A date, a local time such as 2027-01-01T09:00, or at_once.
    #[arg(long, value_name = "TIME")]
    begins_at: Option<String>,
    /// The same, or never. With a date, the campaign ends when that day begins.
    #[arg(long, value_name = "TIME")]
    ends_at: Option<String>,
    /// even needs an end or a daily budget.
    #[arg(long, value_parser = ["as_soon_as_possible", "even"])]
    pacing: Option<String>,
    /// A date or a time, in the campaign's time zone or else in UTC. With set it plans the change, and with create it bills earlier clicks.
    #[arg(long, value_name = "TIME")]
    effective_from: Option<String>,
}

/// `None`: a day has no budget.
#[derive(Debug, Clone, Copy)]
struct DailyBudget(Option<Micros>);

fn parse_daily_budget(text: &str) -> Result<DailyBudget, String> {
    (text != "none").then(|| parse_amount(text)).transpose().map(DailyBudget)
}

pub(super) fn parse_currency(text: &str) -> Result<Currency, String> {
    Currency::try_from(text.to_owned()).map_err(|error| error.to_string())
}

impl CampaignFields {
    /// The fields that are given, as a PATCH has them.
    fn into_body(self, currency: &str) -> Map<String, Value> {
        let money = |micros: Micros| json!({ "amount_micros": micros, "currency": currency });
        let is_date = |text: &str| text.contains('-') && !text.contains(':');
        let time = |text: String| Value::from(if is_date(&text) { format!("{text}T00:00") } else { text });
        let delivery = given([
            ("time_zone", self.time_zone.map(Value::from)),
            ("begins_at", self.begins_at.map(time)),
            ("ends_at", self.ends_at.map(time)),
            ("daily_budget", self.daily_budget.map(|daily| daily.0.map_or(json!("none"), money))),
            ("pacing", self.pacing.map(Value::from)),
        ]);
        given([
            ("name", self.name.map(Value::from)),
            ("budget", self.budget.map(money)),
            ("cost_per_click", self.cost_per_click.map(money)),
            ("tolerance", self.tolerance.map(money)),
            ("effective_from", self.effective_from.map(Value::from)),
            ("delivery", (!delivery.is_empty()).then_some(Value::Object(delivery))),
        ])
    }
}

fn given(fields: impl IntoIterator<Item = (&'static str, Option<Value>)>) -> Map<String, Value> {
    fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

/// POST needs every field of a delivery.
fn new_campaign(campaign: String, advertiser: String, mut body: Map<String, Value>) -> Map<String, Value> {
    if let Some(Value::Object(delivery)) = body.get_mut("delivery") {
        for (field, always_shown) in [
            ("time_zone", "UTC"),
            ("begins_at", "at_once"),
            ("ends_at", "never"),
            ("hours", "always"),
            ("daily_budget", "none"),
            ("pacing", "as_soon_as_possible"),
        ] {
            delivery.entry(field).or_insert_with(|| always_shown.into());
        }
    }
    body.insert("campaign_id".to_owned(), campaign.into());
    body.insert("advertiser_id".to_owned(), advertiser.into());
    body
}

pub(super) async fn run(command: CampaignCommand, output: Output) -> anyhow::Result<()> {
    let base = Url::parse(&command.url).with_context(|| format!("'{}' is not a valid URL", command.url))?;
    let mut all = address(&base, &["v1", "campaigns"])?;
    let client = command.token.client()?;
    let request = match command.action {
        CampaignAction::List { state } => {
            let are_stopped = state.as_deref().is_some_and(|state| state != "active");
            let columns = Vec::from_iter(LIST_COLUMNS.into_iter().chain(are_stopped.then_some("stopped.by")));
            all.query_pairs_mut().extend_pairs(state.map(|state| ("state", state)));
            return show_list(&client, all, &columns, output).await;
        }
        CampaignAction::History { campaign } => {
            return show_list(&client, address(&all, &[&campaign, "history"])?, &HISTORY_COLUMNS, output).await;
        }
        CampaignAction::Show { campaign } => client.get(address(&all, &[&campaign])?),
        CampaignAction::Create { campaign, advertiser, currency, fields } => {
            client.post(all).json(&new_campaign(campaign, advertiser, fields.into_body(currency.as_str())))
        }
        CampaignAction::Set { campaign, if_revision, fields } => {
            let url = address(&all, &[&campaign])?;
            let current = Value::Object(ask(&client, url.clone()).await?);
            let currency = current["budget"]["currency"].as_str();
            let body = fields.into_body(currency.with_context(|| format!("{url} answers no campaign"))?);
            ensure!(!body.is_empty(), "nothing to set: give a field, such as --budget 500");
            let tag = if_revision.map_or_else(|| "*".to_owned(), |revision| format!("\"{revision}\""));
            client.patch(url).header(IF_MATCH, tag).json(&body)
        }
        CampaignAction::Pause { campaign } => client.post(address(&all, &[&campaign, "pause"])?),
        CampaignAction::Resume { campaign } => client.post(address(&all, &[&campaign, "resume"])?),
        CampaignAction::Archive { campaign } => client.post(address(&all, &[&campaign, "archive"])?),
    };
    let mut found: Map<String, Value> = accepted(request.send().await?).await?.json().await?;
    if output == Output::Json {
        return show(&found, output);
    }
    if let Some(Value::Object(delivery)) = found.remove("delivery") {
        found.extend(delivery);
    }
    show(&readable(Value::Object(found)), output)
}

/// Reads every page. A table has only `columns`.
async fn show_list(client: &Client, url: Url, columns: &[&str], output: Output) -> anyhow::Result<()> {
    let mut items = all_pages(client, url).await?.remove("items").unwrap_or_default();
    if output == Output::Table {
        keep_columns(&mut items, columns);
    }
    show(&json!({ "items": items }), output)
}

//! `clicktally account`: the routes of an advertiser's account from a shell, with amounts in units.
//!
//! It asks a node, and not PostgreSQL as `clicktally billing` does, because a refund depends on the budgets.

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use clicktally_agent::token::TokenOptions;
use clicktally_billing::Day;
use clicktally_proto::money::{Currency, Micros};
use reqwest::{Client, RequestBuilder, Url};
use serde_json::{Map, Value, json};

use super::amount::parse_amount;
use super::answer::{accepted, address, all_pages, ask, keep_columns, readable};
use super::campaign::parse_currency;
use super::result::show;
use super::{Output, say};

const STATEMENT_COLUMNS: [&str; 7] = ["date", "kind", "number", "id", "reference", "amount", "balance"];
const ADJUSTMENT_COLUMNS: [&str; 7] =
    ["adjustment_id", "recorded_on", "text", "amount", "state", "number", "withdrawal_reason"];
const CREDIT_FIELDS: [&str; 4] = ["advertiser_id", "credit_limit", "credit_available", "credit_exceeded"];

#[derive(Debug, Args)]
pub struct AccountCommand {
    /// Base URL of a node.
    #[arg(long, global = true, env = "CLICKTALLY_URL", value_name = "URL", default_value = "http://127.0.0.1:8080")]
    url: String,
    #[command(flatten)]
    token: TokenOptions,
    #[command(subcommand)]
    action: AccountAction,
}

#[derive(Debug, Subcommand)]
enum AccountAction {
    /// Lists an advertiser's invoices, payments and deposits, with a running balance.
    #[command(
        after_help = "Example:\n  clicktally account statement acme --from 2026-12-01 --to 2027-01-01 --output csv"
    )]
    Statement(StatementOptions),
    /// Shows an advertiser's credit limit. An operator can also set or remove it.
    #[command(after_help = "Example:\n  clicktally account credit-limit acme --amount 1000 --currency EUR")]
    CreditLimit(LimitOptions),
    /// Records money that has arrived without an invoice.
    #[command(after_help = "Example:\n  \
        clicktally account deposit acme --amount 119 --currency EUR --on 2027-01-04 --reference TR-78")]
    Deposit(Transfer),
    /// Records that deposits or a credit note are paid back. It may be refused, so record it before you transfer the money.
    #[command(after_help = "Example:\n  \
        clicktally account refund acme --amount 47.60 --currency EUR --on 2027-02-01 --reference TR-91")]
    Refund {
        #[command(flatten)]
        transfer: Transfer,
        /// Pays out this credit note, and no deposits.
        #[arg(long, value_name = "NUMBER")]
        credit_note: Option<String>,
    },
    /// Undoes a deposit or a refund of deposits. Invoices that have used a deposit are open again.
    #[command(
        after_help = "Example:\n  clicktally account undo acme deposit_1799049600000 --reason 'returned by the bank'"
    )]
    Undo(TakingBack),
    /// Pays an open invoice from deposits that have arrived after its issue.
    UseDeposits {
        /// The invoice.
        number: String,
    },
    /// Adds a fee or goodwill to the advertiser's next invoice.
    #[command(after_help = "Example:\n  \
        clicktally account adjust acme --amount -50 --currency EUR --text 'Sorry for the outage'")]
    Adjust {
        /// The advertiser's id.
        advertiser: String,
        /// Without tax. Above zero it is charged, and below zero the advertiser gets it back.
        #[arg(long, value_parser = parse_signed_amount, allow_hyphen_values = true)]
        amount: Micros,
        /// A code of ISO 4217, such as EUR.
        #[arg(long, value_name = "CODE", value_parser = parse_currency)]
        currency: Currency,
        /// What the invoice calls it.
        #[arg(long)]
        text: String,
        #[command(flatten)]
        key: RepeatKey,
    },
    /// Lists an advertiser's adjustments.
    Adjustments {
        /// The advertiser's id.
        advertiser: String,
        /// Only those in this state.
        #[arg(long, value_parser = ["pending", "issued", "withdrawn"])]
        state: Option<String>,
    },
    /// Withdraws an adjustment that is on no invoice yet.
    Withdraw(TakingBack),
}

#[derive(Debug, Args)]
struct StatementOptions {
    /// The advertiser's id.
    advertiser: String,
    /// Only this currency, such as EUR.
    #[arg(long, value_name = "CODE", value_parser = parse_currency)]
    currency: Option<Currency>,
    /// The first day, as YYYY-MM-DD. The balance before it is brought forward.
    #[arg(long, value_name = "DAY")]
    from: Option<Day>,
    /// The day after the last one.
    #[arg(long, value_name = "DAY")]
    to: Option<Day>,
}

#[derive(Debug, Args)]
struct LimitOptions {
    /// The advertiser's id.
    advertiser: String,
    /// The new limit, without tax. With 0 the advertiser must pay in advance.
    #[arg(long, value_parser = parse_amount, requires = "currency", allow_negative_numbers = true)]
    amount: Option<Micros>,
    /// A code of ISO 4217, such as EUR.
    #[arg(long, value_name = "CODE", value_parser = parse_currency, requires = "amount")]
    currency: Option<Currency>,
    /// Removes the limit. The advertiser then cannot change its budgets, and a refund keeps no money for them.
    #[arg(long, conflicts_with_all = ["amount", "currency"])]
    remove: bool,
}

#[derive(Debug, Args)]
struct Transfer {
    /// The advertiser's id.
    advertiser: String,
    /// What is transferred, such as 1250.50.
    #[arg(long, value_parser = parse_amount, allow_negative_numbers = true)]
    amount: Micros,
    /// A code of ISO 4217, such as EUR.
    #[arg(long, value_name = "CODE", value_parser = parse_currency)]
    currency: Currency,
    /// The day of the transfer, as YYYY-MM-DD.
    #[arg(long, value_name = "DAY")]
    on: Day,
    /// The bank's reference. The advertiser sees it.
    #[arg(long, value_name = "TEXT")]
    reference: String,
    #[command(flatten)]
    key: RepeatKey,
}

#[derive(Debug, Args)]
struct RepeatKey {
    /// A repeat with this key succeeds, and records nothing.
    #[arg(long, value_name = "TEXT")]
    idempotency_key: Option<String>,
}

#[derive(Debug, Args)]
struct TakingBack {
    /// The advertiser's id.
    advertiser: String,
    /// `statement` lists the id of a deposit or refund, and `adjustments` that of an adjustment.
    id: String,
    /// Why it is taken back. It is recorded.
    #[arg(long, value_name = "TEXT")]
    reason: String,
}

fn parse_signed_amount(text: &str) -> Result<Micros, String> {
    match text.strip_prefix('-') {
        Some(size) if size.starts_with('-') => Err("write one minus sign, as in -50".to_owned()),
        Some(size) => parse_amount(size).map(|micros| -micros),
        None => parse_amount(text),
    }
}

fn money(amount_micros: Micros, currency: Currency) -> Value {
    json!({ "amount_micros": amount_micros, "currency": currency.as_str() })
}

fn account_url(base: &Url, advertiser: &str, path: &[&str]) -> anyhow::Result<Url> {
    address(base, &[&["v1", "advertisers", advertiser], path].concat())
}

fn adjustments_url(base: &Url, advertiser: &str, state: Option<&str>) -> anyhow::Result<Url> {
    let mut url = account_url(base, advertiser, &["adjustments"])?;
    url.query_pairs_mut().extend_pairs(state.map(|state| ("state", state)));
    Ok(url)
}

impl AccountCommand {
    pub(super) fn is_statement(&self) -> bool {
        matches!(self.action, AccountAction::Statement(_))
    }

    fn connect(&self) -> anyhow::Result<(Client, Url)> {
        let base = Url::parse(&self.url).with_context(|| format!("'{}' is not a valid URL", self.url))?;
        Ok((self.token.client()?, base))
    }
}

impl StatementOptions {
    fn url(&self, base: &Url) -> anyhow::Result<Url> {
        let mut url = account_url(base, &self.advertiser, &["statement"])?;
        url.query_pairs_mut()
            .extend_pairs(self.currency.map(|currency| ("currency", currency.to_string())))
            .extend_pairs(self.from.map(|day| ("from", day.to_string())))
            .extend_pairs(self.to.map(|day| ("to", day.to_string())));
        Ok(url)
    }

    /// Prints the statement, or nothing if a request fails. Without an `output` it is CSV.
    async fn print(&self, client: &Client, base: &Url, output: Option<Output>) -> anyhow::Result<()> {
        // Pending adjustments are not items of a statement, and their sum in `balances` is zero if they cancel out.
        let mut pending = adjustments_url(base, &self.advertiser, Some("pending"))?;
        pending.query_pairs_mut().append_pair("limit", "1");
        let has_pending = ask(client, pending).await?.get("items").is_some_and(|items| !items[0].is_null());
        if let Some(output) = output {
            show_list(client, self.url(base)?, &STATEMENT_COLUMNS, output).await?;
        } else {
            let request = client.get(self.url(base)?).header("accept", "text/csv");
            say(accepted(request.send().await?).await?.text().await?.trim_end());
        }
        if has_pending {
            tracing::warn!(
                "adjustments wait for the next invoice, and are not in the balance: \
                 `clicktally account adjustments` lists them with --state pending"
            );
        }
        Ok(())
    }
}

impl Transfer {
    fn post(&self, client: &Client, url: Url) -> RequestBuilder {
        let amount = money(self.amount, self.currency);
        let body = json!({ "amount": amount, "paid_on": self.on.to_string(), "reference": self.reference });
        self.key.add_to(client.post(url).json(&body))
    }
}

impl RepeatKey {
    fn add_to(&self, request: RequestBuilder) -> RequestBuilder {
        match &self.idempotency_key {
            Some(key) => request.header("idempotency-key", key),
            None => request,
        }
    }
}

impl TakingBack {
    fn post(&self, client: &Client, base: &Url, [list, action]: [&str; 2]) -> anyhow::Result<RequestBuilder> {
        let url = account_url(base, &self.advertiser, &[list, &self.id, action])?;
        Ok(client.post(url).json(&json!({ "reason": self.reason })))
    }
}

pub(super) async fn run(command: AccountCommand, output: Output) -> anyhow::Result<()> {
    let (client, base) = command.connect()?;
    let request = match command.action {
        AccountAction::Statement(options) => return options.print(&client, &base, Some(output)).await,
        AccountAction::Adjustments { advertiser, state } => {
            let url = adjustments_url(&base, &advertiser, state.as_deref())?;
            return show_list(&client, url, &ADJUSTMENT_COLUMNS, output).await;
        }
        AccountAction::CreditLimit(options) => return credit_limit(&client, &base, options, output).await,
        AccountAction::Deposit(transfer) => {
            transfer.post(&client, account_url(&base, &transfer.advertiser, &["deposits"])?)
        }
        AccountAction::Refund { transfer, credit_note: None } => {
            transfer.post(&client, account_url(&base, &transfer.advertiser, &["refunds"])?)
        }
        AccountAction::Refund { transfer, credit_note: Some(number) } => {
            // The route would take the number of an invoice too, and record money that has arrived.
            let (url, advertiser) = (address(&base, &["v1", "invoices", &number])?, &transfer.advertiser);
            let note = Value::Object(ask(&client, url.clone()).await?);
            let is_own = note["kind"] == "credit_note" && note["advertiser_id"] == **advertiser;
            ensure!(is_own, "{number} is not a credit note of advertiser '{advertiser}': its statement lists those");
            transfer.post(&client, address(&url, &["payments"])?)
        }
        AccountAction::Undo(deposit) => deposit.post(&client, &base, ["deposits", "undo"])?,
        AccountAction::UseDeposits { number } => {
            client.post(address(&base, &["v1", "invoices", &number, "payments", "from_deposits"])?)
        }
        AccountAction::Adjust { advertiser, amount, currency, text, key } => {
            let body = json!({ "text": text, "amount": money(amount, currency) });
            key.add_to(client.post(account_url(&base, &advertiser, &["adjustments"])?).json(&body))
        }
        AccountAction::Withdraw(adjustment) => adjustment.post(&client, &base, ["adjustments", "withdraw"])?,
    };
    let mut recorded: Map<String, Value> = accepted(request.send().await?).await?.json().await?;
    if output == Output::Json {
        return show(&recorded, output);
    }
    let warnings = recorded.remove("warnings").unwrap_or_default();
    show(&readable(recorded.into()), output)?;
    warn_of(&warnings);
    Ok(())
}

fn warn_of(warnings: &Value) {
    for warning in warnings.as_array().into_iter().flatten().filter_map(Value::as_str) {
        tracing::warn!("{warning}");
    }
}

async fn credit_limit(client: &Client, base: &Url, options: LimitOptions, output: Output) -> anyhow::Result<()> {
    let url = account_url(base, &options.advertiser, &[])?;
    let limit = options.amount.zip(options.currency).map(|(amount, currency)| money(amount, currency));
    let is_change = limit.is_some() || options.remove;
    let request = if is_change { client.patch(url).json(&json!({ "credit_limit": limit })) } else { client.get(url) };
    let advertiser: Value = accepted(request.send().await?).await?.json().await?;
    let mut credit: Map<String, Value> =
        CREDIT_FIELDS.iter().map(|&field| (field.to_owned(), advertiser[field].clone())).collect();
    if output == Output::Json {
        show(&credit, output)?;
    } else if credit["credit_limit"].is_null() {
        say("No credit limit: the advertiser cannot change its budgets, and a refund keeps no money for them.");
    } else {
        credit.retain(|_, value| !value.is_null());
        show(&readable(credit.into()), output)?;
    }
    warn_of(&advertiser["warnings"]);
    Ok(())
}

async fn show_list(client: &Client, url: Url, columns: &[&str], output: Output) -> anyhow::Result<()> {
    let mut list = Value::Object(all_pages(client, url).await?);
    if output == Output::Table {
        keep_columns(&mut list["items"], columns);
        list = readable(list);
    }
    show(&list, output)
}

/// Prints the statement.
pub(super) async fn print_csv(command: AccountCommand) -> anyhow::Result<()> {
    let (client, base) = command.connect()?;
    let AccountAction::Statement(options) = command.action else { anyhow::bail!("only a statement has a CSV") };
    options.print(&client, &base, None).await
}

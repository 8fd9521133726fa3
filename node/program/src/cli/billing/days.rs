//! `clicktally billing run` and `billing show`: what each day costs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clicktally_archive::{ArchiveStore, match_later_posts};
use clicktally_billing::batch::{self, BatchSummary, CAMPAIGNS_NAMED_MAX, Counting};
use clicktally_billing::bill::TermsTimeline;
use clicktally_billing::nights::wait_for_inputs;
use clicktally_billing::{BillingError, Day};
use clicktally_database::Database;
use clicktally_database::billing::expired_files::require_unexpired;
use clicktally_database::billing::{Statement, archived_days, statement};
use clicktally_database::catalog::all_terms;
use clicktally_node::config::Config;
use clicktally_node::jobs::billing::nights::reviewer;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::identity::id_text::id_of;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::money::{Currency, Micros, Money};
use serde_json::{Value, json};

use crate::cli::answer::readable;
use crate::cli::bars::with_stage_bar;
use crate::cli::result::{plain, show, show_columns};
use crate::cli::{Output, say};

const HEADER: [&str; 5] = ["clicks", "invalid", "billed", "over_budget", "no_terms"];

/// `day`: `None` is every day that the archive has once it has caught up.
pub(super) async fn run_days(
    database: &Database,
    config: &Config,
    day: Option<Day>,
    (wait_seconds, by_sql): (u64, bool),
    output: Output,
) -> anyhow::Result<()> {
    if let Some(day) = day {
        require_unexpired(database, day).await?;
    }
    let (log, groups) = (config.log.connection(), config.cluster.groups);
    let deadline = Duration::from_secs(wait_seconds);
    let mut options = wait_for_inputs(database, &log, groups, deadline, config.batch_options(), &SystemClock).await?;
    if by_sql {
        options.counting = Counting::Sql;
    }
    let days = match day {
        Some(day) => vec![day],
        None => archived_days(database).await?,
    };
    let store = ArchiveStore::open_shared(&config.archive_location(), database).await?;
    if days.is_empty() {
        tracing::warn!("the archive has no clicks, so there is no day to bill");
    } else if output == Output::Table {
        say(&line("day", HEADER, "amount"));
    }
    let reviewer = reviewer(config).await;
    let mut runs = Vec::new();
    for day in days {
        match_later_posts(database, &store, Partitioner::new(config.cluster.groups), day).await?;
        let work = options.open(database, &store).await?;
        let run = async {
            reviewer.before_billing(&work, day, &SystemClock).await?;
            batch::run_in(&work, day, &options, &SystemClock).await
        };
        let run = with_stage_bar(&options.progress, run).await?;
        work.close().await;
        match output {
            Output::Json => show(&run, output)?,
            Output::Table => say(&(sum_line(&day.to_string(), std::slice::from_ref(&run)) + &remarks(&run))),
        }
        runs.push(run);
    }
    if output == Output::Table && runs.len() > 1 {
        say(&sum_line("total", &runs));
    }
    let campaigns = runs.iter().flat_map(|run| run.campaigns_without_terms.clone()).collect();
    warn_of_missing_terms(runs.iter().map(|run| run.clicks_without_terms).sum(), &campaigns);
    Ok(())
}

/// Columns have fixed widths, so that each day is printed as soon as it is billed.
fn line(label: &str, counts: [impl std::fmt::Display; 5], amount: &str) -> String {
    format!("{label:<10}{} {amount:>16}", counts.map(|count| format!(" {count:>11}")).concat())
}

fn sum_line(label: &str, runs: &[BatchSummary]) -> String {
    let sum = |clicks: fn(&BatchSummary) -> u64| runs.iter().map(clicks).sum::<u64>();
    let counts = [
        sum(|run| run.unique_valid_clicks),
        sum(|run| run.invalid_clicks),
        sum(|run| run.billed_clicks),
        sum(|run| run.unbilled_clicks - run.clicks_without_terms - run.stopped_clicks),
        sum(|run| run.clicks_without_terms),
    ];
    let mut sums: BTreeMap<Currency, Micros> = BTreeMap::new();
    for money in runs.iter().flat_map(|run| &run.billed) {
        let sum = sums.entry(money.currency).or_default();
        *sum = sum.saturating_add(money.amount_micros);
    }
    let amounts = sums.into_iter().map(|(currency, amount_micros)| Money { amount_micros, currency });
    let amounts: Vec<String> = amounts.map(|money| plain(&readable(json!(money)))).collect();
    line(label, counts, &if amounts.is_empty() { "0".to_owned() } else { amounts.join(", ") })
}

/// What is unusual about a day, for the end of its line.
fn remarks(run: &BatchSummary) -> String {
    let state = match run.revision {
        _ if run.is_unchanged => "  final, unchanged".to_owned(),
        1 => String::new(),
        revision => format!("  revision: {revision}  memos: {}", run.documents),
    };
    let counts = [
        ("stopped", run.stopped_clicks),
        ("conflicts", run.conflicts),
        ("quarantined", run.quarantined),
        ("misrouted", run.misrouted),
        ("malformed", run.malformed),
        ("stray_verdicts", run.stray_verdicts),
    ];
    state + &counts.map(|(name, count)| if count > 0 { format!("  {name}: {count}") } else { String::new() }).concat()
}

pub(in crate::cli) fn warn_of_missing_terms(clicks: u64, campaigns: &BTreeSet<String>) {
    if clicks > 0 {
        let named: Vec<&String> = campaigns.iter().take(CAMPAIGNS_NAMED_MAX).collect();
        tracing::warn!(
            "{clicks} clicks have no terms and cost nothing; their campaigns include {named:?}. To bill them, create \
             each campaign with an effective_from before its first click (PUT /v1/campaigns/ID), or assign them to a \
             campaign: see `clicktally billing unknown-campaigns`"
        );
    }
}

pub(super) async fn show_days(database: &Database, days: &[Day], output: Output) -> anyhow::Result<()> {
    let terms = TermsTimeline::new(all_terms(database).await?);
    for (place, day) in days.iter().enumerate() {
        if place > 0 && output == Output::Table {
            say("");
        }
        let statement = statement(database, *day).await?;
        match output {
            Output::Json => show(&statement, output)?,
            Output::Table if statement.runs.is_empty() => say(&BillingError::NotRun(*day).to_string()),
            Output::Table => show_statement(&statement, &terms),
        }
    }
    Ok(())
}

/// The day's amount first, and then its parts. JSON has further fields, such as the hashes.
fn show_statement(statement: &Statement, terms: &TermsTimeline) {
    say(&headline(statement));
    let mut shown = with_money(statement, terms);
    for run in shown["runs"].as_array_mut().into_iter().flatten() {
        let rare = ["collisions", "conflicts", "quarantined", "misrouted", "malformed"].into_iter();
        let found: Vec<String> =
            rare.filter(|name| run[name] != 0).map(|name| format!("{name}: {}", run[name])).collect();
        run["remarks"] = found.join("\n").into();
    }
    let lists: [(&str, &[&str]); 5] = [
        ("documents", &["advertiser_id", "amount", "kind", "state", "invoice_id"]),
        ("lines", &["invoice_id", "line", "campaign_id", "clicks", "price", "amount"]),
        (
            "campaigns",
            &["campaign_id", "clicks", "invalid_clicks", "billed_clicks", "price", "amount", "unbilled_cause"],
        ),
        ("differences", &["campaign_id", "cause", "clicks", "stream_clicks", "billed_clicks"]),
        ("runs", &["revision", "state", "unique_valid_clicks", "invalid_clicks", "duplicates", "remarks"]),
    ];
    for (name, columns) in lists {
        show_columns(name, &shown[name], columns);
    }
}

/// The sum of the day's invoices and memos, with a line for each currency.
fn headline(statement: &Statement) -> String {
    let mut sums: BTreeMap<&str, (Micros, &str)> = BTreeMap::new();
    for document in &statement.documents {
        let (sum, state) = sums.entry(&document.currency).or_insert((0, &document.state));
        *sum = sum.saturating_add(document.amount_micros);
        if *state != document.state {
            *state = "partly final";
        }
    }
    let day = statement.day;
    let lines = sums.into_iter().map(|(currency, (micros, state))| {
        let amount = plain(&readable(json!({ "amount_micros": micros, "currency": currency })));
        format!("{day}: {amount} billed ({state})")
    });
    lines.reduce(|text, line| text + "\n" + &line).unwrap_or_else(|| format!("{day}: nothing billed"))
}

/// The statement with `amount` and `price` as people write them, instead of micros.
fn with_money(statement: &Statement, terms: &TermsTimeline) -> Value {
    let currencies: BTreeMap<&str, &str> =
        statement.documents.iter().map(|document| (document.invoice_id.as_str(), document.currency.as_str())).collect();
    let currency_of = |row: &Value| match row["invoice_id"].as_str() {
        Some(document) => currencies.get(document).copied(),
        None => {
            let campaign = id_of(row["campaign_id"].as_str()?).ok()?.cast_signed();
            Some(terms.get(campaign, row["terms_revision"].as_i64()?)?.currency.as_str())
        }
    };
    let mut shown = json!(statement);
    for list in ["documents", "lines", "campaigns"] {
        for row in shown[list].as_array_mut().into_iter().flatten() {
            let currency = currency_of(row);
            let Some(fields) = row.as_object_mut() else { continue };
            for name in ["amount", "price"] {
                let Some(micros) = fields.remove(&format!("{name}_micros")) else { continue };
                let money = currency.map(|currency| readable(json!({ "amount_micros": micros, "currency": currency })));
                fields.insert(name.to_owned(), money.unwrap_or_default());
            }
        }
    }
    shown
}

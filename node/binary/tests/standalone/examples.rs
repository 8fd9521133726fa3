//! Each JSON and TOML example of the manual is accepted by the parser that it is meant for.
//!
//! An example of a new kind fails until this file names its parser.

use anyhow::{Context, anyhow, bail, ensure};
use clicktally_api::access::access_file::{AccessFile, AccessRules};
use clicktally_api::budget::post_check::BudgetCheck;
use clicktally_api::catalogue::ads::AdInput;
use clicktally_api::catalogue::advertiser_body::AdvertiserInput;
use clicktally_api::catalogue::campaign_body::CampaignInput;
use clicktally_api::conversions::conversion_input::read_conversion;
use clicktally_api::dashboard::sign_in_links::SignInLinkInput;
use clicktally_api::dsp::question::SignalsRequest;
use clicktally_api::finance::account::ReasonInput;
use clicktally_api::finance::adjustments::AdjustmentInput;
use clicktally_api::finance::deposits::DepositInput;
use clicktally_api::fraud::post_verdicts::VerdictInput;
use clicktally_api::impressions::post_impressions::refusals_of;
use clicktally_api::webhooks::endpoint::WebhookInput;
use clicktally_capture::click_fields::IncomingClick;
use clicktally_node::config::Config;
use clicktally_proto::identity::id_text::TextId;
use regex::Regex;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::documents::check_pages;

/// A time in January 2027, after the events that the examples report.
const NOW_MS: u64 = 1_800_000_000_000;

fn fault(outcome: anyhow::Result<()>) -> Option<String> {
    outcome.err().map(|error| format!("{error:#}"))
}

fn read_as<T: DeserializeOwned>(body: &str) -> anyhow::Result<()> {
    serde_json::from_str::<T>(body)?;
    Ok(())
}

fn read_campaign(body: &str) -> anyhow::Result<()> {
    let input: CampaignInput = serde_json::from_str(body)?;
    input.into_terms(Some(TextId::of("spring")?), None, NOW_MS).map_err(|problem| anyhow!(problem.detail))?;
    Ok(())
}

/// Reads the body of a `curl` command as its route does.
fn read_request(command: &str) -> anyhow::Result<()> {
    let command = command.replace("'$(date +%s)'", &(NOW_MS / 1_000).to_string()).replace("'$TOKEN'", "token");
    let part = |pattern: &str| Some(Regex::new(pattern).unwrap().captures(&command)?.get(1)?.as_str());
    let body = part("'([{\\[][^']*)'").context("the command has no JSON body")?;
    let path = part(r"/v1/([\w/-]+)").context("the command has no route")?;
    let method = part(r"-X (\w+)").unwrap_or("POST");
    match (method, path.split('/').collect::<Vec<_>>().as_slice()) {
        ("POST", ["clicks"]) => {
            let unknown = IncomingClick::read(body.as_bytes())?.others.names;
            ensure!(unknown.is_empty(), "capture ignores {unknown:?}");
            Ok(())
        }
        ("POST", ["conversions"]) => {
            read_conversion(body.as_bytes(), NOW_MS, true).map(drop).map_err(|(_, detail)| anyhow!(detail))
        }
        ("POST", ["impressions"]) => {
            let refused = refusals_of(body.as_bytes(), NOW_MS).map_err(|problem| anyhow!(problem.detail))?;
            ensure!(refused.is_empty(), "{refused:?}");
            Ok(())
        }
        ("POST", ["verdicts"]) => read_as::<VerdictInput>(body),
        ("POST", ["budget", "check"]) => read_as::<BudgetCheck>(body),
        ("POST", ["dsp", "signals"]) => read_as::<SignalsRequest>(body),
        ("POST", ["advertisers", _, "sign_in_links"]) => read_as::<SignInLinkInput>(body),
        ("POST", ["advertisers", _, "adjustments"]) => read_as::<AdjustmentInput>(body),
        ("POST", ["advertisers", _, "deposits"]) => read_as::<DepositInput>(body),
        ("POST", ["advertisers", _, "deposits", _, "undo"]) => read_as::<ReasonInput>(body),
        ("PUT", ["campaigns", _]) => read_campaign(body),
        ("PUT", ["ads", _]) => read_as::<AdInput>(body),
        ("PUT", ["advertisers", _]) => read_as::<AdvertiserInput>(body),
        ("PUT", ["advertisers", _, "webhook"]) => read_as::<WebhookInput>(body),
        ("PATCH", ["advertisers", _]) => {
            // The route merges a patch into the stored advertiser, which has a name.
            let mut merged: serde_json::Map<String, Value> = serde_json::from_str(body)?;
            merged.entry("name").or_insert(json!("Acme"));
            read_as::<AdvertiserInput>(&serde_json::to_string(&merged)?)
        }
        _ => bail!("name the parser of {method} /v1/{path} in this test"),
    }
}

fn read_json_block(block: &str) -> anyhow::Result<()> {
    let example: Value = serde_json::from_str(block)?;
    let has = |field: &str| example.get(field).is_some();
    if has("pacing") {
        let money = json!({ "amount_micros": 1_000_000, "currency": "USD" });
        let campaign = json!({ "advertiser_id": "a", "budget": money, "cost_per_click": money, "delivery": example });
        return read_campaign(&campaign.to_string());
    }
    // The receivers of alerts and webhooks, Pinot and Druid read these, so only their syntax can be checked here.
    ensure!(
        ["alert", "data", "tableName", "spec"].into_iter().any(has),
        "name the parser of this example in this test"
    );
    Ok(())
}

fn read_toml_block(block: &str) -> anyhow::Result<()> {
    let mut example: toml::Table = block.parse()?;
    if example.contains_key("issuers") || example.contains_key("keys") {
        AccessRules::new(&toml::from_str::<AccessFile>(block)?, |_| None)?;
        return Ok(());
    }
    // The test of the login proxy gives its settings to the real program.
    if example.contains_key("oidc_issuer_url") {
        return Ok(());
    }
    // An example of `[cluster]` adds to a file that already names the founders.
    if let Some(toml::Value::Table(cluster)) = example.get_mut("cluster") {
        cluster.entry("peers").or_insert(toml::Value::Table("1 = '127.0.0.1:7080'".parse()?));
    }
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), toml::to_string(&example)?)?;
    Config::load(Some(file.path()))?;
    Ok(())
}

#[test]
fn routes_read_the_bodies_of_curl_commands() {
    let command = r"(curl [^\n]*(?:-d|--data|--json) '[^']*'[^\n]*)";
    check_pages(command, |_, command| fault(read_request(command)));
}

#[test]
fn json_examples_are_accepted() {
    check_pages(r"(?s)```json\n(.*?)```", |_, block| fault(read_json_block(block)));
}

#[test]
fn toml_examples_are_accepted() {
    check_pages(r"(?s)```toml\n(.*?)```", |_, block| fault(read_toml_block(block)));
}

#[test]
fn a_wrong_example_is_refused_although_its_syntax_is_right() {
    let unbounded_pacing = r#"{"time_zone": "UTC", "begins_at": "at_once", "ends_at": "never", "hours": "always",
        "daily_budget": "none", "pacing": "even"}"#;
    for (outcome, cause) in [
        (read_json_block(unbounded_pacing), "pacing needs"),
        (read_json_block("{}"), "name the parser"),
        (read_request(r#"curl $URL/v1/clicks -d '{"advert": "a"}'"#), "advert"),
        (read_request("curl $URL/v1/other -d '{}'"), "name the parser"),
        (read_toml_block("[fraud]\nreputation = 101"), "reputation"),
        (read_toml_block("[frawd]\nmode = 'off'"), "frawd"),
    ] {
        let found = fault(outcome).unwrap_or_default();
        assert!(found.contains(cause), "expected {cause:?} in {found:?}");
    }
}

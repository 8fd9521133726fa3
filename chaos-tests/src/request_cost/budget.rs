//! Budget checks of one node of three, beside Redis and a bare HTTP server.

use std::ops::Range;

use anyhow::Context;
use clicktally_budget::compact::{COMPACT_TYPE, CompactQuestion};
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use serde_json::json;

use super::dsp::feed_costs;
use super::load::{Questions, ask, http_post, redis_len};
use super::measure::{CostOptions, Pace, as_in_production};
use super::report::Cost;
use super::servers::{start_bare_server, start_redis};
use crate::cluster::{Cluster, binary_beside_this_program};
use crate::eventually::{HANG_MAX, eventually};
use crate::services::Services;

const CAMPAIGNS: u64 = 2_000;
/// Campaigns that are set at once.
const SET_AT_ONCE: usize = 32;
/// Different questions of each form, so that all campaigns are asked about.
const TEXTS: u64 = 500;
/// At full speed, so many times the questions of the fixed rate are sent.
const FULL_SPEED_TIMES: u32 = 2;
/// A budget that is checked and charged in one step, as it is commonly kept in Redis.
const CHECK_AND_DECREMENT: &str = "local left = tonumber(redis.call('GET', KEYS[1])) \
     if left >= tonumber(ARGV[1]) then redis.call('DECRBY', KEYS[1], ARGV[1]) return 1 end return 0";

pub async fn budget_costs(options: &CostOptions) -> anyhow::Result<Vec<Cost>> {
    let dir = tempfile::Builder::new().prefix("clicktally-budget-").tempdir()?;
    let (echo, redis) = (start_bare_server(dir.path()).await?, start_redis(dir.path()).await?);
    let mut services = Services::serving(dir.path()).await?;
    let mut cluster = Cluster::prepare(dir.path(), &binary_beside_this_program()?, &services, as_in_production())?;
    // The feed for DSPs is asked as often as budgets are.
    cluster.start_nodes(&[("CLICKTALLY_ACCESS__DSP_REQUESTS_PER_S_MAX", "1000000")]).await?;
    cluster.wait_ready().await?;
    set_campaigns(&cluster, 1..CAMPAIGNS + 1).await?;

    let node = cluster.nodes.first().context("there is no node")?;
    let address = node.url.trim_start_matches("http://").parse()?;
    let (cpu_of_node, cpu_of_echo) = (|| node.cpu_time(), || echo.cpu_time());
    // Kafka compiles its own code during its first seconds, on the same cores.
    ask(&Questions::by_http(address, 1, json_questions(1)), 40_000, Some(2_000))?;
    let mut costs = Vec::new();
    for (form, campaigns, texts, per_second) in [
        ("json_single", 1, json_questions(1), options.rate),
        ("json_batch64", 64, json_questions(64), options.rate / 10),
        ("binary_batch", 1_000, compact_questions(1_000), options.rate / 20),
    ] {
        let to = |address| Questions::by_http(address, campaigns, texts.clone());
        costs.push(options.measure(form, &to(address), Pace::PerSecond(per_second), &cpu_of_node)?);
        // The same requests to a server that does no work: what HTTP alone costs at this rate.
        let bare = format!("{form}_axum");
        costs.push(options.measure(&bare, &to(echo.address), Pace::PerSecond(per_second), &cpu_of_echo)?);
        let (closed, count) = (format!("{form}_full_speed"), FULL_SPEED_TIMES * per_second * options.seconds);
        costs.push(options.measure(&closed, &to(address), Pace::FullSpeed(count), &cpu_of_node)?);
    }

    let redis_questions = |texts| Questions { answer_len: redis_len, ..Questions::by_http(redis.address, 1, texts) };
    let (cpu_of_redis, steady) = (|| redis.cpu_time(), Pace::PerSecond(options.rate));
    let sets = (0..CAMPAIGNS).map(|campaign| command(&["SET", &campaign.to_string(), "1000000000"])).collect();
    ask(&redis_questions(sets), CAMPAIGNS as usize, None)?;
    let gets = (0..CAMPAIGNS).map(|campaign| command(&["GET", &campaign.to_string()])).collect();
    costs.push(options.measure("redis_get", &redis_questions(gets), steady, &cpu_of_redis)?);
    let charge = |campaign: u64| command(&["EVAL", CHECK_AND_DECREMENT, "1", &campaign.to_string(), "1"]);
    let charges = redis_questions((0..CAMPAIGNS).map(charge).collect());
    costs.push(options.measure("redis_lua", &charges, steady, &cpu_of_redis)?);
    let full_speed = Pace::FullSpeed(FULL_SPEED_TIMES * options.rate * options.seconds);
    costs.push(options.measure("redis_lua_full_speed", &charges, full_speed, &cpu_of_redis)?);

    let texts = vec![http_post("/", ("Content-Type", "application/json"), br#"{"campaign_id":"1"}"#)];
    let questions = Questions::by_http(echo.address, 1, texts);
    costs.push(options.measure("http_echo", &questions, steady, &cpu_of_echo)?);

    costs.extend(feed_costs(options, &cluster, CAMPAIGNS, address, &cpu_of_node).await?);

    // The others were measured beside it, so that all had the same machine.
    cluster.stop().await?;
    services.postgres.stop().await?;
    services.kafka.stop().await?;
    options.write("budget.json", &costs)?;
    Ok(costs)
}

pub(super) async fn set_campaigns(cluster: &Cluster, ids: Range<u64>) -> anyhow::Result<()> {
    let money = |micros: u64| json!({ "amount_micros": micros, "currency": "USD" });
    let set = async |campaign: u64| {
        let terms = json!({
            "campaign_id": campaign, "advertiser_id": 1, "cost_per_click": money(500_000), "budget": money(1_000_000_000),
        });
        // A request without an answer may have been carried out.
        eventually("a campaign is set", HANG_MAX, async || match cluster.client.post("/v1/campaigns", &terms).await {
            Err(error) if !error.to_string().contains("already-exists") => Err(error),
            _ => Ok(()),
        })
        .await
    };
    stream::iter(ids).map(set).buffer_unordered(SET_AT_ONCE).try_collect().await
}

/// The campaigns of one question: different ones for each, and all of them in turn.
fn campaigns_of(question: u64, count: u64) -> impl Iterator<Item = u64> {
    (0..count).map(move |number| 1 + (question * count + number) % CAMPAIGNS)
}

fn json_questions(count: u64) -> Vec<Vec<u8>> {
    let question = |question| {
        let campaigns: Vec<String> = campaigns_of(question, count).map(|campaign| campaign.to_string()).collect();
        let body =
            if count == 1 { json!({ "campaign_id": campaigns[0] }) } else { json!({ "campaign_ids": campaigns }) };
        http_post("/v1/budget/check", ("Content-Type", "application/json"), body.to_string().as_bytes())
    };
    (0..TEXTS).map(question).collect()
}

fn compact_questions(count: u64) -> Vec<Vec<u8>> {
    let question = |question| {
        let body = CompactQuestion { campaign_ids: campaigns_of(question, count).collect() }.encode_to_vec();
        http_post("/v1/budget/check", ("Content-Type", COMPACT_TYPE), &body)
    };
    (0..TEXTS).map(question).collect()
}

/// In the protocol of Redis.
fn command(parts: &[&str]) -> Vec<u8> {
    let parts = parts.iter().map(|part| format!("${}\r\n{part}\r\n", part.len()));
    format!("*{}\r\n{}", parts.len(), parts.collect::<String>()).into_bytes()
}

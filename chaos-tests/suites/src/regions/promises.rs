//! What only a run with two regions can check. Each check returns what it compared, or the contradiction.

use std::fmt::Debug;
use std::time::Duration;

use anyhow::{Context, ensure};
use chrono::DateTime;
use clicktally_chaos_report::Verdict;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::parse_time;
use serde_json::{Value, json};

use super::two_regions::{SECONDARY, TwoRegions};
use crate::allowance::{Allowance, Decision};
use crate::budget_watch::{ENDLESS, PRICE_MICROS, dollars};
use crate::cluster_client::{ClusterClient, OutcomesView};
use crate::eventually::eventually;
use crate::observer::halted_parts;
use crate::verdicts::of_promise;

pub(super) const PATIENCE: Duration = Duration::from_secs(90);
const HEALTH: &str = "/readyz?scope=region";
/// An ad of campaign 1 that no load has.
const AD: u64 = 9_000_010;
const ROUNDS: u64 = 30;
/// Clicks of one request: without an event id, and with one that the other region gets too.
const MINTED: u64 = 100;
const SHARED: u64 = 10;
/// The distinct clicks that [`identity`] and [`catalogue`] send.
pub(super) const CLICKS: u64 = ROUNDS * (2 * MINTED + SHARED) + 1;

pub(super) fn verdict(title: &str, checked: anyhow::Result<String>) -> Verdict {
    match checked {
        Ok(compared) => of_promise(title, (compared, Vec::new())),
        Err(error) => of_promise(title, (String::new(), vec![format!("{error:#}")])),
    }
}

/// One outcome, summed over all shards.
pub(super) async fn total(client: &ClusterClient, outcome: fn(&OutcomesView) -> u64) -> anyhow::Result<u64> {
    Ok(client.cluster().await?.shards().values().map(|shard| outcome(&shard.outcomes)).sum())
}

/// Both regions mint ids in the same milliseconds. No other click may have been sent.
pub(super) async fn identity(regions: &TwoRegions) -> anyhow::Result<String> {
    let (primary, secondary) = (&regions.primary.cluster.client, &regions.secondary.cluster.client);
    for (round, url) in (0..ROUNDS).zip(primary.urls.iter().cycle()) {
        let minted = json!({ "timestamp": SystemClock.now_ms() / 1_000, "campaign_id": 1, "ad_id": AD });
        let mut clicks = vec![minted; usize::try_from(MINTED + SHARED)?];
        for (number, click) in (0..SHARED).zip(&mut clicks) {
            click["event_id"] = format!("both-{round}-{number}").into();
        }
        let (node, clicks) = (primary.through(vec![url.clone()]), Value::from(clicks));
        tokio::try_join!(node.post("/v1/clicks", &clicks), secondary.post("/v1/clicks", &clicks))?;
    }
    let sent = 2 * ROUNDS * (MINTED + SHARED);
    eventually("the primary has read the clicks of both regions", PATIENCE, async || {
        let read = total(primary, |outcomes| outcomes.read).await?;
        ensure!(read >= sent, "{read} of {sent}");
        anyhow::Ok(())
    })
    .await?;
    let (duplicates, shared) = (total(primary, |outcomes| outcomes.duplicate).await?, ROUNDS * SHARED);
    ensure!(duplicates == shared, "{duplicates} duplicates, but {shared} clicks went to both regions");
    Ok(format!("{} minted ids, and {shared} clicks that went to both regions", 2 * ROUNDS * MINTED))
}

pub(super) async fn catalogue(regions: &TwoRegions) -> anyhow::Result<String> {
    let (primary, secondary) = (&regions.primary.cluster.client, &regions.secondary.cluster.client);
    eventually("the secondary is healthy", PATIENCE, async || secondary.get(HEALTH).await).await?;
    let (path, ad) = (format!("/v1/ads/{AD}"), json!({ "campaign_id": 1 }));
    eventually("the primary has the ad", PATIENCE, async || primary.put(&path, &ad).await).await?;
    let click = json!({ "event_id": "only-its-ad", "timestamp": SystemClock.now_ms() / 1_000, "ad_id": AD });
    eventually("the secondary knows the ad", PATIENCE, async || secondary.post("/v1/clicks", &click).await).await?;
    require_refusal(secondary.put(&path, &ad).await, "not-primary")?;
    Ok("a click that names only its ad, and a change of that ad in the secondary".to_owned())
}

pub(super) async fn erasure(regions: &TwoRegions) -> anyhow::Result<String> {
    let subject = json!({ "user_id": "erased-in-every-region" });
    let request = regions.primary.cluster.client.post("/v1/privacy/erasures", &subject).await?;
    let path = format!("/v1/privacy/erasures/{}", request["id"].as_str().context("the erasure has no id")?);
    eventually("the secondary has erased the user", PATIENCE, async || {
        let request = regions.secondary.cluster.client.get(&path).await?;
        ensure!(request["state"] == "erased", "{request}");
        anyhow::Ok(())
    })
    .await?;
    Ok("one erasure".to_owned())
}

/// While the regions are cut apart, and the primary has stopped serving.
pub(super) async fn during_cut(regions: &TwoRegions, began_ms: u64) -> anyhow::Result<String> {
    let (primary, secondary) = (&regions.primary.cluster.client, &regions.secondary.cluster.client);
    secondary.get(HEALTH).await.context("the secondary's health")?;
    let allowance = Allowance::ask(secondary, ENDLESS).await?;
    ensure!(allowance.decision == Decision::Pause, "the secondary answers {allowance:?}");
    let lease = json!({ "campaign_id": ENDLESS, "amount": dollars(PRICE_MICROS), "life_s": 5 });
    require_refusal(primary.post_with_key("/v1/budget/leases", &lease, Some("cut")).await, "503")?;
    let view = regions.view().await?;
    ensure!(view["state"] == "behind" && view["clicks_at_risk"].as_u64() > Some(0), "the primary reports {view}");
    let from_s = began_ms / 60_000 * 60;
    let count = primary.get(&format!("/v1/ads/1/aggregated_count?from={from_s}&to={}", from_s + 60)).await?;
    let is_honest = count["as_of"].as_str().and_then(parse_time).is_some_and(|as_of| as_of <= began_ms + 2_000);
    ensure!(is_honest && count["regions"][0]["is_complete"] == false, "the primary answers {count}");
    Ok(format!("health, a budget check, a lease, a count, and {} clicks at risk", view["clicks_at_risk"]))
}

/// After all faults, when the primary has read every click.
pub(super) async fn nothing_is_lost(regions: &TwoRegions) -> anyhow::Result<String> {
    let primary = &regions.primary.cluster.client;
    let view = regions.view().await?;
    ensure!(view["gaps"] == json!([]) && view["misfits"] == json!([]), "the primary reports {view}");
    let quarantined = total(primary, |outcomes| outcomes.quarantined + outcomes.misrouted).await?;
    ensure!(quarantined == 0, "{quarantined} clicks are quarantined or misrouted");
    let late = total(primary, |outcomes| outcomes.late).await?;
    ensure!(late > 0, "no click was late, so the cut did not outlast the allowed lateness");
    eventually("no part is halted", PATIENCE, async || {
        let halted = [halted_parts(primary).await, halted_parts(&regions.secondary.cluster.client).await];
        ensure!(halted.iter().all(Vec::is_empty), "{halted:?}");
        anyhow::Ok(())
    })
    .await?;
    Ok(format!("the heartbeats of {SECONDARY}, and {late} late clicks"))
}

/// The secondary cannot have delivered all clicks of a day that is not over.
pub(super) async fn day_waits(regions: &TwoRegions) -> anyhow::Result<String> {
    let now = DateTime::from_timestamp_millis(i64::try_from(SystemClock.now_ms())?).context("the clock is wrong")?;
    let (cluster, day) = (&regions.primary.cluster, now.date_naive().to_string());
    cluster.bill("run", &day, &[]).await?;
    require_refusal(cluster.bill("finalize", &day, &[]).await, &format!("region '{SECONDARY}'"))?;
    Ok(format!("the refusal to finalize {day}"))
}

fn require_refusal(answer: anyhow::Result<impl Debug>, problem: &str) -> anyhow::Result<()> {
    let is_refused = answer.as_ref().is_err_and(|error| error.to_string().contains(problem));
    ensure!(is_refused, "expected a refusal with {problem:?}, but got {answer:?}");
    Ok(())
}

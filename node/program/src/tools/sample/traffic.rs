//! The sample's ad server. It checks the budget before each click, so a paused or spent campaign gets none.

use std::time::Duration;

use clicktally_proto::clock::{Clock, SystemClock};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use reqwest::Method;
use serde_json::json;

use super::clicks::{Audience, pick};
use super::folder::Sample;
use super::impressions::impressions_behind;
use super::program::Caller;

/// Traffic begins briskly and slows down, so that today does not dwarf the days of the history.
const PAUSE_MIN_MS: u64 = 1_000;
const PAUSE_GROWTH_MS: u64 = 50;
const PAUSE_MAX_MS: u64 = 120_000;
/// In this round the first campaign gets a flood, which the scorers find within seconds.
const ATTACKED_ROUND: u64 = 10;

/// Sends clicks until the future is dropped. A failed request is logged, and the traffic goes on.
///
/// # Errors
/// The sample has no key for its ad server.
pub async fn send_traffic(sample: &Sample, url: &str) -> anyhow::Result<()> {
    let ad_server = sample.caller(url, "ad_server")?;
    let campaigns: Vec<_> = sample.cast.campaigns().collect();
    for round in 0_u64.. {
        let mut random = ChaCha8Rng::seed_from_u64(round);
        let is_attack = round == ATTACKED_ROUND;
        let (owner, campaign) =
            if is_attack { campaigns[0] } else { *pick(&mut random, &campaigns, |pair| pair.1.clicks_per_day) };
        if let Err(error) = serve(&ad_server, Audience { owner, campaign, random }, is_attack).await {
            tracing::warn!(%error, "a click of the sample was not sent");
        }
        tokio::time::sleep(Duration::from_millis(PAUSE_MAX_MS.min(PAUSE_MIN_MS + round * PAUSE_GROWTH_MS))).await;
    }
    Ok(())
}

async fn serve(ad_server: &Caller, mut audience: Audience<'_>, is_attack: bool) -> anyhow::Result<()> {
    let check = json!({ "campaign_id": audience.campaign.id });
    if ad_server.call(Method::POST, "/v1/budget/check", &check).await?["results"][0]["decision"] == "pause" {
        return Ok(());
    }
    let now_ms = SystemClock.now_ms();
    let mut clicks = if is_attack { audience.attack(now_ms, 10) } else { vec![audience.visit(now_ms)] };
    for (number, click) in clicks.iter_mut().enumerate() {
        click.event_id = format!("live-{now_ms}-{number}");
    }
    let shown = [impressions_behind(&clicks[0], &mut audience.random)];
    ad_server.call(Method::POST, "/v1/impressions", &json!({ "batch_id": now_ms, "items": shown })).await?;
    ad_server.call(Method::POST, "/v1/clicks", &serde_json::to_value(clicks)?).await.map(drop)
}

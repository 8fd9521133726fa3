//! The bot wave: programs that pose as browsers click one campaign far faster than people can. The campaign has no other
//! clicks, so a click that is taken from any other campaign is an honest one.

use std::time::Duration;

use anyhow::Context;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::id_of;
use serde_json::{Value, json};

use super::report::Bots;
use super::screen::Screen;
use super::stage::{PRICE_MICROS, Stage};
use crate::eventually::eventually;
use crate::oracle::Counts;

pub(super) const CAMPAIGN: &str = "campaign_bots";
const AD: &str = "ad_bots";
const BOTS: u64 = 20;
const CLICKS_PER_BOT: u64 = 150;
pub(super) const CLICKS: u64 = BOTS * CLICKS_PER_BOT;
const AGENT: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:130.0) Gecko/20100101 Firefox/130.0";
const DEADLINE: Duration = Duration::from_secs(120);

/// Returns the clicks by ad and minute.
pub(super) async fn send(stage: &Stage, screen: &Screen) -> anyhow::Result<Counts> {
    screen.say(&format!("{BOTS} bots click {CLICKS_PER_BOT} times each …"));
    let mut counts = Counts::new();
    for bot in 1..=BOTS {
        let now_s = SystemClock.now_ms() / 1_000;
        let click = |number: u64| {
            json!({
                "event_id": format!("bot-{bot}-{number}"), "timestamp": now_s, "campaign_id": CAMPAIGN, "ad_id": AD,
                "user_id": format!("visitor-{bot}"), "ip_address": format!("198.51.100.{bot}"), "user_agent": AGENT,
                "publisher": "free-prizes.example",
            })
        };
        let clicks: Value = (0..CLICKS_PER_BOT).map(click).collect();
        eventually("the bots' clicks are acknowledged", DEADLINE, async || {
            stage.cluster.client.post("/v1/clicks", &clicks).await
        })
        .await?;
        *counts.entry((id_of(AD)?, now_s / 60)).or_default() += CLICKS_PER_BOT;
    }
    Ok(counts)
}

/// Waits until the budget has got most of the wave back. A rule may let the first clicks of a bot pass.
pub(super) async fn until_caught(stage: &Stage, screen: &Screen) -> anyhow::Result<()> {
    screen.say("Waiting for the scorers …");
    eventually("the budget gets the bots' clicks back", DEADLINE, async || {
        let caught = given_back(stage).await?.caught;
        anyhow::ensure!(caught > CLICKS / 2, "{caught} of {CLICKS} clicks are given back");
        Ok(())
    })
    .await
}

/// What the budget got back, and how many clicks of the wave the batch has billed.
pub(super) async fn outcome(stage: &Stage) -> anyhow::Result<(Bots, u64)> {
    let billed_micros = stage.database.billed_to(i64::try_from(id_of(CAMPAIGN)?)?).await?;
    let billed = u64::try_from(billed_micros / PRICE_MICROS)?;
    // The batch may have found more. If the two still differ, the verdict reports it.
    let _ = eventually("the budget follows the batch", DEADLINE, async || {
        anyhow::ensure!(given_back(stage).await?.caught + billed >= CLICKS, "credits are missing");
        Ok(())
    })
    .await;
    Ok((given_back(stage).await?, billed))
}

async fn given_back(stage: &Stage) -> anyhow::Result<Bots> {
    let budget = stage.cluster.client.get(&format!("/v1/campaigns/{CAMPAIGN}/budget")).await?;
    Ok(Bots {
        sent: CLICKS,
        caught: budget["given_back_clicks"].as_u64().context("the budget has no given_back_clicks")?,
        given_back_micros: budget["given_back"]["amount_micros"].as_i64().context("the budget has no given_back")?,
    })
}

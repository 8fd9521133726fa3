//! The two races, and what is billed for them.

use std::path::PathBuf;

use anyhow::ensure;
use clap::Parser;
use comfy_table::Table;
use serde::Serialize;
use serde_json::json;

use super::ad_servers::{AdServers, CLICKS_PER_S, PRICE_MICROS};
use crate::eventually::{HANG_MAX, eventually};
use crate::report_file::write_json;
use crate::trial::Trial;

const BUDGET_MICROS: i64 = 1_000_000_000;
/// What the campaign can spend in the two seconds that an answer and the counts may be old.
const TOLERANCE_MICROS: i64 = 2 * (CLICKS_PER_S * PRICE_MICROS) as i64;

#[derive(Debug, Clone, Parser)]
pub struct RaceOptions {
    #[arg(long, default_value = "target/bench/budget-race.json")]
    pub report: PathBuf,
}

/// What became of one campaign.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Raced {
    pub budget_micros: i64,
    /// What the advertiser has published as the most that is given away.
    pub tolerance_micros: i64,
    /// What all clicks would cost.
    pub spent_micros: i64,
    /// Given away, beyond the budget.
    pub overage_micros: i64,
    pub billed_micros: i64,
}

#[derive(Debug, Clone, Copy, Serialize)]
pub struct RaceReport {
    pub without_leases: Raced,
    pub with_leases: Raced,
}

impl RaceReport {
    pub fn table(&self) -> Table {
        let mut table = Table::new();
        table.set_header(["a budget of 1,000 USD", "spent", "given away", "tolerated", "billed"]);
        for (name, raced) in [("checks alone", self.without_leases), ("leases", self.with_leases)] {
            let units = [raced.spent_micros, raced.overage_micros, raced.tolerance_micros, raced.billed_micros];
            table.add_row([name.to_owned()].into_iter().chain(units.map(|micros| (micros / 1_000_000).to_string())));
        }
        table
    }
}

pub async fn run(options: &RaceOptions) -> anyhow::Result<RaceReport> {
    let trial = Trial::start().await?;
    let client = &trial.cluster.client;
    let mut spent = Vec::new();
    for (campaign_id, tolerance_micros) in [(1, TOLERANCE_MICROS), (2, 0)] {
        set_budget(&trial, campaign_id, tolerance_micros).await?;
        let mut ad_servers = AdServers { client, campaign_id, sent: 0 };
        if campaign_id == 1 {
            ad_servers.show_by_checks().await?
        } else {
            ad_servers.show_by_leases().await?
        }
        let spent_micros = i64::try_from(ad_servers.sent * PRICE_MICROS)?;
        eventually("all clicks are counted", HANG_MAX, async || {
            let status = client.get(&format!("/v1/campaigns/{campaign_id}/budget")).await?;
            ensure!(status["gross_spent"]["amount_micros"] == spent_micros, "{spent_micros} are sent: {status}");
            Ok(())
        })
        .await?;
        spent.push((tolerance_micros, spent_micros));
    }
    trial.check_archive().await?;
    for day in trial.database.archived_days().await? {
        trial.cluster.bill("run", &day, &[]).await?;
    }
    let mut raced = Vec::new();
    for (campaign_id, (tolerance_micros, spent_micros)) in (1..).zip(spent) {
        raced.push(Raced {
            budget_micros: BUDGET_MICROS,
            tolerance_micros,
            spent_micros,
            overage_micros: (spent_micros - BUDGET_MICROS).max(0),
            billed_micros: trial.database.billed_to(campaign_id).await?,
        });
    }
    let report = RaceReport { without_leases: raced[0], with_leases: raced[1] };
    write_json(&options.report, &report)?;
    Ok(report)
}

/// The campaign can be shown from here on.
async fn set_budget(trial: &Trial, campaign_id: u64, tolerance_micros: i64) -> anyhow::Result<()> {
    let client = &trial.cluster.client;
    let money = |micros: i64| json!({ "amount_micros": micros, "currency": "USD" });
    let terms = json!({
        "campaign_id": campaign_id, "advertiser_id": 1, "cost_per_click": money(PRICE_MICROS.cast_signed()),
        "budget": money(BUDGET_MICROS), "tolerance": money(tolerance_micros),
    });
    eventually("the campaign is there", HANG_MAX, async || client.post("/v1/campaigns", &terms).await).await?;
    eventually("the campaign may be shown", HANG_MAX, async || {
        let answer = client.post("/v1/budget/check", &json!({ "campaign_id": campaign_id })).await?;
        ensure!(answer["results"][0]["decision"] != "pause", "{answer}");
        Ok(())
    })
    .await
}

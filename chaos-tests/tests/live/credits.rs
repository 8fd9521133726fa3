//! Invalid clicks give their price back to a spent budget, while the nodes that carry the verdicts die.

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::{Minute, WINDOW_MS};
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::text::time::format_time;
use serde_json::{Value, json};

const PRICE_MICROS: i64 = 2_000;
const CLICKS: usize = 100;
const INVALID: usize = 50;
const CAMPAIGN: &str = "/v1/campaigns/7/budget";

pub(crate) fn money(micros: i64) -> Value {
    json!({ "amount_micros": micros, "currency": "USD" })
}

/// Spent micros, clicks given back, and whether the campaign is paused, as one node says it.
async fn budget(trial: &Trial, url: &str) -> anyhow::Result<(i64, u64, bool)> {
    let status = trial.cluster.client.get_from(url, CAMPAIGN).await?;
    let given_back = status["given_back_clicks"].as_u64().unwrap();
    assert_eq!(status["given_back"]["amount_micros"], PRICE_MICROS * given_back.cast_signed(), "{status}");
    Ok((status["spent"]["amount_micros"].as_i64().unwrap(), given_back, status["decision"] == "pause"))
}

/// The valid clicks, the invalid clicks and the spent micros in one node's report of a campaign.
pub(crate) async fn reported(trial: &Trial, url: &str, campaign: u64) -> anyhow::Result<[i64; 3]> {
    let now_ms = Minute::of(SystemClock.now_ms()).start_ms();
    let [from, to] = [now_ms - 10 * WINDOW_MS, now_ms + WINDOW_MS].map(format_time);
    let path = format!("/v1/reports?campaign_id={campaign}&from={from}&to={to}&granularity=total");
    let report = trial.cluster.client.get_from(url, &path).await?;
    let row = &report["rows"][0];
    let figures = [&row["clicks"], &row["invalid_clicks"], &row["spend"]["amount_micros"]];
    Ok(figures.map(|figure| figure.as_i64().unwrap_or(0)))
}

/// Waits until every node has the same figures in its budget and in its report.
async fn until_everywhere(trial: &Trial, charged_clicks: usize, given_back: usize, is_paused: bool) {
    let spent_micros = PRICE_MICROS * i64::try_from(charged_clicks).unwrap();
    let expected = (spent_micros, given_back as u64, is_paused);
    trial
        .until("every node has the spend", async || {
            for url in &trial.cluster.client.urls {
                let found = budget(trial, url).await?;
                // More would never come back to what it should be.
                assert!(found.1 <= INVALID as u64, "{found:?}");
                anyhow::ensure!(found == expected, "{found:?} instead of {expected:?}");
                let report = reported(trial, url, 7).await?;
                let figures = [i64::try_from(charged_clicks)?, i64::try_from(given_back)?, spent_micros];
                anyhow::ensure!(report == figures, "the report has {report:?} instead of {figures:?}");
            }
            Ok(())
        })
        .await
        .unwrap();
}

pub(crate) async fn judge(trial: &Trial, clicks: &[Value], time_s: u64, verdict: &str) {
    let verdict = |click: &Value| json!({ "click_id": click["click_id"], "timestamp": time_s, "verdict": verdict });
    let verdicts: Vec<Value> = clicks.iter().map(verdict).collect();
    let sent = async || trial.cluster.client.post("/v1/verdicts", &json!(verdicts)).await;
    eventually("the verdicts are accepted", HANG_MAX, sent).await.unwrap();
}

/// The first node to have changed a budget dies before it knows. Its successor may do the same.
#[tokio::test]
async fn a_spent_campaign_is_shown_again_once_half_of_its_clicks_are_invalid_and_none_is_given_back_twice() {
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    trial.cluster.start_nodes(&[("CLICKTALLY_FAIL_AT", "credit.after_commit:1")]).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let budget_micros = PRICE_MICROS * i64::try_from(CLICKS).unwrap();
    let terms = json!({
        "campaign_id": 7, "advertiser_id": 1, "cost_per_click": money(PRICE_MICROS), "budget": money(budget_micros),
    });
    let set = async || trial.cluster.client.post("/v1/campaigns", &terms).await;
    eventually("the campaign is there", HANG_MAX, set).await.unwrap();
    until_everywhere(&trial, 0, 0, false).await;
    let time_s = SystemClock.now_ms() / 1_000;
    let click = |number| json!({ "event_id": number, "timestamp": time_s, "campaign_id": 7, "ad_id": 9 });
    let clicks: Vec<Value> = (0..CLICKS).map(|number| click(number.to_string())).collect();
    let sent = async || trial.cluster.client.post("/v1/clicks", &json!(clicks)).await;
    let answer = eventually("the clicks are accepted", HANG_MAX, sent).await.unwrap();
    let clicks = answer["results"].as_array().unwrap();
    until_everywhere(&trial, CLICKS, 0, true).await;

    judge(&trial, &clicks[..INVALID], time_s, "givt").await;
    let died = trial.cluster.first_to_exit(HANG_MAX).await.unwrap();
    trial.cluster.node(died).unwrap().start(&[]).await.unwrap();
    // A verdict overtakes its click, and every node restarts before the click comes.
    let overtaken = json!({ "click_id": ClickId::foreign("anonymous", 7, "overtaken").0.to_string() });
    judge(&trial, std::slice::from_ref(&overtaken), time_s, "sivt").await;
    // Another judge finds the same.
    judge(&trial, &clicks[..INVALID], time_s, "sivt").await;
    for node in &mut trial.cluster.nodes {
        // No armed node is left.
        node.kill().await;
        node.start(&[]).await.unwrap();
    }
    trial.cluster.wait_ready().await.unwrap();
    until_everywhere(&trial, CLICKS - INVALID, INVALID, false).await;

    judge(&trial, &clicks[..1], time_s, "valid").await;
    until_everywhere(&trial, CLICKS - INVALID + 1, INVALID - 1, false).await;
    let sent = async || trial.cluster.client.post("/v1/clicks", &click("overtaken".to_owned())).await;
    let answer = eventually("the click is accepted", HANG_MAX, sent).await.unwrap();
    assert_eq!(answer["results"][0]["click_id"], overtaken["click_id"]);
    until_everywhere(&trial, CLICKS - INVALID + 1, INVALID, false).await;
    let pool = sqlx::PgPool::connect(&trial.services.postgres.url()).await.unwrap();
    let is_written = async || {
        let sum = "SELECT sum(clicks)::bigint FROM reports.live_mark";
        let marked: Option<i64> = sqlx::query_scalar(sum).fetch_one(&pool).await?;
        anyhow::ensure!(marked == Some(i64::try_from(INVALID)?), "{marked:?} clicks are marked");
        Ok(())
    };
    trial.until("PostgreSQL has the marks", is_written).await.unwrap();
    trial.check_archive().await.unwrap();
    for day in trial.database.archived_days().await.unwrap() {
        trial.cluster.bill("run", &day, &[]).await.unwrap();
    }
    let billed_micros = trial.database.billed_to(7).await.unwrap();
    assert_eq!(billed_micros, PRICE_MICROS * i64::try_from(CLICKS - INVALID + 1).unwrap(), "as the budget says");
}

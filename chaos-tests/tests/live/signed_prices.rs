//! Prices that an ad server has signed reach the budget, its credits and the bill, while a node dies.

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::id_of;
use reqwest::redirect::Policy;
use serde_json::{Value, json};

use crate::credits::{judge, money};
use crate::signed_links::link;

const CENT: i64 = 10_000;

async fn until_spent(trial: &Trial, cents: i64) {
    trial
        .until("the budget has paid", async || {
            let status = trial.cluster.client.get("/v1/campaigns/spring/budget").await?;
            anyhow::ensure!(status["spent"]["amount_micros"] == cents * CENT, "{}", status["spent"]);
            Ok(())
        })
        .await
        .unwrap();
}

#[tokio::test]
async fn a_click_costs_its_signed_price_in_budget_credit_and_bill_and_a_forged_one_is_refused() {
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    let keys = trial.folder().join("link-keys.toml").display().to_string();
    link(&keys, &["add-key"]).await;
    let setting = [("CLICKTALLY_CAPTURE__LINK_KEYS", keys.as_str())];
    trial.cluster.start_nodes(&setting).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let client = trial.cluster.client.clone();
    let terms = json!({
        "campaign_id": "spring", "advertiser_id": 1, "cost_per_click": money(50 * CENT), "budget": money(10_000 * CENT),
    });
    eventually("the campaign is there", HANG_MAX, async || client.post("/v1/campaigns", &terms).await).await.unwrap();

    let time_s = SystemClock.now_ms() / 1_000;
    let sign = async |event: &str, price: &str| {
        link(&keys, &["sign-price", price, "--campaign=spring", "--event-id", event]).await
    };
    let click = |event: &str, token: &str| {
        json!({
            "event_id": event, "timestamp": time_s, "campaign_id": "spring", "ad_id": "ad_9", "country": "US",
            "impression_token": token,
        })
    };
    let cheap = sign("cheap", "0.07").await;
    let clicks = json!([
        click("cheap", &cheap),
        click("middle", &sign("middle", "0.30").await),
        click("too dear", &sign("too dear", "9").await),
        click("plain", ""),
        click("copied", &cheap),
    ]);
    let send = async || eventually("they are taken", HANG_MAX, async || client.post("/v1/clicks", &clicks).await).await;
    let answer: Value = send().await.unwrap();
    let refused = &answer["errors"][0];
    assert_eq!(
        (&answer["accepted"], &refused["index"], &refused["field"]),
        (&json!(4), &json!(4), &json!("impression_token"))
    );
    let make = ["make", "--ad=ad_9", "--campaign=spring", "--price=0.11", "--to=https://shop.example", "--url"];
    let url = link(&keys, &[&make[..], &[&client.urls[0]]].concat()).await;
    let browser = reqwest::Client::builder().redirect(Policy::none()).build().unwrap();
    assert!(browser.get(url).send().await.unwrap().status().is_redirection());
    until_spent(&trial, 7 + 30 + 50 + 50 + 11).await;

    trial.cluster.nodes[0].kill().await;
    trial.cluster.nodes[0].start(&setting).await.unwrap();
    send().await.unwrap();
    judge(&trial, &answer["results"].as_array().unwrap()[1..3], time_s, "sivt").await;
    until_spent(&trial, 7 + 50 + 11).await;
    trial.check_archive().await.unwrap();
    for day in trial.database.archived_days().await.unwrap() {
        trial.cluster.bill("run", &day, &[]).await.unwrap();
    }
    let spring = id_of("spring").unwrap().cast_signed();
    assert_eq!(trial.database.billed_to(spring).await.unwrap(), (7 + 50 + 11) * CENT, "as the budget says");
}

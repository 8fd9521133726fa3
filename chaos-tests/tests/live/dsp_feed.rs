//! A DSP reads the counts of reports for its own advertisers, and its excess requests harm no other caller.

use std::path::Path;

use clicktally_chaos_tests::cluster_client::ClusterClient;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::parse_time;
use serde_json::{Value, json};

use super::access::create;

const SIGNALS: &str = "/v1/dsp/signals";
const BROWSER: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0";
/// The last one is of an advertiser that the DSP's key does not list. All have an ad named "tile".
const CAMPAIGNS: [(&str, &str); 3] = [("winter", "acme"), ("70", "6"), ("secret", "other")];
/// Low enough for a test to exceed it.
pub(crate) const QUOTA: (&str, &str) = ("CLICKTALLY_ACCESS__DSP_REQUESTS_PER_S_MAX", "30");

/// Each campaign gets two valid clicks and a robot's in each of four minutes.
async fn send_clicks(shop: &ClusterClient) {
    let (now_s, mut clicks) = (SystemClock.now_ms() / 1_000, Vec::new());
    for (campaign, _) in CAMPAIGNS {
        for minutes_ago in [0, 1, 3, 8] {
            for agent in [BROWSER, BROWSER, "Googlebot/2.1"] {
                clicks.push(json!({
                    "event_id": format!("e{}", clicks.len()), "timestamp": now_s - 60 * minutes_ago,
                    "campaign_id": campaign, "ad_id": "tile", "user_agent": agent,
                }));
            }
        }
    }
    let clicks = Value::from(clicks);
    eventually("the clicks are accepted", HANG_MAX, async || shop.post("/v1/clicks", &clicks).await).await.unwrap();
}

/// Waits until the first result has all its clicks, and compares each span with the report of `campaigns`.
async fn compared(dsp: &ClusterClient, operator: &ClusterClient, question: &Value, campaigns: &[&str]) -> Value {
    let agrees = async || {
        let answer = dsp.post(SIGNALS, question).await?;
        let (result, minute_s) =
            (&answer["results"][0], parse_time(answer["minute"].as_str().unwrap()).unwrap() / 1_000);
        let counts = |of: &Value| ["clicks", "invalid_clicks"].map(|field| of[field].as_u64().unwrap_or(0));
        let (current, before) = (counts(&result["current"]), counts(&result["last_15m"]));
        let expected = [8, 4].map(|each| each * campaigns.len() as u64);
        anyhow::ensure!([current[0] + before[0], current[1] + before[1]] == expected, "{answer}");
        anyhow::ensure!(result["may_serve"] == true && answer["age_ms"].is_u64(), "{answer}");
        for (span, ago, length) in [("current", 0, 1), ("last_1m", 1, 1), ("last_5m", 5, 5), ("last_15m", 15, 15)] {
            let (from, ids) = (minute_s - 60 * ago, campaigns.join(","));
            let path =
                format!("/v1/reports?campaign_ids={ids}&from={from}&to={}&granularity=total", from + 60 * length);
            let report = operator.get(&path).await?;
            anyhow::ensure!(counts(&report["rows"][0]) == counts(&result[span]), "{span}: {answer} and {report}");
        }
        Ok::<_, anyhow::Error>(answer)
    };
    eventually("the feed equals the reports", HANG_MAX, agrees).await.unwrap()
}

/// `file`: the cluster's access file. `source_token`: one of its `[[sources]]`.
pub(crate) async fn a_dsp_reads_the_counts_of_reports_for_its_advertisers_within_its_quota(
    trial: &Trial,
    file: &Path,
    source_token: &str,
) {
    let (_, dsp_key) = create(file, &["bidder", "--role=dsp", "--advertiser=acme", "--advertiser=6"]).await;
    let (_, greedy_key) = create(file, &["greedy", "--role=dsp", "--advertiser=other"]).await;
    let url = trial.cluster.nodes[0].url.clone();
    let operator = trial.cluster.client.through(vec![url.clone()]);
    let dsp = operator.with_key(&dsp_key).unwrap();
    let money = |micros: i64| json!({"amount_micros": micros, "currency": "EUR"});
    for (campaign, advertiser) in CAMPAIGNS {
        let terms = json!({
            "campaign_id": campaign, "advertiser_id": advertiser, "cost_per_click": money(10), "budget": money(1_000_000_000),
        });
        let set = async || operator.put(&format!("/v1/campaigns/{campaign}"), &terms).await;
        eventually("the campaign exists", HANG_MAX, set).await.unwrap();
    }
    send_clicks(&operator.with_key(source_token).unwrap()).await;

    let everything = json!({"ad_ids": ["tile"]});
    compared(&operator, &operator, &everything, &["winter", "70", "secret"]).await;
    compared(&dsp, &operator, &everything, &["winter", "70"]).await;
    compared(&dsp, &operator, &json!({"campaign_ids": vec![70; 1_000]}), &["70"]).await;
    let question = json!({"campaign_ids": ["winter", "secret", "absent"], "openrtb": true});
    let mut answer = compared(&dsp, &operator, &question, &["winter"]).await;
    let own = &answer["results"][0];
    assert_eq!(
        own["metric"][9],
        json!({"type": "clicks_15m", "value": own["last_15m"]["clicks"].as_f64(), "vendor": "clicktally"})
    );
    answer["results"][1]["campaign_id"] = json!("absent");
    assert_eq!(answer["results"][1], answer["results"][2], "the campaign of another advertiser looks absent");
    assert!(dsp.get("/v1/campaigns").await.unwrap_err().to_string().contains("403"));

    let http = reqwest::Client::new();
    let ask = || http.post(format!("{url}{SIGNALS}")).bearer_auth(&greedy_key).json(&question).send();
    let is_refused = async || {
        let answers = futures::future::try_join_all((0..60).map(|_| ask())).await?;
        answers.into_iter().find(|answer| answer.status() == 429).ok_or_else(|| anyhow::anyhow!("none was refused"))
    };
    let refused = eventually("a DSP exceeds its quota", HANG_MAX, is_refused).await.unwrap();
    assert_eq!(refused.headers()["retry-after"], "1");
    dsp.post(SIGNALS, &question).await.unwrap();
    operator.post("/v1/budget/check", &json!({"campaign_id": "secret"})).await.unwrap();
}

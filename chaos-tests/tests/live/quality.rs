//! The data quality of each source is that of the whole cluster, whichever nodes its clicks reach.

use std::ops::Range;

use clicktally_chaos_tests::trial::Trial;
use clicktally_database::Database;
use clicktally_database::quality::{QualityBatch, QualityCount, add_quality, expire_quality, quality_counts};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::DAY_MS;
use serde_json::{Value, json};

use crate::credits::money;

/// The nodes need these as `[[sources]]`.
pub(crate) const SOURCES: [&str; 3] = ["good", "clock", "sloppy"];

pub(crate) fn token_of(source: &str) -> String {
    format!("token-of-the-source-{source}")
}

fn clicks(numbers: Range<u32>, ahead_s: i64) -> Vec<Value> {
    let timestamp = (SystemClock.now_ms() / 1_000).saturating_add_signed(ahead_s);
    numbers
        .map(|number| json!({"event_id": number, "campaign_id": "measured", "ad_id": 1, "timestamp": timestamp}))
        .collect()
}

async fn send(trial: &Trial, node: usize, source: &str, clicks: Vec<Value>, status: u16) {
    let (url, body) = (format!("{}/v1/clicks", trial.cluster.client.urls[node]), Value::Array(clicks).to_string());
    let is_answered = async || {
        let request = reqwest::Client::new().post(&url).bearer_auth(token_of(source));
        let answer = request.body(body.clone()).send().await?.status();
        anyhow::ensure!(answer != 503, "the node asks for a retry");
        Ok(answer)
    };
    assert_eq!(trial.until("the clicks are answered", is_answered).await.unwrap(), status);
}

/// Each of [`SOURCES`] with its received clicks, and the ratio and cause of each alert.
fn alerts(report: &Value) -> Value {
    let of_source = |item: &Value| {
        let mut found = json!({"received": item["received_clicks"]});
        for measure in ["completeness", "validity", "timeliness", "duplicates"] {
            if item[measure]["alert"] == true {
                found[measure] = json!([item[measure]["ratio"], item[measure]["cause"]]);
            }
        }
        (item["source"].as_str().unwrap().to_owned(), found)
    };
    let all = report["items"].as_array().unwrap().iter().map(of_source);
    Value::Object(all.filter(|(source, _)| SOURCES.contains(&source.as_str())).collect())
}

pub(crate) async fn a_broken_clock_missing_fields_and_repeats_at_another_node_are_found_with_their_causes(
    trial: &Trial,
) {
    let terms = json!({"advertiser_id": "measurer", "cost_per_click": money(1), "budget": money(1_000_000)});
    trial.cluster.client.put("/v1/campaigns/measured", &terms).await.unwrap();
    // Capture asks the replica of its own node.
    for url in &trial.cluster.client.urls {
        let get = async || trial.cluster.client.get_from(url, "/v1/campaigns/measured").await;
        trial.until("the replica has the campaign", get).await.unwrap();
    }
    send(trial, 0, "good", clicks(0..100, 0), 202).await;
    send(trial, 1, "good", clicks(100..200, -60), 202).await;
    send(trial, 2, "clock", clicks(0..75, 3_600), 400).await;
    send(trial, 0, "clock", clicks(75..100, -3_600), 202).await;
    let without_ad = vec![json!({"campaign_id": "measured", "timestamp": 1}); 2];
    send(trial, 0, "sloppy", [clicks(0..88, 0), without_ad].concat(), 202).await;
    send(trial, 0, "sloppy", clicks(0..3, 0), 202).await;
    send(trial, 1, "sloppy", clicks(3..10, 0), 202).await;

    let expected = json!({
        "good": {"received": 200},
        "clock": {"received": 100, "validity": [0.25, "clock_ahead"], "timeliness": [0.0, "clock_ahead"]},
        "sloppy": {"received": 100, "completeness": [0.98, "missing_ad_id"], "duplicates": [0.1, "sent_again"]},
    });
    let today_s = SystemClock.now_ms() / DAY_MS * 86_400;
    let by_day = format!("/v1/quality?from={}&to={}", today_s - 86_400, today_s + 86_400);
    let is_shown = async || {
        for path in ["/v1/quality", by_day.as_str()] {
            let found = alerts(&trial.cluster.client.get(path).await?);
            anyhow::ensure!(found == expected, "{path}: {found}");
        }
        let gauge = r#"clicktally_quality_cause_clicks{cause="clock_ahead",measure="timeliness",source="clock"} 75"#;
        for url in &trial.cluster.client.urls {
            let page = trial.cluster.client.through(vec![url.clone()]).get_form("/metrics").await?.text().await?;
            anyhow::ensure!(page.lines().any(|line| line == gauge), "{url} does not show {gauge}");
        }
        Ok(())
    };
    trial.until("every node shows the faults", is_shown).await.unwrap();
    let only = trial.cluster.client.get(&format!("{by_day}&source=good")).await.unwrap();
    assert_eq!(alerts(&only), json!({"good": {"received": 200}}));
    a_batch_is_added_once_and_its_day_outlasts_its_minute(trial).await;
}

async fn a_batch_is_added_once_and_its_day_outlasts_its_minute(trial: &Trial) {
    let database = Database::connect_and_migrate(&trial.services.postgres.url()).await.unwrap();
    let (source, measure) = ("old".to_owned(), "received".to_owned());
    let count = QualityCount { begins_ms: 0, source, measure, cause: String::new(), clicks: 5 };
    let batch = QualityBatch { doubts: Vec::new(), counts: vec![count.clone()], sample: Vec::new() };
    for number in [1, 1, 2] {
        add_quality(&database, 99, number, &batch).await.unwrap();
    }
    expire_quality(&database).await.unwrap();
    assert_eq!(quality_counts(&database, 0..DAY_MS, None, 1).await.unwrap(), [QualityCount { clicks: 10, ..count }]);
    assert!(quality_counts(&database, 0..60_000, None, 1).await.unwrap().is_empty());
}

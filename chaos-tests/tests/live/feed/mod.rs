//! A corrected window, as every reader of counts finds it: the API, a consumer of the topic, and ClickHouse.

use std::fmt::Write;

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::oracle::read_topic;
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::click_log::WINDOW_COUNTS;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::format_time;
use rdkafka::Message;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::halted_parts::sql;
use crate::programs::{PROJECT, printed, python_packages};

const PACKAGES: [&str; 3] = ["chdb==4.5.1", "confluent-kafka==2.16.2", "grpcio-tools==1.86.0"];
/// The load has none of this number.
const AD: u64 = 9_001;

async fn get(trial: &Trial, path: &str) -> Value {
    eventually(path, HANG_MAX, async || trial.cluster.client.get(path).await).await.unwrap()
}

async fn status_of(trial: &Trial, path: &str) -> u16 {
    trial.cluster.client.get_form(path).await.unwrap().status().as_u16()
}

/// Sends clicks of one minute, each after the one before is in PostgreSQL. Returns the minute.
async fn correct_twice(trial: &Trial) -> u64 {
    let minute = SystemClock.now_ms() / 60_000 - 2;
    for clicks in 1..=3 {
        let click = json!({ "event_id": clicks, "timestamp": minute * 60 + 59, "campaign_id": 1, "ad_id": AD });
        trial.cluster.client.post("/v1/clicks", &click).await.unwrap();
        eventually("the click is in PostgreSQL", HANG_MAX, async || {
            let counted = trial.stream_counts().await?.get(&(AD, minute)).copied();
            anyhow::ensure!(counted == Some(clicks), "{counted:?}");
            Ok(())
        })
        .await
        .unwrap();
    }
    minute
}

pub(crate) async fn the_api_shows_the_corrections_of_a_window(trial: &Trial) {
    let minute = correct_twice(trial).await;
    let revisions = get(trial, &format!("/v1/ads/{AD}/revisions?minute={}", minute * 60)).await;
    let step = |change: &Value| json!([change["before"]["clicks"], change["after"]["clicks"], change["why"]["after"]]);
    let steps: Vec<Value> = revisions["changes"].as_array().unwrap().iter().map(step).collect();
    // The window may have fired before the first click.
    assert!(steps.ends_with(&[json!([1, 2, "fired"]), json!([2, 3, "fired"])]), "{revisions}");
    let range = format!("from={}&to={}", minute * 60, minute * 60 + 60);
    let moved = &get(trial, &format!("/v1/restatements?{range}&campaign_id=1")).await["rows"][0];
    assert_eq!((&moved["day"], &moved["cause"]), (&json!(format_time(minute * 60_000)[..10]), &json!("correction")));
    assert!(moved["clicks_added"].as_u64() >= Some(2) && moved["clicks_removed"] == 0, "{moved}");

    let count = format!("/v1/ads/{AD}/aggregated_count?{range}");
    let answer = get(trial, &count).await;
    assert_eq!(answer["state"], "corrected");
    assert_eq!(answer["final_at"], format_time((minute + 16) * 60_000 + 5_000));
    assert_eq!(status_of(trial, &format!("{count}&complete=only")).await, 409);
}

async fn other_programs_load_the_topic(trial: &Trial) {
    let packages = python_packages(&PACKAGES).await;
    let (brokers, mut records) = (trial.services.kafka.bootstrap(), String::new());
    let as_hex = |record: &rdkafka::message::BorrowedMessage<'_>| {
        record.payload().unwrap_or_default().iter().try_for_each(|byte| write!(records, "{byte:02x}"))?;
        Ok(writeln!(records)?)
    };
    read_topic(&brokers, WINDOW_COUNTS, as_hex).unwrap();
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("records"), records).unwrap();
    let script = format!("{PROJECT}/chaos-tests/tests/live/feed/load.py");
    let arguments = [&script, PROJECT, folder.path().to_str().unwrap(), &brokers];
    let found = printed(Command::new("python3").args(arguments).env("PYTHONPATH", packages)).await;
    let found: Value = serde_json::from_str(&found).unwrap();
    let counts = trial.stream_counts().await.unwrap();
    let expected: Vec<[u64; 3]> = counts.iter().map(|((ad, minute), clicks)| [*ad, *minute, *clicks]).collect();
    assert!(expected.len() > 20);
    for way in ["redelivered", "from Kafka", "ClickHouse"] {
        assert_eq!(found[way], json!(expected), "{way}");
    }
}

/// Three hours ago an ad had more clicks than all others, and no replica knows it.
async fn a_day_is_ranked_until_its_minutes_expire(trial: &Trial, minute: u64) {
    let old = format!("to_timestamp({})", (minute - 180) * 60);
    let rows = "reports.ad_minute (minute, ad_id, campaign_id, clicks, invalid_clicks, spend_micros, revision, state, ad_text)";
    let add = format!(
        "WITH added AS (INSERT INTO {rows} VALUES ({old}, 77777, 1, 1000000, 0, 0, 1, 'final', 'yesterday''s hit'))
         INSERT INTO reports.top_ads VALUES ({old}, '{{77777}}', '{{1000000}}', 4)
         ON CONFLICT (minute) DO UPDATE SET (ad_ids, clicks, left_out_clicks) = (excluded.ad_ids, excluded.clicks, 4)"
    );
    sql(trial, add).await;
    let (day, exact) =
        ("/v1/ads/top_k?window_minutes=1440&approximate=true&k=2", "/v1/ads/top_k?window_minutes=15&k=1");
    let (day, exact) = (get(trial, day).await, get(trial, exact).await);
    assert_eq!(day["ads"][0], json!({ "rank": 1, "ad_id": "yesterday's hit", "click_count": 1_000_000 }));
    assert_eq!(day["ads"][1]["ad_id"], exact["ads"][0]["ad_id"]);
    assert_eq!((&day["error_bound"], &exact["error_bound"]), (&json!(4), &json!(0)));
    let day_before = format!("date '1970-01-01' + {}", (minute - 1_400) / 1_440);
    sql(trial, format!("INSERT INTO reports.batch_day VALUES ({day_before}, 1)")).await;
    let restated = get(trial, "/v1/ads/top_k?window_minutes=1440&approximate=true").await;
    assert_eq!([&day["source"], &restated["source"]], ["stream", "mixed"]);
    sql(trial, "DELETE FROM reports.batch_day".to_owned()).await;

    let range = format!("from={}&to={}", (minute - 180) * 60, (minute - 179) * 60);
    let paths = ["ads/77777/aggregated_count?", "reports?ad_id=77777&", "restatements?"];
    for (since, status) in [(old.clone(), 200), (format!("{old} + interval '1 minute'"), 410)] {
        sql(trial, format!("UPDATE reports.kept SET since = {since} WHERE level = 'minutes'")).await;
        for path in paths {
            assert_eq!(status_of(trial, &format!("/v1/{path}{range}")).await, status, "{path}");
        }
    }
}

async fn a_failure_is_logged_under_the_trace_of_its_caller(trial: &mut Trial) {
    trial.services.postgres.kill().await;
    let (node, trace_id) = (&trial.cluster.nodes[0], "4bf92f3577b34da6a3ce929d0e0e4736");
    let request = reqwest::Client::new().get(format!("{}/v1/restatements?from=2026-01-01&to=2026-01-02", node.url));
    let answer = request.header("traceparent", format!("00-{trace_id}-00f067aa0ba902b7-01")).send().await.unwrap();
    assert_eq!(answer.status(), 503);
    node.until_logged(trace_id).await.unwrap();
    assert!(!node.has_logged("\x1b[").unwrap(), "a file gets no colours");
}

#[tokio::test]
#[ignore = "long"]
async fn every_reader_of_counts_finds_a_correction_once() {
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::every_revision() }).await.unwrap();
    trial.cluster.start().await.unwrap();
    let summary = trial.load(&["--ads=40", "--clicks=3000"]).await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
    let minute = correct_twice(&trial).await;
    other_programs_load_the_topic(&trial).await;
    a_day_is_ranked_until_its_minutes_expire(&trial, minute).await;
    a_failure_is_logged_under_the_trace_of_its_caller(&mut trial).await;
}

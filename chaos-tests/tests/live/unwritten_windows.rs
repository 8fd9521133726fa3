//! Windows that have left the replicas before the window writer has brought them into PostgreSQL.

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::oracle::read_topic;
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::click_log::WINDOW_COUNTS;
use clicktally_proto::counts::window_block::WindowBlock;
use clicktally_proto::counts::window_count::WindowCount;
use prost::Message;
use rdkafka::producer::FutureRecord;
use reqwest::StatusCode;
use reqwest::header::RETRY_AFTER;
use serde_json::Value;

const MINUTE_S: u64 = 60;

/// As a foreign producer may. It must not keep the other rows from PostgreSQL.
async fn write_an_impossible_row(trial: &Trial) {
    let row = WindowCount { ad_id: 1, campaign_id: 1, minute: 5, clicks: u64::MAX, revision: 1, ..Default::default() };
    let producer = trial.services.log().probe_producer().unwrap();
    let value = row.encode_to_vec();
    let record = FutureRecord::to(WINDOW_COUNTS).key("a key, because the topic is compacted").payload(&value);
    producer.send(record, HANG_MAX).await.unwrap();
}

/// The records of `window_counts` that are not blocks.
fn single_rows(trial: &Trial) -> usize {
    let mut rows = 0;
    read_topic(&trial.services.kafka.bootstrap(), WINDOW_COUNTS, |record| {
        rows += usize::from(rdkafka::Message::payload(record).and_then(WindowBlock::of_record).is_none());
        Ok(())
    })
    .unwrap();
    rows
}

#[tokio::test]
async fn a_count_of_windows_that_postgresql_does_not_have_yet_is_refused_and_not_too_small() {
    let options = ClusterOptions { nodes: 1, allowed_lateness_ms: 60_000, ..ClusterOptions::default() };
    let mut trial = Trial::prepare(options).await.unwrap();
    trial.make_topics().await.unwrap();
    let backlog = ["--behind-s=7300", "--span-s=7200", "--clicks=30000", "--rate=0", "--ads=20"];
    let summary = trial.start_log_load(&backlog).unwrap().end().await.unwrap();
    write_an_impossible_row(&trial).await;
    // Reports can be read meanwhile. Only the writer must wait.
    let pool = sqlx::PgPool::connect(&trial.services.postgres.url()).await.unwrap();
    let mut lock = pool.begin().await.unwrap();
    sqlx::query("LOCK TABLE reports.ad_minute IN EXCLUSIVE MODE").execute(&mut *lock).await.unwrap();
    trial.cluster.start().await.unwrap();

    let oldest = summary.tally.expected().map(|line| line.minute).min().unwrap();
    let window =
        summary.tally.expected().filter(|line| line.minute == oldest + 1).max_by_key(|line| line.clicks).unwrap();
    let (ad, minute, clicks) = (window.ad_id, window.minute, window.clicks);
    let url = &trial.cluster.nodes[0].url;
    let (from, to) = (minute * MINUTE_S, (minute + 1) * MINUTE_S);
    let question = format!("{url}/v1/ads/{ad}/aggregated_count?from={from}&to={to}");
    // A busy machine also refuses the question for other reasons, such as the deadline of a query.
    let refused = eventually("the window has left memory", HANG_MAX, async || {
        let answer = reqwest::get(&question).await?;
        let refusal = (answer.status(), answer.headers().contains_key(RETRY_AFTER));
        let body: Value = answer.json().await?;
        assert!(body["state"] != "final" || body["click_count"] == clicks, "{clicks} clicks, and {body}");
        anyhow::ensure!(body.to_string().contains("the window writer has not written them"), "{body}");
        Ok(refusal)
    });
    assert_eq!(refused.await.unwrap(), (StatusCode::SERVICE_UNAVAILABLE, true));

    lock.rollback().await.unwrap();
    let count = eventually("PostgreSQL has the window", HANG_MAX, async || {
        anyhow::Ok(reqwest::get(&question).await?.error_for_status()?.json::<Value>().await?)
    });
    let count = count.await.unwrap();
    assert!(count["state"] == "final" && count["click_count"] == clicks, "{clicks} clicks, and {count}");
    trial.settle_and_check(&summary).await.unwrap();
    assert_eq!(single_rows(&trial), 1, "a new cluster publishes only blocks");
}

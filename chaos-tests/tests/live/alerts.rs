//! A reconciliation that pages reaches the webhook, also if the webhook is away at first.

use axum::Json;
use axum::http::StatusCode;
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::HANG_MAX;
use clicktally_chaos_tests::trial::Trial;
use serde_json::Value;
use tokio::sync::watch;

use crate::halted_parts::{sql, until_said_everywhere};

const SECRET: &str = "s3cr3t";

#[tokio::test]
#[ignore = "long"]
async fn a_day_that_pages_is_posted_until_the_webhook_takes_it() {
    let (status, answered) = watch::channel(StatusCode::BAD_GATEWAY);
    let (post, taken) = watch::channel(Vec::new());
    let take = move |Json(alert): Json<Value>| {
        let status = *answered.borrow();
        post.send_modify(|taken| taken.extend(status.is_success().then_some(alert)));
        async move { status }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("http://{}/{SECRET}\n", listener.local_addr().unwrap())).unwrap();
    let webhook = axum::Router::new().route(&format!("/{SECRET}"), axum::routing::post(take));
    tokio::spawn(async move { axum::serve(listener, webhook).await });

    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    let setting = ("CLICKTALLY_BILLING__ALERT_URL_FILE", file.path().to_str().unwrap());
    trial.cluster.nodes[0].start(&[setting]).await.unwrap();
    let days = "INSERT INTO billing.reconciled_day (day, revision, batch_clicks, stream_clicks, billed_clicks, unexplained, pages)
        VALUES ('2026-11-01', 1, 1000, 1000, 1000, 0, false), ('2026-11-02', 1, 1000, 993, 1000, 7, true)";
    sql(&trial, days.to_owned()).await;
    until_said_everywhere(&trial, &["alerts"]).await;
    assert!(!trial.cluster.nodes[0].has_logged(SECRET).unwrap());

    status.send_replace(StatusCode::OK);
    until_said_everywhere(&trial, &[]).await;
    sql(&trial, "UPDATE billing.reconciled_day SET reconciled_at = now(), unexplained = 2 * unexplained".to_owned())
        .await;
    let mut newest = taken.clone();
    let second = newest.wait_for(|taken| taken.iter().any(|alert| alert["unexplained_clicks"] == 14));
    drop(tokio::time::timeout(HANG_MAX, second).await.expect("the next reconciliation has an alert of its own"));
    let alerts: Vec<String> =
        taken.borrow().iter().map(|alert| format!("{} {}", alert["day"], alert["unexplained_clicks"])).collect();
    assert_eq!(alerts, ["\"2026-11-02\" 7", "\"2026-11-02\" 14"]);
}

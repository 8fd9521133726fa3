//! Nodes join and leave under load, by the command line, and the count stays exact.

use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::json;

async fn until_shares(trial: &Trial, node: u64, is_owner: bool) {
    eventually("shards have moved", HANG_MAX, async || {
        let owned = trial.cluster.client.cluster().await?.owned_by(node);
        anyhow::ensure!((owned > 0) == is_owner, "node {node} owns {owned}");
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_joins_and_another_leaves_under_load_and_the_count_is_exact() {
    let mut trial = Trial::start().await.unwrap();
    let load = trial.start_load(&[]).unwrap();
    let (mut newcomer, peer) = trial.cluster.prepare_newcomer(4).unwrap();
    let asked = trial.cluster.client.urls[1].clone();
    newcomer.start(&[]).await.unwrap();
    trial.cluster.nodes.push(newcomer);
    trial.cluster.command(&asked, &["add", "--node", "4", "--peer", &peer.to_string()]).await.unwrap();
    until_shares(&trial, 4, true).await;
    trial.cluster.node(3).unwrap().kill().await;
    trial.cluster.command(&asked, &["remove", "--node", "3"]).await.unwrap();
    until_shares(&trial, 3, false).await;
    let summary = load.end().await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
    a_capture_node_needs_no_replica(&mut trial).await;
}

/// Its clicks name neither a campaign nor an event id, so they need its copy of the ads and its worker id.
async fn a_capture_node_needs_no_replica(trial: &mut Trial) {
    let mut node = trial.cluster.prepare_auto_joiner(5, true).unwrap();
    node.start(&[]).await.unwrap();
    node.until_logged("holds no replica").await.unwrap();
    let (members, capture) = (trial.cluster.client.clone(), trial.cluster.client.through(vec![node.url.clone()]));
    let money = |micros: u64| json!({ "amount_micros": micros, "currency": "USD" });
    let terms =
        json!({ "campaign_id": "spring", "advertiser_id": 1, "cost_per_click": money(1), "budget": money(500) });
    trial.until("a campaign", async || members.put("/v1/campaigns/spring", &terms).await).await.unwrap();
    let ad = json!({ "campaign_id": "spring" });
    trial.until("an ad", async || members.put("/v1/ads/shoes", &ad).await).await.unwrap();

    let now_s = SystemClock.now_ms() / 1_000;
    let click = json!({ "ad_id": "shoes", "timestamp": now_s });
    eventually("the ad is copied", HANG_MAX, async || capture.post("/v1/clicks", &click).await).await.unwrap();
    let path = format!("/v1/ads/shoes/aggregated_count?from={}&to={}", now_s / 60 * 60, now_s / 60 * 60 + 60);
    let is_counted = async || {
        let count = members.get(&path).await?;
        anyhow::ensure!(count["click_count"].as_u64() > Some(0), "{count}");
        Ok(())
    };
    trial.until("the click is counted", is_counted).await.unwrap();
    assert!(!node.config().with_file_name("node-5").join("raft").exists());
    assert!(trial.view().await.unwrap().nodes.iter().all(|member| member.node <= 4));

    for member in [1, 2, 4] {
        trial.cluster.node(member).unwrap().kill().await;
    }
    let is_stale = async || {
        let health = capture.get("/readyz?scope=capture").await?;
        anyhow::ensure!(health.to_string().contains("cluster link"), "{health}");
        Ok::<_, anyhow::Error>(())
    };
    eventually("it reports its stale copy", HANG_MAX, is_stale).await.unwrap();
    assert_eq!(capture.post("/v1/clicks", &click).await.unwrap()["accepted"], 1);
}

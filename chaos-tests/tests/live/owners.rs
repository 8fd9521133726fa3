//! A click has the campaign of its own time, by every way in, and an erasure hides no flood.

use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::format_time;
use serde_json::{Value, json};

use crate::credits::money;
use crate::programs::printed;
use crate::text_ids::write_to_log;

fn write_log(trial: &Trial, name: &str, clicks: &[Value]) -> String {
    let file = trial.folder().join(name).display().to_string();
    std::fs::write(&file, clicks.iter().map(|click| format!("{click}\n")).collect::<Vec<_>>().concat()).unwrap();
    file
}

/// Waits until the query gives this number, for the days around now.
async fn until_counted(trial: &Trial, from_where: &str, expected: usize) {
    let [from, to] = [-1, 1].map(|hours| format_time(SystemClock.now_ms().saturating_add_signed(hours * 3_600_000)));
    let sql = format!("SELECT count(DISTINCT click_id) AS found FROM {from_where}");
    let query = [&sql, "--output=json", "--from", &from[..10], "--to", &to[..10]];
    let is_counted = async || {
        let row: Value = serde_json::from_str(&trial.cluster.run_verb("query", &query, &[]).await?)?;
        anyhow::ensure!(row["found"] == expected, "{row}");
        Ok(())
    };
    trial.until(&sql, is_counted).await.unwrap();
}

pub(crate) async fn a_click_from_before_a_move_counts_for_the_previous_campaign_however_it_arrives(trial: &Trial) {
    let (cluster, client) = (&trial.cluster, &trial.cluster.client);
    let move_ad = async |campaign: &str| {
        let terms = json!({ "advertiser_id": "mover", "cost_per_click": money(1), "budget": money(1_000) });
        client.put(&format!("/v1/campaigns/{campaign}"), &terms).await.unwrap();
        client.put("/v1/ads/moved", &json!({ "campaign_id": campaign })).await.unwrap();
    };
    move_ad("before-move").await;
    let timestamp = format_time(SystemClock.now_ms() - 1);
    let click = |way: &str| json!({ "event_id": format!("moved-{way}"), "timestamp": timestamp, "ad_id": "moved", "country": [] });
    let first = client.post("/v1/clicks", &click("retry")).await.unwrap();
    assert!(first["dropped_fields"]["country"].is_string(), "{first}");
    move_ad("after-move").await;

    let retried = client.post("/v1/clicks", &json!([click("retry"), click("post")])).await.unwrap();
    assert_eq!(retried["results"][0]["click_id"], first["results"][0]["click_id"]);
    let url = format!("--url={}", client.urls[0]);
    cluster.run_verb("import", &[&write_log(trial, "moved.jsonl", &[click("import")]), &url], &[]).await.unwrap();
    let watched = write_log(trial, "moved-watched.jsonl", &[click("watch")]);
    let mut watch = tokio::process::Command::new(cluster.binary().unwrap());
    printed(watch.args(["watch", "--once", "--name=mover", &watched, &url])).await;
    write_to_log(trial, &click("kafka")).await;
    let replay = async || {
        cluster.run_verb("quarantine", &["replay", &url], &[]).await?;
        let counted = client.get("/v1/campaigns/before-move").await?;
        anyhow::ensure!(counted["stream_clicks"] == 4, "{counted}");
        Ok(())
    };
    trial.until("the stream has all but the import", replay).await.unwrap();
    until_counted(trial, "clicks WHERE campaign_id = 'before-move'", 5).await;
    let is_spent = async || {
        let budget = client.get("/v1/campaigns/before-move/budget").await?;
        anyhow::ensure!(budget["spent"] == money(5), "{budget}");
        Ok(())
    };
    trial.until("the import has used up the budget too", is_spent).await.unwrap();
}

pub(crate) async fn a_flood_is_marked_before_its_user_is_erased(trial: &Trial) {
    let now_s = SystemClock.now_ms() / 1_000;
    let click = |number: u64| json!({ "event_id": number, "timestamp": now_s - number, "campaign_id": 7_116, "ad_id": 7_116, "user_id": "erased-bot" });
    let flood = write_log(trial, "flood.jsonl", &Vec::from_iter((1..=40).map(click)));
    trial.cluster.run_verb("import", &[&flood], &[]).await.unwrap();
    trial.cluster.run_verb("privacy erase", &["--user-id=erased-bot", "--wait"], &[]).await.unwrap();
    until_counted(trial, "verdicts WHERE click_campaign_id = 7116", 40).await;
}

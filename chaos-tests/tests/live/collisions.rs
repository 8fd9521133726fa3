//! Two clicks whose event ids have one hash, from capture to the bill.

use clicktally_chaos::budget_watch::{PRICE_MICROS, set_terms};
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::json;

/// Under campaign 1 and without a source, these have one `click_id`. Three thousand million hashes were searched.
const TWINS: [&str; 2] = ["ev-kjkifdgnkgpoohil", "ev-kcnhcneccjeljiem"];

#[tokio::test]
#[ignore = "long"]
async fn two_clicks_with_one_id_are_one_to_the_stream_and_two_on_the_bill_and_the_difference_has_its_cause() {
    bill_twins(150).await;
}

#[tokio::test]
#[ignore = "long"]
async fn the_stream_takes_a_click_for_a_copy_also_in_the_next_minute_and_the_difference_has_its_cause() {
    bill_twins(90).await;
}

/// The first twin, and a click that is repeated, are 150 s old. The second twin and the repeat have this age.
async fn bill_twins(second_ago_s: u64) {
    let trial = Trial::start_with(ClusterOptions::soon_final()).await.unwrap();
    let client = &trial.cluster.client;
    set_terms(client, 1, 9 * PRICE_MICROS, 9 * PRICE_MICROS).await.unwrap();
    let now_s = SystemClock.now_ms() / 1_000;
    let sent = [(TWINS[0], 150), (TWINS[1], second_ago_s), ("repeated", 150), ("repeated", second_ago_s)];
    let clicks =
        json!(sent.map(
            |(event, ago_s)| json!({ "event_id": event, "timestamp": now_s - ago_s, "campaign_id": 1, "ad_id": 7 })
        ));
    let answer = trial.until("they are taken", async || client.post("/v1/clicks", &clicks).await).await.unwrap();
    assert_eq!(answer["results"][0]["click_id"], answer["results"][1]["click_id"]);
    let reported = async || {
        let rows = trial.database.ad_minutes().await?;
        anyhow::ensure!(rows.iter().map(|row| row.clicks).sum::<i64>() == 2, "{rows:?}");
        Ok(())
    };
    trial.until("the stream has reported their minute", reported).await.unwrap();

    trial.cluster.bill("run", "all", &[]).await.unwrap();
    assert_eq!(trial.database.billed_to(1).await.unwrap(), 3 * PRICE_MICROS);
    trial.cluster.bill("reconcile", "all", &[]).await.unwrap();
    assert_eq!(trial.database.reconciliation().await.unwrap(), [("collision".to_owned(), 1)].into());
    let named = trial.cluster.bill("differences", "all", &[]).await.unwrap();
    assert!(named.contains("collision") && !named.contains("duplicate"), "{named}");
}

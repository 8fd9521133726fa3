//! A cluster that is founded anew over the log and the PostgreSQL of an earlier one: its revisions begin at 1 again.

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::trial::Trial;
use serde_json::json;

use crate::halted_parts::until_said_everywhere;

const FORMER_PRICE: i64 = 10_000;
const PRESENT_PRICE: i64 = 20_000;
const CAMPAIGNS: u64 = 2;
const OVERRIDE: [&str; 5] = ["--override", "--by", "trial", "--reason", "no other clicks come"];

async fn set_price(trial: &Trial, micros: i64) {
    for campaign in 1..=CAMPAIGNS {
        let money = |micros: i64| json!({ "amount_micros": micros, "currency": "USD" });
        let terms = json!({
            "campaign_id": campaign, "advertiser_id": 1, "name": "spring", "cost_per_click": money(micros),
            "budget": money(900_000_000_000),
        });
        trial.cluster.client.post("/v1/campaigns", &terms).await.unwrap();
    }
}

async fn bill(trial: &Trial) {
    for day in trial.database.archived_days().await.unwrap() {
        for (verb, options) in [("run", &[][..]), ("reconcile", &[]), ("finalize", &OVERRIDE)] {
            trial.cluster.bill(verb, &day, options).await.unwrap();
        }
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_cluster_founded_anew_halts_until_it_adopts_the_database_and_bills_on() {
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::soon_final() }).await.unwrap();
    trial.cluster.start().await.unwrap();
    set_price(&trial, FORMER_PRICE).await;
    let campaigns = format!("--campaigns={CAMPAIGNS}");
    let summary = trial.load(&[&campaigns]).await.unwrap();
    trial.until_final(&summary).await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
    bill(&trial).await;
    let documents = trial.database.final_documents().await.unwrap();
    assert!(!documents.is_empty());

    trial.cluster.found_anew().await.unwrap();
    // Every window must come from the new cluster, although the former one's revisions are higher.
    trial.database.forget_clicks().await.unwrap();
    // Whether the search for anomalies has something to write, and halts too, depends on the minute of the hour.
    trial.cluster.start_nodes(&[("CLICKTALLY_ANOMALIES__ENABLED", "false")]).await.unwrap();
    let is_refused = async || {
        let answer = reqwest::get(format!("{}/readyz", trial.cluster.nodes[0].url)).await?;
        let (status, said) = (answer.status(), answer.text().await?);
        anyhow::ensure!(status == 503 && said.contains("billing adopt-database"), "{said}");
        Ok(())
    };
    trial.until("the node is not ready, and says why", is_refused).await.unwrap();
    let day = trial.database.archived_days().await.unwrap().remove(0);
    let refused = trial.cluster.bill("run", &day, &[]).await.unwrap_err();
    assert!(format!("{refused:#}").contains("billing adopt-database"), "{refused:#}");

    // Long enough for every part to try again.
    tokio::time::sleep(std::time::Duration::from_secs(25)).await;
    assert!(!trial.cluster.nodes[0].has_logged("no longer halted").unwrap(), "{}", trial.cluster.log_tails());

    trial.cluster.billing(&["adopt-database", "--by", "trial", "--reason", "the disks are gone"]).await.unwrap();
    until_said_everywhere(&trial, &[]).await;
    trial.until_final(&summary).await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
    set_price(&trial, PRESENT_PRICE).await;
    let now = ["--behind-s=0", "--late-percent=0", "--beyond-horizon-percent=0", "--out-of-order-percent=0"];
    let more = trial.load(&[&[campaigns.as_str()][..], &now].concat()).await.unwrap();
    bill(&trial).await;
    assert_eq!(trial.database.clicks_billed_at(PRESENT_PRICE).await.unwrap(), more.unique_valid);
    let after = trial.database.final_documents().await.unwrap();
    assert!(documents.iter().all(|(id, amount)| after.get(id) == Some(amount)), "{documents:?} became {after:?}");
}

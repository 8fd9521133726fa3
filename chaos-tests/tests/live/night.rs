//! An operator runs the night by hand, and follows it.

use clicktally_chaos_tests::trial::Trial;
use serde_json::{Value, json};

use crate::credits::money;

pub(crate) async fn a_night_by_hand_bills_a_past_day_and_shows_its_stages(trial: &Trial) {
    let terms = json!({
        "advertiser_id": 1, "cost_per_click": money(10_000), "budget": money(20_000), "effective_from": "2024-02-01T00:00:00Z",
    });
    trial
        .until("the campaign exists", async || trial.cluster.client.put("/v1/campaigns/1", &terms).await)
        .await
        .unwrap();
    let log = trial.folder().join("day.csv");
    std::fs::write(&log, "timestamp,ad_id\n2024-03-01T10:00:00Z,7\n2024-03-01T11:00:00Z,7\n").unwrap();
    trial.cluster.run_verb("import", &[log.to_str().unwrap(), "--format=csv", "--campaign-id=1"], &[]).await.unwrap();
    let is_spent = async || {
        let status = trial.cluster.client.get("/v1/campaigns/1/budget").await?;
        let is_counted = status["spent"] == money(20_000) && status["billed_late"] == money(20_000);
        anyhow::ensure!(is_counted && status["reason"] == "budget_spent", "{status}");
        Ok(())
    };
    trial.until("the budget counts the imported clicks before their bill", is_spent).await.unwrap();
    let night: Value =
        serde_json::from_str(&trial.cluster.billing(&["night", "--output=json"]).await.unwrap()).unwrap();
    assert_eq!((&night["days"][0]["clicks"], &night["days"][0]["is_final"]), (&2.into(), &true.into()), "{night}");
    let names =
        |run: &Value| Vec::from_iter(run["stages"].as_array().unwrap().iter().map(|stage| stage["stage"].clone()));
    assert!(names(&night).contains(&"count".into()), "{night}");
    assert_eq!(names(&trial.cluster.client.get("/v1/billing/runs").await.unwrap()["items"][0]), names(&night));
    assert!(trial.cluster.billing(&["night"]).await.unwrap().contains("no day before today"));
    is_spent().await.unwrap();
}

//! Bills follow the rules of the nodes, whatever the file of a command has.

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::trial::Trial;
use serde_json::{Value, json};

use crate::credits::money;

const STRICT: (&str, &str) = ("CLICKTALLY_FRAUD__CAMPAIGN_CLICKS_PER_MINUTE", "3");

#[tokio::test]
async fn a_command_bills_by_the_rules_of_the_nodes_and_only_while_they_agree() {
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    // The files, which the commands read, lack this rule.
    trial.cluster.start_nodes(&[STRICT]).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let terms = json!({
        "advertiser_id": 1, "cost_per_click": money(10_000), "budget": money(1_000_000), "effective_from": "2024-02-01T00:00:00Z",
    });
    trial
        .until("the campaign exists", async || trial.cluster.client.put("/v1/campaigns/1", &terms).await)
        .await
        .unwrap();
    let log = trial.folder().join("day.csv");
    let rival = String::from_iter((10..15).map(|second| format!("2024-03-01T10:00:{second}Z,7,rival\n")));
    std::fs::write(&log, format!("timestamp,ad_id,user_id\n2024-03-01T09:00:00Z,7,person\n{rival}")).unwrap();
    trial.cluster.run_verb("import", &[log.to_str().unwrap(), "--format=csv", "--campaign-id=1"], &[]).await.unwrap();
    let bill = async |trial: &Trial, settings: &[(&str, &str)]| {
        let run = trial.cluster.run_verb("billing run", &["--day=2024-03-01", "--output=json"], settings).await;
        run.map(|run| serde_json::from_str::<Value>(&run).unwrap()["billed_clicks"].take())
            .map_err(|error| format!("{error:#}"))
    };
    let until_findings = async |trial: &Trial, count: usize| {
        let are_shown = async || {
            let findings = trial.cluster.client.get("/v1/cluster").await?["findings"].take();
            anyhow::ensure!(findings.as_array().unwrap().len() == count, "{findings}");
            Ok(())
        };
        trial.until("the findings are shown", are_shown).await.unwrap();
    };
    assert_eq!(bill(&trial, &[]).await, Ok(1.into()));
    let refusal = bill(&trial, &[("CLICKTALLY_FRAUD__MODE", "off")]).await.unwrap_err();
    assert!(refusal.contains("fraud.mode is \"off\" for this command, but \"enforce\" on the nodes"), "{refusal}");

    let node = trial.cluster.node(3).unwrap();
    node.stop().await.unwrap();
    node.start(&[]).await.unwrap();
    until_findings(&trial, 1).await;
    let refusal = bill(&trial, &[]).await.unwrap_err();
    assert!(refusal.contains("is 3 on node 1, 2, but 20 on node 3"), "{refusal}");

    trial.cluster.node(3).unwrap().stop().await.unwrap();
    assert!(bill(&trial, &[]).await.is_err(), "a member that is down keeps its rules");
    let first = trial.cluster.nodes[0].url.clone();
    trial.cluster.command(&first, &["remove", "--node", "3"]).await.unwrap();
    until_findings(&trial, 0).await;
    assert_eq!(bill(&trial, &[]).await, Ok(1.into()));
}

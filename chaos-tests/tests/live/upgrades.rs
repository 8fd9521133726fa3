//! The procedure of docs/operating/upgrades.md, under load: check, canary, rollback and finalising.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::ensure;
use clicktally_chaos_tests::cluster::{ClusterOptions, binary_beside_this_program};
use clicktally_chaos_tests::trial::Trial;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::programs::{PROJECT, printed};

const CAMPAIGNS: u64 = 4;
const LOAD: [&str; 2] = ["--rate=1000", "--campaigns=4"];
/// Between two bursts of the requests that give the canary an error rate.
const REQUEST_PAUSE: Duration = Duration::from_millis(100);

fn this_build() -> PathBuf {
    binary_beside_this_program().unwrap()
}

async fn last_release() -> PathBuf {
    printed(&mut Command::new(format!("{PROJECT}/chaos-tests/releases/build"))).await.into()
}

/// Three nodes with campaigns, on a database that only `binary` has migrated.
async fn cluster_of(binary: &Path) -> Trial {
    // Each build must read the other's snapshots.
    let options =
        ClusterOptions { snapshot_every_entries: Some(100), node_lease_ms: Some(4_000), ..ClusterOptions::default() };
    let options = options.founded_by_previous_release();
    let mut trial = Trial::prepare(options.clone()).await.unwrap();
    trial.make_topics().await.unwrap();
    trial.forget_all_but_the_log(options).await.unwrap();
    trial.cluster.nodes.iter_mut().for_each(|node| node.set_binary(binary.to_owned()));
    trial.cluster.start().await.unwrap();
    let money = |micros: u64| json!({ "amount_micros": micros, "currency": "EUR" });
    for campaign in 1..=CAMPAIGNS {
        let terms = json!({
            "campaign_id": campaign, "advertiser_id": 5, "name": "spring", "cost_per_click": money(1_000),
            "budget": money(1_000_000_000_000),
        });
        let create =
            async || trial.cluster.client.post_with_key("/v1/campaigns", &terms, Some(&campaign.to_string())).await;
        trial.until("the campaign is created", create).await.unwrap();
    }
    trial
}

/// The exit code, and the JSON result or else the error.
async fn run(binary: &Path, arguments: &[&str]) -> (i32, Value) {
    let output = Command::new(binary).args(arguments).arg("--output=json").kill_on_drop(true).output().await.unwrap();
    let complaint = || Value::from(String::from_utf8_lossy(&output.stderr).into_owned());
    (output.status.code().unwrap(), serde_json::from_slice(&output.stdout).unwrap_or_else(|_| complaint()))
}

async fn upgrade(trial: &Trial, arguments: &[&str]) -> (i32, Value) {
    let url = &trial.cluster.nodes.iter().find(|node| node.is_running()).unwrap().url;
    run(&this_build(), &[&["cluster", "upgrade", "--url", url.as_str()], arguments].concat()).await
}

async fn checked(trial: &Trial) -> Value {
    let (code, result) = upgrade(trial, &["check", "--wait-s=180"]).await;
    assert_eq!(code, 0, "{result}\n{}", trial.cluster.log_tails());
    result
}

async fn restart(trial: &mut Trial, id: u64, binary: &Path, environment: &[(&str, &str)]) {
    checked(trial).await;
    trial.cluster.node(id).unwrap().stop().await.unwrap();
    let (code, result) = upgrade(trial, &["check"]).await;
    assert!(code == 1 && result["refusals"].to_string().contains("quorum"), "{result}");
    let node = trial.cluster.node(id).unwrap();
    node.set_binary(binary.to_owned());
    node.start(environment).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
}

/// Watches for longer and longer, until the canary passes or fails. Returns the checks that failed.
async fn failed_checks(trial: &Trial, node: u64) -> Vec<String> {
    let canary = trial.cluster.nodes.iter().find(|process| process.id == node).unwrap();
    let requests = async {
        loop {
            join_all((0..20).map(|_| trial.cluster.client.get_from(&canary.url, "/v1/session"))).await;
            tokio::time::sleep(REQUEST_PAUSE).await;
        }
    };
    let mut watch_s = 5;
    let decided = trial.until("the canary passes or fails", async || {
        watch_s += 5;
        let (code, result) = upgrade(trial, &["canary", &node.to_string(), &format!("--watch-s={watch_s}")]).await;
        ensure!(code != 3, "{result}");
        let checks = result["checks"].as_array().unwrap_or_else(|| panic!("{result}")).iter();
        let failed = checks.filter(|check| check["outcome"] == "fail");
        let failed: Vec<String> = failed.map(|check| check["check"].as_str().unwrap().to_owned()).collect();
        assert_eq!(code, if failed.is_empty() { 0 } else { 2 }, "{result}");
        Ok(failed)
    });
    tokio::select! {
        () = requests => unreachable!("the requests do not end"),
        failed = decided => failed.unwrap(),
    }
}

async fn until_next_snapshot(trial: &Trial) {
    let applied = trial.view().await.unwrap().groups[0].applied;
    let snapshot = async || {
        let snapshot = trial.cluster.client.cluster().await?.groups[0].snapshot;
        ensure!(snapshot > applied, "the newest is of {snapshot:?}");
        Ok(())
    };
    trial.until("a further snapshot is written", snapshot).await.unwrap();
}

/// Each build opens the Raft log and the snapshots of the other.
#[tokio::test]
#[ignore = "long"]
async fn a_rolling_upgrade_from_the_last_release_is_rolled_back_repeated_and_finalised_and_loses_nothing() {
    let (old, new) = (last_release().await, this_build());
    let mut trial = cluster_of(&old).await;
    let config = trial.cluster.nodes[0].config().display().to_string();
    let read_runs = ["billing", "runs", "--config", config.as_str()];
    let load = trial.start_load(&LOAD).unwrap();
    assert_eq!(run(&old, &read_runs).await.0, 0);
    let (_, refused) = run(&new, &read_runs).await;
    assert!(refused.to_string().contains("migration"), "a subcommand that reads must not migrate: {refused}");
    until_next_snapshot(&trial).await;

    restart(&mut trial, 3, &new, &[]).await;
    assert_eq!(failed_checks(&trial, 3).await, [""; 0]);
    let (code, refused) = upgrade(&trial, &["finalize"]).await;
    assert!(code == 1 && refused.to_string().contains("the nodes must run one release"), "{refused}");
    for node in [2, 1] {
        restart(&mut trial, node, &new, &[]).await;
    }
    assert_eq!(checked(&trial).await["awaits_finalize"], true);
    trial.cluster.bill("run", "all", &[]).await.unwrap();
    until_next_snapshot(&trial).await;

    for node in 1..=3 {
        restart(&mut trial, node, &old, &[]).await;
    }
    trial.cluster.bill("run", "all", &[]).await.expect("the previous release bills on the new schema");

    for node in 1..=3 {
        restart(&mut trial, node, &new, &[]).await;
    }
    let finalized = async || {
        let (code, result) = upgrade(&trial, &["finalize"]).await;
        ensure!(code == 0, "{result}");
        Ok(())
    };
    trial.until("the upgrade is finalised", finalized).await.unwrap();
    restart(&mut trial, 2, &new, &[]).await;
    assert_eq!(checked(&trial).await["awaits_finalize"], false);
    assert_eq!(run(&old, &read_runs).await.0, 1, "the previous release refuses the database");

    let summary = load.end().await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
    trial.check_archive().await.unwrap();
}

#[tokio::test]
#[ignore = "long"]
async fn a_canary_that_miscounts_beside_the_last_release_fails() {
    let mut trial = cluster_of(&last_release().await).await;
    let load = trial.start_load(&LOAD).unwrap();
    restart(&mut trial, 3, &this_build(), &[("CLICKTALLY_BREAK", "identity")]).await;
    assert_eq!(failed_checks(&trial, 3).await, ["counting"]);
    restart(&mut trial, 3, &this_build(), &[("CLICKTALLY_BREAK", "spend-twice")]).await;
    assert_eq!(failed_checks(&trial, 3).await, ["state_hash"]);
    load.end().await.unwrap();
}

#[tokio::test]
#[ignore = "long"]
async fn a_canary_whose_state_differs_fails_by_its_hash() {
    let mut trial = cluster_of(&this_build()).await;
    assert_eq!(checked(&trial).await["awaits_finalize"], false, "a new cluster needs no finalising");
    let (code, idle) = upgrade(&trial, &["canary", "3", "--watch-s=0"]).await;
    assert_eq!((code, idle["outcome"].as_str()), (3, Some("inconclusive")), "{idle}");
    let load = trial.start_load(&LOAD).unwrap();
    restart(&mut trial, 3, &this_build(), &[]).await;
    assert_eq!(failed_checks(&trial, 3).await, [""; 0]);
    restart(&mut trial, 3, &this_build(), &[("CLICKTALLY_BREAK", "spend-twice")]).await;
    assert_eq!(failed_checks(&trial, 3).await, ["state_hash"]);
    load.end().await.unwrap();
}

//! The checks that do no harm to a cluster share one, and run side by side. Each uses ids of its own.

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use regex::Regex;
use tokio::process::Command;

use crate::programs::{PROJECT, printed};
use crate::text_ids;

#[tokio::test]
async fn harmless_checks_hold_on_one_cluster() {
    // No leader is lost meanwhile, however busy the machine is.
    let options = ClusterOptions { node_lease_ms: Some(10_000), ..ClusterOptions::default() };
    let mut trial = Trial::prepare(options).await.unwrap();
    trial.cluster.start().await.unwrap();
    // First, before any click.
    every_metric_of_an_alert_has_a_series(&trial).await;
    tokio::join!(
        text_ids::clicks_and_questions_are_understood_in_the_spellings_of_their_senders(&trial),
        text_ids::a_node_shows_each_change_of_the_catalogue_that_it_has_acknowledged(&trial),
        text_ids::two_texts_with_one_id_are_never_added_together(&trial),
        jobs_run_and_are_counted(&trial),
        responses_are_counted_by_route(&trial),
    );
    // Last, when the most metrics have a series.
    metrics_and_columns_of_every_release_are_still_offered(&trial).await;
}

async fn every_metric_of_an_alert_has_a_series(trial: &Trial) {
    let alerts = std::fs::read_to_string(format!("{PROJECT}/deploy/monitoring/alerts.yml")).unwrap();
    let names = Regex::new(r"\b(clicktally|process)_\w+").unwrap();
    for url in &trial.cluster.client.urls {
        let has_all = async || {
            let page = reqwest::get(format!("{url}/metrics")).await?.text().await?;
            for name in names.find_iter(&alerts).map(|name| name.as_str()) {
                let has_series = page.lines().any(|line| line.split(['{', ' ']).next() == Some(name));
                anyhow::ensure!(has_series, "{name} has none: add it to api/src/operations/zero_series.rs");
            }
            Ok(())
        };
        eventually("every metric of an alert has a series", HANG_MAX, has_all).await.unwrap();
    }
}

async fn responses_are_counted_by_route(trial: &Trial) {
    let url = format!("{}/page/0/absent.js", trial.cluster.client.urls[0]);
    assert_eq!(reqwest::get(url).await.unwrap().status(), 404);
    let labels = r#"class="4xx",method="GET",route="/page/{version}/{file}""#;
    assert_eq!(trial.metric("clicktally_http_responses_total", labels).await.unwrap(), 1.0);
}

async fn jobs_run_and_are_counted(trial: &Trial) {
    for job in
        ["postgresql heartbeat", "roll-ups", "log topics", "archive lag", "reconciliation metrics", "scorer", "scoring"]
    {
        let has_run = async || {
            let runs = trial.metric("clicktally_job_runs_total", &format!("name=\"{job}\",outcome=\"ok\"")).await?;
            anyhow::ensure!(runs > 0.0, "it has not");
            Ok(())
        };
        eventually(&format!("the job {job} has run"), HANG_MAX, has_run).await.unwrap();
    }
}

async fn metrics_and_columns_of_every_release_are_still_offered(trial: &Trial) {
    let mut check = Command::new(format!("{PROJECT}/chaos-tests/releases/offers.py"));
    check.args(["check", "--url", &trial.cluster.client.urls[0], "--database", &trial.services.postgres.url()]);
    printed(&mut check).await;
}

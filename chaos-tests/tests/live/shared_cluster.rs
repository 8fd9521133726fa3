//! The checks that do no harm to a cluster share one, and run side by side. Each uses ids of its own.

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use tokio::process::Command;

use crate::programs::{PROJECT, printed};
use crate::text_ids;

#[tokio::test]
async fn harmless_checks_hold_on_one_cluster() {
    // No leader is lost meanwhile, however busy the machine is.
    let options = ClusterOptions { node_lease_ms: Some(10_000), ..ClusterOptions::default() };
    let mut trial = Trial::prepare(options).await.unwrap();
    trial.cluster.start().await.unwrap();
    tokio::join!(
        text_ids::clicks_and_questions_are_understood_in_the_spellings_of_their_senders(&trial),
        text_ids::a_node_shows_each_change_of_the_catalogue_that_it_has_acknowledged(&trial),
        text_ids::two_texts_with_one_id_are_never_added_together(&trial),
        jobs_run_and_are_counted(&trial),
    );
    // Last, when the most metrics have a series.
    metrics_and_columns_of_every_release_are_still_offered(&trial).await;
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

//! What an operator does where the log itself stops counting. After that counts, archive and reconciliation go on.

use std::collections::BTreeMap;

use clicktally_agent::load::LoadSummary;
use clicktally_chaos_tests::checks::{self, ct1_conservation};
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually, eventually_by_progress};
use clicktally_chaos_tests::oracle::{self, Counts, Recount};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::click_log::RAW_CLICKS;
use rdkafka::admin::AdminOptions;
use rdkafka::{Offset, TopicPartitionList};
use serde_json::Value;

use crate::backup::succeed;

/// Runs `clicktally cluster …` as an operator who signs.
async fn operate(trial: &Trial, arguments: &[&str]) -> anyhow::Result<String> {
    let output = tokio::process::Command::new(binary_beside_this_program()?)
        .args(["cluster", "--url", &trial.cluster.nodes[0].url])
        .args(arguments)
        .args(["--by", "eve", "--reason", "the disk is lost"])
        .output()
        .await?;
    let said = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{arguments:?}: {said}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

async fn log_ends(trial: &Trial) -> Vec<u64> {
    let bootstrap = trial.services.kafka.bootstrap();
    tokio::task::spawn_blocking(move || oracle::end_offsets(&bootstrap, RAW_CLICKS)).await.unwrap().unwrap()
}

async fn lose_all_records(trial: &Trial) {
    let admin = trial.services.log().admin().unwrap();
    let mut lost = TopicPartitionList::new();
    for shard in 0..16 {
        lost.add_partition_offset(RAW_CLICKS, shard, Offset::End).unwrap();
    }
    admin.delete_records(&lost, &AdminOptions::new()).await.unwrap();
}

/// Waits until the stream's counts are those of all loads together, and the archive is as long as the log.
async fn check_counts_and_archive(trial: &Trial, loads: &[&LoadSummary]) {
    let mut expected = Counts::new();
    for line in loads.iter().flat_map(|load| load.tally.expected()) {
        *expected.entry((line.ad_id, line.minute)).or_default() += line.clicks;
    }
    let counted = async || {
        let counted = trial.stream_counts().await?;
        checks::require_none(&ct1_conservation::check(&expected, &counted))
    };
    let counted = eventually_by_progress("all clicks of all loads are counted", counted).await;
    counted.unwrap_or_else(|error| panic!("{error:#}\n{}", trial.cluster.log_tails()));
    let ends: BTreeMap<u16, u64> = (0..).zip(log_ends(trial).await).collect();
    eventually_by_progress("the archive reaches the end of the log", async || {
        let archived = trial.database.archived_to().await?;
        anyhow::ensure!(archived == ends, "{archived:?} of {ends:?}");
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap_or_else(|error| panic!("{error:#}\n{}", trial.cluster.log_tails()));
    assert_eq!(trial.database.archive_breaks().await.unwrap(), 0);
}

/// Bills all days, and returns what the reconciliation of each says. It fails if one pages.
async fn reconcile(trial: &Trial) -> Vec<Value> {
    trial.cluster.bill("run", "all", &[]).await.unwrap();
    let said = trial.cluster.bill("reconcile", "all", &["--output", "json"]).await.unwrap();
    said.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test]
#[ignore = "long"]
async fn halted_shards_go_on_where_an_operator_says_and_the_reconciliation_names_the_gap() {
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    let before = trial.load_backlog().await.unwrap();
    trial.cluster.start().await.unwrap();
    trial.settle_and_check(&before).await.unwrap();
    trial.check_archive().await.unwrap();
    trial.cluster.stop().await.unwrap();
    trial.start_log_load(&[]).unwrap().end().await.unwrap();
    // Retention overtakes the shards while no node runs.
    lose_all_records(&trial).await;
    let starts = log_ends(&trial).await;
    trial.cluster.start().await.unwrap();

    for (shard, start) in starts.iter().enumerate() {
        let (shard, start) = (shard.to_string(), start.to_string());
        // A shard that is not halted yet is not skipped.
        eventually("a shard goes on", HANG_MAX, async || operate(&trial, &["skip", &shard, &start]).await)
            .await
            .unwrap_or_else(|error| panic!("{error:#}\n{}", trial.cluster.log_tails()));
    }
    let repeated = operate(&trial, &["skip", "3", &(starts[3] + 1).to_string()]).await;
    assert!(repeated.is_err(), "a shard that counts has nothing to skip");

    let after = trial.load(&[]).await.unwrap();
    check_counts_and_archive(&trial, &[&before, &after]).await;
    let days = reconcile(&trial).await;
    let gaps: Vec<&Value> = days.iter().flat_map(|day| day["gaps"].as_array().unwrap()).collect();
    assert!(gaps.len() >= 16 && gaps.iter().all(|gap| gap["decided_by"] == "eve"), "{gaps:?}");
    assert!(days.iter().all(|day| day["unexplained"] == 0), "{days:?}");
}

#[tokio::test]
#[ignore = "long"]
async fn a_halted_archiver_goes_on_once_a_repair_has_completed_its_manifest() {
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    let before = trial.load_backlog().await.unwrap();
    trial.cluster.start().await.unwrap();
    trial.settle_and_check(&before).await.unwrap();
    trial.check_archive().await.unwrap();
    trial.cluster.stop().await.unwrap();
    // As in an older copy of PostgreSQL. The role turns off the triggers that guard the manifest.
    let forget = "SET session_replication_role = replica;
                  DELETE FROM billing.archive_manifest WHERE stream = 'clicks' AND shard = 0";
    let pool = sqlx::PgPool::connect(&trial.services.postgres.url()).await.unwrap();
    assert!(sqlx::raw_sql(forget).execute(&pool).await.unwrap().rows_affected() > 0);
    lose_all_records(&trial).await;
    trial.cluster.start().await.unwrap();
    let is_halted = async || {
        let view = trial.cluster.client.get("/v1/cluster").await?;
        anyhow::ensure!(view["halted"].as_array().unwrap().iter().any(|halt| halt["part"] == "archive"), "it works");
        Ok(())
    };
    trial.until("the archive is halted", is_halted).await.unwrap();

    succeed(&trial, &["archive", "repair"]).await;
    let after = trial.load(&[]).await.unwrap();
    check_counts_and_archive(&trial, &[&before, &after]).await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_topic_that_was_made_again_is_counted_from_its_beginning_once_an_operator_adopts_it() {
    adopt_a_new_topic("direct").await;
}

#[tokio::test]
#[ignore = "long"]
async fn librdkafka_counts_an_adopted_topic_too() {
    adopt_a_new_topic("librdkafka").await;
}

async fn adopt_a_new_topic(fetch: &str) {
    let settings = format!("log.fetch = '{fetch}'");
    let options = ClusterOptions { groups: 2, settings, ..ClusterOptions::soon_final() };
    let mut trial = Trial::prepare(options).await.unwrap();
    trial.cluster.start().await.unwrap();
    let before = trial.load(&[]).await.unwrap();
    trial.settle_and_check(&before).await.unwrap();
    trial.check_archive().await.unwrap();
    let (archived_before, _) = trial.database.archived_rows().await.unwrap();

    trial.services.delete_topics(&[RAW_CLICKS]).await.unwrap();
    eventually("the topic is there again", HANG_MAX, async || trial.make_topics().await).await.unwrap();
    let url = &trial.cluster.nodes[0].url;
    eventually("a shard names the cure", HANG_MAX, async || {
        let halted = trial.cluster.client.get_from(url, "/v1/cluster").await?["halted"].to_string();
        anyhow::ensure!(halted.contains("clicktally cluster adopt-log"), "{halted}");
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap_or_else(|error| panic!("{error:#}\n{}", trial.cluster.log_tails()));
    let said = operate(&trial, &["adopt-log"]).await.unwrap();
    assert!(said.contains("from its beginning"), "{said}");
    let repeated = operate(&trial, &["adopt-log"]).await.unwrap();
    assert!(repeated.contains("already"), "{repeated}");

    let after = trial.load(&[]).await.unwrap();
    check_counts_and_archive(&trial, &[&before, &after]).await;
    let bootstrap = trial.services.kafka.bootstrap();
    let recount = tokio::task::spawn_blocking(move || Recount::of_log(&bootstrap)).await.unwrap().unwrap();
    let (archived, _) = trial.database.archived_rows().await.unwrap();
    assert_eq!(archived, archived_before + recount.clicks_in_log, "both topics are archived, each once");
    trial.until_final(&after).await.unwrap();
    let days = reconcile(&trial).await;
    assert!(days.iter().all(|day| day["unexplained"] == 0), "{days:?}");
}

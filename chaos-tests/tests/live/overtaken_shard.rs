//! Retention overtakes a shard: its records are in the archive, and no longer in the log.

use clicktally_chaos_tests::checks::{ct1_conservation, ct2_offset_chain, require_none};
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::eventually_by_progress;
use clicktally_chaos_tests::oracle::{self, Counts};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::click_log::RAW_CLICKS;
use rdkafka::admin::AdminOptions;
use rdkafka::{Offset, TopicPartitionList};

const HELD_SHARD: i32 = 5;

#[tokio::test]
#[ignore = "long"]
async fn a_shard_counts_from_the_archive_what_the_log_has_lost() {
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    let hold = trial.folder().join("hold");
    std::fs::write(&hold, "").unwrap();
    let setting = format!("shard.drain/{HELD_SHARD}:{}", hold.display());
    trial.cluster.nodes[0].start(&[("CLICKTALLY_HOLD", &setting)]).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let summary = trial.load(&[]).await.unwrap();
    trial.check_archive().await.unwrap();
    let held = trial.view().await.unwrap().shards()[&u16::try_from(HELD_SHARD).unwrap()].clone();
    assert_eq!(held.committed_offset, 0, "the shard was held back");

    let admin = trial.services.log().admin().unwrap();
    let mut cut = TopicPartitionList::new();
    cut.add_partition_offset(RAW_CLICKS, HELD_SHARD, Offset::End).unwrap();
    admin.delete_records(&cut, &AdminOptions::new()).await.unwrap();
    // A running node has fetched some of them already.
    trial.cluster.nodes[0].kill().await;
    trial.cluster.start().await.unwrap();

    let expected: Counts = summary.tally.expected().map(|line| ((line.ad_id, line.minute), line.clicks)).collect();
    eventually_by_progress("every click is counted", async || {
        let clicks: u64 = trial.stream_counts().await?.values().sum();
        anyhow::ensure!(clicks >= summary.counted, "{clicks} of {} clicks are there", summary.counted);
        anyhow::Ok(())
    })
    .await
    .unwrap_or_else(|error| panic!("{error:#}\n{}", trial.cluster.log_tails()));
    require_none(&ct1_conservation::check(&expected, &trial.stream_counts().await.unwrap())).unwrap();
    trial.cluster.nodes[0].until_logged("counting them from the archive").await.unwrap();
    // The shard goes on in the log.
    trial.load(&["--seed=2"]).await.unwrap();
    let bootstrap = trial.services.kafka.bootstrap();
    let ends = tokio::task::spawn_blocking(move || oracle::end_offsets(&bootstrap, RAW_CLICKS)).await.unwrap().unwrap();
    eventually_by_progress("all shards have read to the end of the log", async || {
        require_none(&ct2_offset_chain::check_read_to_end(&trial.view().await?, &ends))
    })
    .await
    .unwrap();
}

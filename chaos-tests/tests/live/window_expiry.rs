//! `window_counts` expires. A window writer that was away for too long learns it, and its rows come from the archive.

use std::time::Duration;

use anyhow::ensure;
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::trial::Trial;
use clicktally_database::{AdvisoryLock, Database};
use clicktally_kafka::TopicAdmin;
use clicktally_proto::click_log::WINDOW_COUNTS;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::shard_key::Partitioner;
use rdkafka::admin::AdminOptions;
use rdkafka::consumer::Consumer;
use rdkafka::{Offset, TopicPartitionList};

const DAY_S: u64 = 24 * 3_600;

#[tokio::test]
async fn rows_that_kafka_has_deleted_unread_come_from_the_archive() {
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    // The topic exists already, with another retention.
    trial.make_topics().await.unwrap();
    let behind = format!("--behind-s={}", SystemClock.now_ms() / 1_000 % DAY_S + DAY_S * 3 / 2);
    let old = ["--http-percent=0", &behind, "--span-s=120", "--rate=0", "--beyond-horizon-percent=0"];
    let right = trial.load(&old).await.unwrap().unique_valid.cast_signed();
    let database = Database::connect(&trial.services.postgres.url()).await.unwrap();
    let writer = database.lock(AdvisoryLock::WindowWriter).await.unwrap();
    let settings = [("CLICKTALLY_LOG__WINDOW_COUNTS_DAYS", "3"), ("CLICKTALLY_POSTGRES__DISK_GIB", "1")];
    trial.cluster.start_nodes(&settings).await.unwrap();

    let (log, reader) = (trial.services.log(), trial.services.log().metadata_reader().unwrap());
    let topics = TopicAdmin::new(log.clone(), Partitioner::new(1), None);
    let expires_and_has_rows = async || {
        let found = &topics.settings().await?[WINDOW_COUNTS];
        ensure!(
            found["cleanup.policy"] == "compact,delete" && found["retention.ms"] == (3 * DAY_S * 1_000).to_string()
        );
        ensure!(
            reader.fetch_watermarks(WINDOW_COUNTS, 0, Duration::from_secs(5))?.1 > 0
                && !trial.database.archived_days().await?.is_empty()
        );
        Ok(())
    };
    trial.until("the topic expires, and has rows", expires_and_has_rows).await.unwrap();
    let mut ends = TopicPartitionList::new();
    ends.add_partition_offset(WINDOW_COUNTS, 0, Offset::End).unwrap();
    log.admin().unwrap().delete_records(&ends, &AdminOptions::new()).await.unwrap();
    drop(writer);

    let is_whole = async || {
        let reported: i64 = trial.database.ad_minutes().await?.iter().map(|row| row.clicks).sum();
        ensure!(reported == right, "{reported} of {right}");
        Ok(())
    };
    trial.until("reports have every click", is_whole).await.unwrap();
    let pool = sqlx::PgPool::connect(&trial.services.postgres.url()).await.unwrap();
    let reason: String = sqlx::query_scalar("SELECT reason FROM reports.recalculation").fetch_one(&pool).await.unwrap();
    assert_eq!(reason, "Kafka had deleted unread windows, or lost clicks are back");
    for store in ["node", "postgres", "kafka"] {
        for metric in ["clicktally_store_bytes", "clicktally_store_free_bytes"] {
            assert!(trial.metric(metric, store).await.unwrap() > 0.0, "{metric} of {store}");
        }
    }
}

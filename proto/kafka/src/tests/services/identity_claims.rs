//! A raw topic that is deleted and made again has another id, and its records are not those of the former one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use clicktally_embedded::{Kafka, KafkaOptions};
use clicktally_proto::click_log::{ClickLog, LogError, RAW_CLICKS};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::fetch_response::PartitionData;
use rdkafka::admin::AdminOptions;
use uuid::Uuid;

use super::log_claims::{SHARD, read, records};
use super::scripted_broker::ScriptedBroker;
use super::settings;
use crate::{FetchBy, KafkaConnection, KafkaLog};

const OTHER_SHARD: ShardId = ShardId(SHARD.0 + 1);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_fails_when_its_topic_is_made_again_however_long_the_new_one_is() {
    let dir = tempfile::tempdir().unwrap();
    let kafka = Kafka::start(KafkaOptions::for_tests(dir.path())).await.unwrap();
    let connect = || KafkaLog::connect(settings(kafka.bootstrap(), 1, FetchBy::Direct)).unwrap();
    let log = connect();
    log.ensure_topics().await.unwrap();
    let counted = log.log_id().await.unwrap().expect("this broker gives ids");
    assert_eq!(log.log_id().await, Ok(Some(counted)));
    log.publish(records(SHARD, 0..10)).await.unwrap();
    let mut reader = log.open(SHARD, 0, None).unwrap();
    read(&mut *reader, 10).await.unwrap();
    // These know the leaders, and fetch nothing while the topic is made again.
    let idle = [connect(), connect()];
    for log in &idle {
        read(&mut *log.open(SHARD, 0, None).unwrap(), 10).await.unwrap();
    }

    let admin = KafkaConnection::plaintext(kafka.bootstrap()).admin().unwrap();
    admin.delete_topics(&[RAW_CLICKS], &AdminOptions::new()).await.unwrap();
    // The broker learns of it a moment later.
    while log.log_id().await.is_ok() {}
    // The reader's position, 10, lies within the new topic.
    let other = connect();
    other.ensure_topics().await.unwrap();
    other.publish(records(SHARD, 0..30)).await.unwrap();
    other.publish(records(OTHER_SHARD, 0..30)).await.unwrap();
    let found = other.log_id().await.unwrap().unwrap();
    let error = read(&mut *reader, 1).await.unwrap_err();
    assert_eq!(error, LogError::OtherLog { counted, found });
    for (log, offset) in idle.iter().zip([10, 40]) {
        let mut reader = log.open(OTHER_SHARD, offset, None).unwrap();
        assert_eq!(read(&mut *reader, 1).await.unwrap_err(), error, "a reader that missed the deletion, at {offset}");
    }
    drop(reader);
    let mut reader = log.open(SHARD, 10, None).unwrap();
    assert_eq!(read(&mut *reader, 1).await.unwrap_err(), error, "also a reader that is opened later");
    drop(reader);
    let mut reader = log.open(SHARD, 10, Some(counted)).unwrap();
    assert_eq!(read(&mut *reader, 1).await.unwrap_err(), error, "and one that names the former topic");
    drop(reader);

    // The same process reads the new topic once it is told to.
    let mut reader = log.open(SHARD, 0, Some(found)).unwrap();
    read(&mut *reader, 30).await.unwrap();
}

/// Kafka 2.8 and 3.0 give topics ids, and fetch only by name.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_fetches_by_name_is_asked_for_the_id_before_an_offset_counts_as_lost() {
    let id = Arc::new(AtomicU8::new(1));
    let shown = Arc::clone(&id);
    let broker = ScriptedBroker::start(
        move |leaders| leaders.topics[0].topic_id = Uuid::from_bytes([shown.load(Ordering::SeqCst); 16]),
        move |_| {
            id.store(2, Ordering::SeqCst);
            PartitionData::default().with_error_code(ResponseError::OffsetOutOfRange.code())
        },
    );
    let log = KafkaLog::connect(settings(broker.await.address, 1, FetchBy::Direct)).unwrap();
    let error = read(&mut *log.open(SHARD, 10, None).unwrap(), 1).await.unwrap_err();
    assert_eq!(error, LogError::OtherLog { counted: LogId([1; 16]), found: LogId([2; 16]) });
}

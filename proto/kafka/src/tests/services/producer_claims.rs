//! What the direct producer promises: a record is in the log, or its caller gets it back.

use std::ops::Range;
use std::time::Duration;

use clicktally_embedded::{Kafka, KafkaOptions};
use clicktally_proto::click_log::{ClickLog, OutRecord, RAW_CLICKS};
use clicktally_proto::identity::shard_key::{GroupId, Partitioner, ShardId};
use futures::future::join_all;
use rdkafka::mocking::MockCluster;
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

use super::log_claims::{PATIENCE, SHARD, read, records};
use super::{has_passed_in_its_own_process, settings};
use crate::{DirectProducer, FetchBy, KafkaConnection, KafkaLog};

fn of_each_shard(numbers: Range<u64>) -> Vec<OutRecord> {
    ShardId::of_group(GroupId(0)).flat_map(|shard| records(shard, numbers.clone())).collect()
}

/// Offers what comes back again, until all is acknowledged.
pub(crate) async fn write_all(producer: &DirectProducer, mut left: Vec<OutRecord>) {
    let writing = async {
        while !left.is_empty() {
            left = producer.write(left).await.unwrap();
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, writing).await.expect("the producer finds the leaders");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_readers_find_what_many_callers_wrote_at_once() {
    const CALLERS: u64 = 200;
    let dir = tempfile::tempdir().unwrap();
    let kafka = Kafka::start(KafkaOptions::for_tests(dir.path())).await.unwrap();
    let logs = [FetchBy::Direct, FetchBy::Librdkafka]
        .map(|fetch| KafkaLog::connect(settings(kafka.bootstrap(), 1, fetch)).unwrap());
    logs[0].ensure_topics().await.unwrap();
    let producer = DirectProducer::new(KafkaConnection::plaintext(kafka.bootstrap()), RAW_CLICKS);
    // The first batch of each shard is too small to be compressed. The others fill several requests.
    let of_caller = |caller: u64| {
        let padding = if caller % 50 == 1 { 100_000 } else { caller as usize };
        let pad = |record: OutRecord| OutRecord { value: [record.value, vec![b' '; padding]].concat(), ..record };
        of_each_shard(2 * caller..2 * caller + 2).into_iter().map(pad).collect::<Vec<_>>()
    };
    write_all(&producer, of_caller(0)).await;
    for left in join_all((1..CALLERS).map(|caller| producer.write(of_caller(caller)))).await {
        assert_eq!(left, Ok(Vec::new()));
    }
    let sent: Vec<OutRecord> = (0..CALLERS).flat_map(of_caller).collect();
    for (log, shard) in logs.iter().flat_map(|log| ShardId::of_group(GroupId(0)).map(move |shard| (log, shard))) {
        assert_eq!(log.end_offset(shard).await.unwrap(), 2 * CALLERS);
        let seen = read(&mut *log.open(shard, 0, None).unwrap(), 2 * CALLERS as usize).await.unwrap();
        let own = sent.iter().filter(|record| record.partition == Some(shard.partition()));
        let (mut seen, mut own): (Vec<_>, Vec<_>) =
            seen.iter().zip(own).map(|(seen, own)| (&seen.1, &own.value)).unzip();
        seen.sort();
        own.sort();
        assert!(seen == own, "shard {shard:?} has other records");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_broker_does_not_acknowledge_comes_back() {
    if has_passed_in_its_own_process() {
        return;
    }
    let brokers = MockCluster::new(2).unwrap();
    let partitions = Partitioner::new(1).partitions();
    brokers.create_topic(RAW_CLICKS, partitions, 2).unwrap();
    (0..partitions).for_each(|partition| brokers.partition_leader(RAW_CLICKS, partition, Some(1)).unwrap());
    let producer = DirectProducer::new(KafkaConnection::plaintext(brokers.bootstrap_servers()), RAW_CLICKS);
    assert_eq!(producer.write(of_each_shard(0..1)).await, Ok(of_each_shard(0..1)), "no leader is known yet");
    write_all(&producer, of_each_shard(0..1)).await;

    // One refused request has the records of all partitions.
    brokers.request_errors(RDKafkaApiKey::Produce, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS]);
    assert_eq!(producer.write(of_each_shard(1..2)).await, Ok(of_each_shard(1..2)));
    write_all(&producer, of_each_shard(1..2)).await;

    brokers.partition_leader(RAW_CLICKS, SHARD.partition(), Some(2)).unwrap();
    assert_eq!(producer.write(of_each_shard(2..3)).await, Ok(records(SHARD, 2..3)), "the leader has moved");
    write_all(&producer, records(SHARD, 2..3)).await;

    brokers.broker_down(2).unwrap();
    assert_eq!(producer.write(of_each_shard(3..4)).await, Ok(records(SHARD, 3..4)), "the other broker goes on");
    brokers.broker_up(2).unwrap();
    write_all(&producer, records(SHARD, 3..4)).await;

    let log = KafkaLog::connect(settings(brokers.bootstrap_servers(), 1, FetchBy::Direct)).unwrap();
    for shard in ShardId::of_group(GroupId(0)) {
        assert_eq!(log.end_offset(shard).await.unwrap(), 4);
    }
}

/// The leader moves before each write, so that whatever the direct producer has learned is wrong.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_library_writes_what_comes_back() {
    let brokers = MockCluster::new(2).unwrap();
    brokers.create_topic(RAW_CLICKS, Partitioner::new(1).partitions(), 2).unwrap();
    let log = KafkaLog::connect(settings(brokers.bootstrap_servers(), 1, FetchBy::Direct)).unwrap();
    for (number, leader) in (0..).zip([1, 2, 1, 2]) {
        brokers.partition_leader(RAW_CLICKS, SHARD.partition(), Some(leader)).unwrap();
        let written = parking_lot::Mutex::new(Vec::new());
        let on_written = |partition: i32| written.lock().push(partition);
        log.publish_clicks_reporting(records(SHARD, number..number + 1), &on_written).await.unwrap();
        assert_eq!(*written.lock(), [SHARD.partition()]);
    }
    assert_eq!(log.end_offset(SHARD).await.unwrap(), 4);
}

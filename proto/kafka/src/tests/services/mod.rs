//! The log adapter on real Kafka, with both readers, and on brokers that misbehave by script.

mod identity_claims;
mod log_claims;
mod producer_claims;
mod production_claims;
mod reader_claims;
mod recovery_claims;
mod scripted_broker;
mod secure_claims;
mod transaction_claims;
mod wire_faults;

use clicktally_embedded::{Kafka, KafkaOptions};
use clicktally_proto::click_log::{ClickLog, LogError, RAW_CLICKS};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use futures::future::join_all;
use rdkafka::admin::{AdminOptions, AlterConfig, ResourceSpecifier};
use rdkafka::mocking::MockCluster;
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

use self::log_claims::{SHARD, a_write_without_an_answer_may_be_repeated, records};
use self::production_claims::until;
use crate::direct::Describer;
use crate::{FetchBy, KafkaConnection, KafkaLog, KafkaLogSettings, RetentionTurn, TopicAdmin};

fn settings(brokers: String, groups: u16, fetch: FetchBy) -> KafkaLogSettings {
    let connection = KafkaConnection::plaintext(brokers);
    KafkaLogSettings { connection, partitioner: Partitioner::new(groups), replication: None, fetch }
}

/// Runs the calling test in a child process, unless this is that process. `broker_down` closes a port and binds it
/// again, and aborts if another test is just starting a program, which holds a copy of the socket until its `exec`.
fn has_passed_in_its_own_process() -> bool {
    const CHILD: &str = "CLICKTALLY_TEST_ALONE";
    if std::env::var_os(CHILD).is_some() {
        return false;
    }
    let mut child = std::process::Command::new(std::env::current_exe().unwrap());
    let output = child.args(["--exact", std::thread::current().name().unwrap()]).env(CHILD, "1").output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && printed.contains(" 1 passed"), "{printed}");
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_raw_topic_of_another_cluster_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let kafka = Kafka::start(KafkaOptions::for_tests(dir.path())).await.unwrap();
    let log = KafkaLog::connect(settings(kafka.bootstrap(), 1, FetchBy::Direct)).unwrap();
    log.ensure_topics().await.unwrap();
    log.ensure_topics().await.expect("topics that exist are fine");
    another_number_of_partitions_is_refused_with_the_remedy(&kafka).await;
    topics_that_are_taken_over_have_no_retention_and_keep_the_longest_period(&kafka).await;
    a_setting_that_loses_clicks_is_refused_with_the_command_that_cures_it(&kafka).await;
}

async fn topics_that_are_taken_over_have_no_retention_and_keep_the_longest_period(kafka: &Kafka) {
    let connection = KafkaConnection::plaintext(kafka.bootstrap()).with_topic_prefix("kept.");
    let settings = KafkaLogSettings { connection: connection.clone(), ..settings(String::new(), 1, FetchBy::Direct) };
    let log = KafkaLog::connect(settings).unwrap();
    log.ensure_topics().await.unwrap();
    let describer = Describer::new(connection.clone());
    for (kept_days, period_days) in [(0, 7), (30, 30), (8, 30)] {
        let admin = TopicAdmin::new(connection.clone().with_kept_days(kept_days), Partitioner::new(1), None);
        admin.retain_archived_topics(RetentionTurn { is_finalized: true, ..RetentionTurn::default() }).await.unwrap();
        until(async || {
            describer.settings(&[RAW_CLICKS]).await.unwrap()[RAW_CLICKS]["retention.ms"] == "-1"
                && log.topic_settings().await.unwrap()[RAW_CLICKS]["retention.ms"] == (period_days * DAY_MS).to_string()
        })
        .await;
    }
    assert_eq!(log.check_topics().await, Ok(()));
}

async fn a_setting_that_loses_clicks_is_refused_with_the_command_that_cures_it(kafka: &Kafka) {
    let log = KafkaLog::connect(settings(kafka.bootstrap(), 1, FetchBy::Direct)).unwrap();
    let admin = KafkaConnection::plaintext(kafka.bootstrap()).admin().unwrap();
    let raw = ResourceSpecifier::Topic(RAW_CLICKS);
    let wrong = [
        ("message.timestamp.type", "CreateTime", "LogAppendTime"),
        ("cleanup.policy", "compact", "delete"),
        ("retention.ms", "60000", "604800000"),
        ("retention.bytes", "1000000", "-1"),
        ("max.message.bytes", "1000", "4259840"),
        ("min.insync.replicas", "2", ""),
    ];
    for (key, value, cure) in wrong {
        admin.alter_configs(&[AlterConfig::new(raw).set(key, value)], &AdminOptions::new()).await.unwrap();
        // The broker applies a new setting a moment later.
        let mut error = None;
        for _ in 0..100 {
            error =
                log.check_topics().await.err().filter(|error| error.to_string().contains(&format!("{key}={value}")));
            if error.is_some() {
                break;
            }
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
        let error = error.unwrap_or_else(|| panic!("{key}={value} is not refused"));
        assert!(
            matches!(&error, LogError::Fatal(text) if cure.is_empty() || text.contains(&format!("--add-config {key}={cure}"))),
            "{error}"
        );
    }
}

async fn another_number_of_partitions_is_refused_with_the_remedy(kafka: &Kafka) {
    let log = KafkaLog::connect(settings(kafka.bootstrap(), 2, FetchBy::Direct)).unwrap();
    let error = log.ensure_topics().await.unwrap_err();
    assert!(matches!(&error, LogError::Fatal(text) if text.contains("cluster.groups")), "{error}");
    let error = log.check_topics().await.expect_err("a running node looks at the partitions, too");
    assert!(matches!(&error, LogError::Fatal(text) if text.contains("has 16 partitions")), "{error}");
}

/// The broker claims to hold a record that it has never seen, and the client library takes that for a success.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acknowledgement_without_an_offset_does_not_count() {
    let broker = MockCluster::new(1).unwrap();
    broker.create_topic(RAW_CLICKS, Partitioner::new(1).partitions(), 1).unwrap();
    let log = KafkaLog::connect(settings(broker.bootstrap_servers(), 1, FetchBy::Direct)).unwrap();
    log.publish(records(SHARD, 0..1)).await.unwrap();
    let lose_the_place = || {
        let error = RDKafkaRespErr::RD_KAFKA_RESP_ERR_DUPLICATE_SEQUENCE_NUMBER;
        broker.request_errors(RDKafkaApiKey::Produce, &[error]);
    };
    lose_the_place();
    let published = log.publish(records(SHARD, 1..2)).await;
    assert!(matches!(published, Err(LogError::Unavailable(_))), "{published:?}");
    log.publish(records(SHARD, 1..2)).await.unwrap();
    assert_eq!(log.end_offset(SHARD).await.unwrap(), 2, "the repeat is in the log");
    lose_the_place();
    a_write_without_an_answer_may_be_repeated(&log, SHARD).await;
}

/// An idempotent producer fails for good when it is refused a producer id.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_that_failed_for_good_is_replaced() {
    let broker = MockCluster::new(1).unwrap();
    broker.create_topic(RAW_CLICKS, Partitioner::new(1).partitions(), 1).unwrap();
    let refusal = RDKafkaRespErr::RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED;
    broker.request_errors(RDKafkaApiKey::InitProducerId, &[refusal]);
    let log = KafkaLog::connect(settings(broker.bootstrap_servers(), 1, FetchBy::Direct)).unwrap();
    let published = log.publish(records(SHARD, 0..1)).await;
    assert!(matches!(&published, Err(LogError::Fatal(why)) if why.contains("right Write")), "{published:?}");
    log.publish(records(SHARD, 0..1)).await.expect("another producer has taken its place");
    assert_eq!(log.end_offset(SHARD).await.unwrap(), 1);
}

/// Callers share their requests, and the client library fails a whole request for one partition.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_shard_gets_its_own_end_also_while_the_leader_of_another_one_is_down() {
    const SHARDS: u16 = 4;
    if has_passed_in_its_own_process() {
        return;
    }
    let brokers = MockCluster::new(2).unwrap();
    brokers.create_topic(RAW_CLICKS, SHARDS.into(), 2).unwrap();
    for shard in 0..SHARDS {
        brokers.partition_leader(RAW_CLICKS, shard.into(), Some(if shard == 1 { 2 } else { 1 })).unwrap();
    }
    let log = KafkaLog::connect(settings(brokers.bootstrap_servers(), 1, FetchBy::Direct)).unwrap();
    for shard in 0..SHARDS {
        log.publish(records(ShardId(shard), 0..u64::from(shard) + 1)).await.unwrap();
    }
    let ends = async || {
        let ends = join_all((0..SHARDS).map(|shard| log.end_offset(ShardId(shard)))).await;
        ends.into_iter().map(Result::ok).collect::<Vec<_>>()
    };
    // The first questions are asked alone.
    for _ in 0..2 {
        assert_eq!(ends().await, [Some(1), Some(2), Some(3), Some(4)]);
    }
    brokers.broker_down(2).unwrap();
    assert_eq!(ends().await, [Some(1), None, Some(3), Some(4)]);
}

//! Clients of the library come back after a broker has restarted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clicktally_proto::click_log::RAW_CLICKS;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::RDKafkaErrorCode;

use super::scripted_broker::{ScriptedBroker, answer};
use crate::KafkaConnection;
use crate::connection::Destination;

const MOMENT: Duration = Duration::from_millis(500);

/// Only then does it turn to the configured brokers again. A library that is built with CMake never notices.
#[test]
fn a_client_notices_that_all_brokers_are_down() {
    let client = KafkaConnection::plaintext("127.0.0.1:1").out_topics_reader().unwrap();
    let mut errors = (0..100).filter_map(|_| client.poll(MOMENT)?.err()?.rdkafka_error_code());
    assert!(errors.any(|code| code == RDKafkaErrorCode::AllBrokersDown));
}

/// A broker that has just restarted may name no brokers (librdkafka 5301). The library then forgets all that it knew, and
/// does not always turn to the configured ones again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_was_told_of_no_brokers_comes_back() {
    let is_starting = Arc::new(AtomicBool::new(false));
    let shared = Arc::clone(&is_starting);
    let broker = ScriptedBroker::start(
        move |leaders| leaders.brokers.retain(|_| !shared.load(Ordering::Relaxed)),
        |_| answer(&[]),
    );
    let queries = KafkaConnection::plaintext(broker.await.address).query_client().unwrap();
    let is_told_of = |brokers: usize| {
        let count = |client: &BaseConsumer| Ok(client.fetch_metadata(Some(RAW_CLICKS), MOMENT)?.brokers().len());
        let is_answer = |_| queries.ask(Destination::Cluster, count).is_ok_and(|named| named == brokers);
        tokio::task::block_in_place(|| (0..120).any(is_answer))
    };
    assert!(is_told_of(1));
    for _ in 0..3 {
        is_starting.store(true, Ordering::Relaxed);
        assert!(is_told_of(0));
        is_starting.store(false, Ordering::Relaxed);
        assert!(is_told_of(1));
    }
}

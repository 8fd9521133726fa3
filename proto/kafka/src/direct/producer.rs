//! Writes the records of all callers and all partitions of a broker in one request. The client library sends a request
//! for each partition.
//!
//! It tries each record once. What is not acknowledged goes back to the caller, who has the client library write it. So
//! only the library repeats a write and judges an error.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use clicktally_proto::click_log::{LogError, OutRecord};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::broker_writer::BrokerWriter;
use super::leaders::{BrokerId, Leaders, topic_name};
use crate::connection::KafkaConnection;

/// The least time between two questions for the leaders.
const LEADERS_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct DirectProducer {
    connection: KafkaConnection,
    topic: &'static str,
    routes: Arc<Mutex<Routes>>,
}

#[derive(Debug, Default)]
struct Routes {
    leaders: Leaders,
    writers: BTreeMap<BrokerId, BrokerWriter>,
    learning: Option<JoinHandle<()>>,
}

impl Routes {
    /// A writer that works keeps its connection.
    fn follow(&mut self, leaders: Leaders, mut start: impl FnMut(&str) -> BrokerWriter) {
        let has_stayed = |broker: &BrokerId| self.leaders.brokers.get(broker) == leaders.brokers.get(broker);
        self.writers.retain(|broker, writer| has_stayed(broker) && !writer.has_ended());
        for (broker, address) in &leaders.brokers {
            self.writers.entry(*broker).or_insert_with(|| start(address));
        }
        self.leaders = leaders;
    }

    fn by_leader(&self, records: Vec<OutRecord>) -> BTreeMap<Option<BrokerId>, Vec<OutRecord>> {
        let mut by_leader: BTreeMap<Option<BrokerId>, Vec<OutRecord>> = BTreeMap::new();
        for record in records {
            let leader = record.partition.and_then(|partition| self.leaders.of_partition(partition));
            by_leader.entry(leader.map(|leader| leader.broker)).or_default().push(record);
        }
        by_leader
    }
}

impl DirectProducer {
    /// Asks for the leaders when the first record comes, and hands records back until it knows them.
    pub fn new(connection: KafkaConnection, topic: &'static str) -> DirectProducer {
        DirectProducer { connection, topic, routes: Arc::default() }
    }

    /// The records of each broker, for a caller that must not wait for the slowest one.
    pub(crate) fn by_leader(&self, records: Vec<OutRecord>) -> Vec<Vec<OutRecord>> {
        self.routes.lock().by_leader(records).into_values().collect()
    }

    /// Returns the records that are not acknowledged. Any of them may be in the log. All others are durable at every
    /// replica in sync.
    ///
    /// # Errors
    /// `Unavailable` if a task of this producer has panicked.
    ///
    /// # Panics
    /// If a record is for another topic.
    #[clicktally_proto::boxed]
    pub async fn write(&self, records: Vec<OutRecord>) -> Result<Vec<OutRecord>, LogError> {
        assert!(records.iter().all(|record| record.topic == self.topic), "this producer writes one topic");
        let (mut left, mut awaited) = (Vec::new(), Vec::new());
        {
            let mut routes = self.routes.lock();
            for (broker, records) in routes.by_leader(records) {
                match broker.and_then(|broker| routes.writers.get(&broker)) {
                    Some(writer) => match writer.take(records) {
                        Ok(answer) => awaited.push(answer),
                        Err(records) => left.extend(records),
                    },
                    None => left.extend(records),
                }
            }
            if !left.is_empty() && routes.learning.as_ref().is_none_or(JoinHandle::is_finished) {
                let addresses = routes.leaders.addresses(&self.connection);
                let learning = learn(self.connection.clone(), self.topic, addresses, Arc::downgrade(&self.routes));
                routes.learning = Some(tokio::spawn(learning));
            }
        }
        for answer in awaited {
            left.extend(answer.await.map_err(|_| LogError::Unavailable("the writing task has ended".into()))?);
        }
        Ok(left)
    }
}

async fn learn(log: KafkaConnection, topic: &'static str, addresses: Vec<String>, routes: Weak<Mutex<Routes>>) {
    let topic = topic_name(&log, topic);
    // The client library has the records meanwhile, and reports what is wrong.
    if let Ok(leaders) = Leaders::ask_any(&log, &topic, addresses).await
        && let Some(routes) = routes.upgrade()
    {
        routes.lock().follow(leaders, |address| BrokerWriter::start(log.clone(), topic.clone(), address.to_owned()));
    }
    tokio::time::sleep(LEADERS_PAUSE).await;
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::TopicName;

    use super::*;

    #[tokio::test]
    async fn only_a_broker_that_is_new_or_has_moved_gets_another_writer() {
        let (mut routes, log) = (Routes::default(), KafkaConnection::plaintext("unused:1"));
        let mut started_for = |brokers: &[(BrokerId, &str)]| {
            let (mut leaders, mut started) = (Leaders::default(), Vec::new());
            leaders.brokers = brokers.iter().map(|(broker, address)| (*broker, (*address).to_owned())).collect();
            routes.follow(leaders, |address| {
                started.push(address.to_owned());
                BrokerWriter::start(log.clone(), TopicName::default(), address.to_owned())
            });
            assert_eq!(routes.writers.len(), brokers.len());
            started
        };
        assert_eq!(started_for(&[(1, "a:1"), (2, "b:1"), (3, "c:1")]), ["a:1", "b:1", "c:1"]);
        assert_eq!(started_for(&[(1, "a:1"), (2, "b:2"), (4, "d:1")]), ["b:2", "d:1"]);
    }
}

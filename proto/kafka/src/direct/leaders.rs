//! Which broker leads which partition of a topic, by the latest answer of a broker.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_proto::click_log::LogError;
use clicktally_proto::identity::log_id::LogId;
use kafka_protocol::error::{ParseResponseErrorCode, ResponseError};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiKey, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::broker_connection::{BrokerConnection, BrokerError};
use super::first_answer::first_answer;
use crate::connection::KafkaConnection;
use crate::rights::{Right, denied};

/// From the first version that can be told not to make topics to the newest one that is tested here.
pub(super) const METADATA_VERSIONS: std::ops::RangeInclusive<i16> = 4..=12;

pub(super) type BrokerId = i32;

/// The name that the brokers know a topic by.
pub(super) fn topic_name(log: &KafkaConnection, topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(log.topic(topic)))
}

/// What a broker's answer about a topic means for its caller.
pub(super) fn topic_error(topic: &str, code: ResponseError) -> LogError {
    match code {
        ResponseError::TopicAuthorizationFailed => denied(Right::Describe, topic),
        _ => LogError::Unavailable(format!("topic {topic}: {code}")),
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Leader {
    pub(super) broker: BrokerId,
    /// Sent with each Fetch, so that a broker which no longer leads, or does not know yet that it leads, answers so.
    pub(super) epoch: i32,
}

#[derive(Debug, Default)]
pub(super) struct Leaders {
    /// `host:port`.
    pub(super) brokers: BTreeMap<BrokerId, String>,
    /// By partition. Each leader is one of `brokers`. A partition without such a leader is missing.
    partitions: BTreeMap<i32, Leader>,
    /// `None`: the broker gives topics no ids.
    pub(super) topic_id: Option<LogId>,
    /// The address that was asked.
    told_by: String,
}

impl Leaders {
    /// Asks one broker. The inner error is the broker's answer about the topic itself.
    pub(super) async fn ask(
        log: &KafkaConnection,
        topic: &TopicName,
        address: &str,
    ) -> Result<Result<Leaders, ResponseError>, BrokerError> {
        let mut connection = BrokerConnection::open(log, address).await?;
        let version = connection.version(ApiKey::Metadata, METADATA_VERSIONS)?;
        let topic = MetadataRequestTopic::default().with_name(Some(topic.clone()));
        let question = MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
        let answer = connection.ask(ApiKey::Metadata, version, &question, Duration::ZERO).await?;
        Ok(Leaders::of(answer.message, address))
    }

    /// Asks the brokers until one answers.
    ///
    /// # Errors
    /// `Fatal` without the right to ask. A refused login is `Unavailable`, because the password may be changing.
    pub(super) async fn ask_any(
        log: &KafkaConnection,
        topic: &TopicName,
        addresses: Vec<String>,
    ) -> Result<Leaders, LogError> {
        first_answer(addresses, |address| async move {
            let answer = Leaders::ask(log, topic, &address).await;
            let answer = answer.map_err(|error| LogError::Unavailable(format!("{address}: {error}")))?;
            answer.map_err(|code| topic_error(topic, code))
        })
        .await
    }

    fn of(answer: MetadataResponse, told_by: &str) -> Result<Leaders, ResponseError> {
        let brokers = answer.brokers.into_iter();
        let brokers: BTreeMap<_, _> =
            brokers.map(|broker| (broker.node_id.0, format!("{}:{}", broker.host, broker.port))).collect();
        let (mut partitions, mut topic_id) = (BTreeMap::new(), None);
        for topic in answer.topics {
            if let Some(code) = topic.error_code.err() {
                return Err(code);
            }
            topic_id = (!topic.topic_id.is_nil()).then(|| LogId(topic.topic_id.into_bytes()));
            // Kafka looks up the leaders first and the living brokers afterwards. One may be fenced in between.
            let led = topic.partitions.into_iter().filter(|partition| brokers.contains_key(&partition.leader_id.0));
            partitions.extend(led.map(|partition| {
                let leader = Leader { broker: partition.leader_id.0, epoch: partition.leader_epoch };
                (partition.partition_index, leader)
            }));
        }
        Ok(Leaders { brokers, partitions, topic_id, told_by: told_by.to_owned() })
    }

    /// The brokers to ask for the leaders: the known ones, then the configured ones. The one that gave this answer is
    /// the last of the known ones. If it is cut off from its controller, it would repeat itself for ever.
    pub(super) fn addresses(&self, log: &KafkaConnection) -> Vec<String> {
        let mut known: Vec<String> = self.brokers.values().cloned().collect();
        known.sort_by_key(|address| *address == self.told_by);
        known.into_iter().chain(log.bootstrap_addresses()).collect()
    }

    pub(super) fn of_partition(&self, partition: i32) -> Option<Leader> {
        self.partitions.get(&partition).copied()
    }

    /// Does nothing if another leader is known by now.
    pub(super) fn forget(&mut self, partition: i32, heard_from: Leader) {
        if self.partitions.get(&partition) == Some(&heard_from) {
            self.partitions.remove(&partition);
        }
    }

    /// Until the next answer, no partition has a known leader.
    pub(super) fn forget_all(&mut self) {
        self.partitions.clear();
    }

    /// Treats an unreachable broker as leading nothing, until the log names it as a leader again.
    pub(super) fn forget_broker(&mut self, broker: BrokerId) {
        self.partitions.retain(|_, leader| leader.broker != broker);
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::metadata_response::{
        MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };

    use super::*;

    /// Broker `n` listens at `b:n`. `leaders`: of the partitions from 0 on.
    fn told(told_by: &str, brokers: &[BrokerId], leaders: &[BrokerId]) -> Leaders {
        let broker =
            |&id| MetadataResponseBroker::default().with_node_id(From::from(id)).with_host("b".into()).with_port(id);
        let partition = |(index, &leader)| {
            MetadataResponsePartition::default().with_partition_index(index).with_leader_id(From::from(leader))
        };
        let topic = MetadataResponseTopic::default().with_partitions((0..).zip(leaders).map(partition).collect());
        let answer = MetadataResponse::default().with_brokers(brokers.iter().map(broker).collect());
        Leaders::of(answer.with_topics(vec![topic]), told_by).unwrap()
    }

    #[test]
    fn a_leader_without_an_address_is_not_known() {
        let leaders = told("b:1", &[1], &[1, 2, -1]);
        assert_eq!(
            [0, 1, 2].map(|number| leaders.of_partition(number).map(|found| found.broker)),
            [Some(1), None, None]
        );
    }

    #[test]
    fn no_broker_is_asked_first_twice_in_a_row() {
        let log = KafkaConnection::plaintext("configured:1");
        assert_eq!(told("b:1", &[1, 2, 3], &[]).addresses(&log), ["b:2", "b:3", "b:1", "configured:1"]);
        assert_eq!(told("b:2", &[1, 2, 3], &[]).addresses(&log), ["b:1", "b:3", "b:2", "configured:1"]);
    }
}

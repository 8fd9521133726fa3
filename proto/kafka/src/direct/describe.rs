//! Asks the brokers what they have and allow, and sets the settings of a topic. The client library drops the errors of single
//! topics, so that a refusal would look like a topic without settings.

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    DescribeLogDirsRequest, DescribeLogDirsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use clicktally_proto::click_log::LogError;
use kafka_protocol::error::{ParseResponseErrorCode, ResponseError};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiKey, CreateTopicsRequest, CreateTopicsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest, MetadataResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes};
use parking_lot::Mutex;

use super::broker_connection::BrokerConnection;
use super::first_answer::first_answer;
use super::leaders::{METADATA_VERSIONS, topic_name};
use crate::connection::KafkaConnection;
use crate::rights::{Right, denied};

/// The first version of Metadata that lists the caller's rights.
const RIGHTS_VERSION: i16 = 8;
const TOPIC_RESOURCE: i8 = 2;
const CREATE_TIMEOUT_MS: i32 = 5_000;

pub(crate) type Settings = BTreeMap<String, String>;

pub(crate) struct Describer {
    log: KafkaConnection,
    idle: Mutex<Option<BrokerConnection>>,
}

pub(crate) struct Described {
    /// The addresses of the live brokers.
    pub(crate) brokers: Vec<String>,
    /// The topics that exist, by their names without the prefix.
    pub(crate) topics: BTreeMap<&'static str, FoundTopic>,
}

pub(crate) struct FoundTopic {
    /// The number of replicas of each partition.
    pub(crate) copies: Vec<usize>,
    /// One bit for each operation that this user may do. `None`: the broker does not tell.
    pub(crate) rights: Option<u32>,
}

/// How the brokers would create a topic, as far as they tell.
#[derive(Debug, Default)]
pub(crate) struct TrialTopic {
    pub(crate) refusal: Option<ResponseError>,
    pub(crate) copies: Option<i32>,
    pub(crate) settings: Settings,
}

impl Describer {
    pub(crate) fn new(log: KafkaConnection) -> Describer {
        Describer { log, idle: Mutex::default() }
    }

    /// # Errors
    /// `Fatal` without the right Describe on one of the topics.
    pub(crate) async fn topics(&self, names: &[&'static str]) -> Result<Described, LogError> {
        let asked =
            names.iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(&self.log, name))));
        let question =
            MetadataRequest::default().with_topics(Some(asked.collect())).with_allow_auto_topic_creation(false);
        let question = |version| question.clone().with_include_topic_authorized_operations(version >= RIGHTS_VERSION);
        let answer: MetadataResponse = self.ask(ApiKey::Metadata, METADATA_VERSIONS, question).await?;
        let mut topics = BTreeMap::new();
        for &name in names {
            let full = topic_name(&self.log, name);
            let Some(topic) = answer.topics.iter().find(|topic| topic.name.as_ref() == Some(&full)) else { continue };
            match topic.error_code.err() {
                None => {
                    let copies = topic.partitions.iter().map(|partition| partition.replica_nodes.len()).collect();
                    let rights = u32::try_from(topic.topic_authorized_operations).ok();
                    topics.insert(name, FoundTopic { copies, rights });
                }
                Some(ResponseError::UnknownTopicOrPartition) => {}
                Some(ResponseError::TopicAuthorizationFailed) => return Err(denied(Right::Describe, &full)),
                Some(code) => return Err(LogError::Unavailable(format!("topic {}: {code}", *full))),
            }
        }
        let brokers = answer.brokers.iter().map(|broker| format!("{}:{}", broker.host, broker.port)).collect();
        Ok(Described { brokers, topics })
    }

    /// Leaves out the topics whose settings this user may not read.
    ///
    /// # Errors
    /// `Unavailable` if one of the topics does not exist.
    pub(crate) async fn settings(&self, names: &[&'static str]) -> Result<BTreeMap<&'static str, Settings>, LogError> {
        let resource = |name: &&str| {
            let resource = DescribeConfigsResource::default().with_resource_type(TOPIC_RESOURCE);
            resource.with_resource_name(topic_name(&self.log, name).0).with_configuration_keys(None)
        };
        let question = |_| DescribeConfigsRequest::default().with_resources(names.iter().map(resource).collect());
        let answer: DescribeConfigsResponse = self.ask(ApiKey::DescribeConfigs, 1..=4, question).await?;
        let mut found = BTreeMap::new();
        for result in answer.results {
            let Some(&name) = names.iter().find(|name| self.log.topic(name) == *result.resource_name) else { continue };
            match result.error_code.err() {
                None => {
                    let values = result.configs.into_iter().map(|entry| (entry.name, entry.value));
                    found.insert(name, settings_of(values));
                }
                Some(ResponseError::TopicAuthorizationFailed) => {}
                Some(code) => {
                    let topic = result.resource_name;
                    return Err(LogError::Unavailable(format!("the settings of topic {topic} cannot be read: {code}")));
                }
            }
        }
        Ok(found)
    }

    /// Leaves the topic's other settings as they are. Returns why the brokers refuse, if they do.
    pub(crate) async fn set(
        &self,
        name: &str,
        values: &[(&'static str, String)],
    ) -> Result<Option<ResponseError>, LogError> {
        let setting = |(key, value): &(&'static str, String)| {
            AlterableConfig::default().with_name((*key).into()).with_value(Some(value.clone().into()))
        };
        let resource = AlterConfigsResource::default().with_resource_type(TOPIC_RESOURCE);
        let resource = resource
            .with_resource_name(topic_name(&self.log, name).0)
            .with_configs(values.iter().map(setting).collect());
        let question = |_| IncrementalAlterConfigsRequest::default().with_resources(vec![resource.clone()]);
        let answer: IncrementalAlterConfigsResponse =
            self.ask(ApiKey::IncrementalAlterConfigs, 0..=1, question).await?;
        Ok(answer.responses.iter().find_map(|response| response.error_code.err()))
    }

    /// For each disk of each broker, the bytes of these topics, and the free ones if the broker tells.
    pub(crate) async fn disks(&self, described: &Described) -> Result<Vec<(u64, Option<u64>)>, LogError> {
        let topic = |(name, found): (&&str, &FoundTopic)| {
            let partitions = (0..).take(found.copies.len()).collect();
            DescribableLogDirTopic::default().with_topic(topic_name(&self.log, name)).with_partitions(partitions)
        };
        let question =
            DescribeLogDirsRequest::default().with_topics(Some(described.topics.iter().map(topic).collect()));
        let mut disks = Vec::new();
        for address in &described.brokers {
            let mut connection = self.open(address.clone()).await?;
            let version = connection.version(ApiKey::DescribeLogDirs, 1..=4).map_err(|error| error.at(address))?;
            let answer = connection.ask(ApiKey::DescribeLogDirs, version, &question, Duration::ZERO).await;
            let answer: DescribeLogDirsResponse = answer.map_err(|error| error.at(address))?.message;
            if answer.results.is_empty() {
                return Err(LogError::Fatal(format!(
                    "{address} names no disk: grant the right Describe on the cluster"
                )));
            }
            for disk in answer.results {
                let sizes =
                    disk.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.partition_size);
                disks.push((sizes.sum::<i64>().max(0).cast_unsigned(), u64::try_from(disk.usable_bytes).ok()));
            }
        }
        Ok(disks)
    }

    /// Validates the creation of a topic. `copies`: `None` for the brokers' default.
    pub(crate) async fn try_topic(&self, name: &str, copies: Option<i32>) -> Result<TrialTopic, LogError> {
        let copies = copies.and_then(|copies| i16::try_from(copies).ok()).unwrap_or(-1);
        let topic = CreatableTopic::default().with_name(topic_name(&self.log, name));
        let topic = topic.with_num_partitions(1).with_replication_factor(copies);
        let question = CreateTopicsRequest::default().with_validate_only(true).with_timeout_ms(CREATE_TIMEOUT_MS);
        let question = |_| question.clone().with_topics(vec![topic.clone()]);
        let answer: CreateTopicsResponse = self.ask(ApiKey::CreateTopics, 2..=7, question).await?;
        let trial = answer.topics.into_iter().next().map(|topic| TrialTopic {
            refusal: topic.error_code.err(),
            copies: Some(topic.replication_factor.into()).filter(|copies| *copies > 0),
            settings: settings_of(topic.configs.into_iter().flatten().map(|entry| (entry.name, entry.value))),
        });
        Ok(trial.unwrap_or_default())
    }

    pub(crate) async fn may_describe_group(&self, group: &str) -> Result<bool, LogError> {
        let question = |_| FindCoordinatorRequest::default().with_key(StrBytes::from_string(group.to_owned()));
        let answer: FindCoordinatorResponse = self.ask(ApiKey::FindCoordinator, 0..=3, question).await?;
        Ok(answer.error_code.err() != Some(ResponseError::GroupAuthorizationFailed))
    }

    /// Connects to one broker, and logs in.
    pub(crate) async fn reach(&self, address: &str) -> Result<(), String> {
        BrokerConnection::open(&self.log, address).await.map(drop).map_err(|error| error.to_string())
    }

    /// `question` gets the version that both sides support.
    async fn ask<Q: Encodable + HeaderVersion, A: Decodable + HeaderVersion>(
        &self,
        api: ApiKey,
        versions: RangeInclusive<i16>,
        question: impl Fn(i16) -> Q,
    ) -> Result<A, LogError> {
        let mut idle = self.idle.lock().take();
        loop {
            let is_new = idle.is_none();
            let mut connection = match idle.take() {
                Some(connection) => connection,
                None => first_answer(self.log.bootstrap_addresses(), |address| self.open(address)).await?,
            };
            let version = connection.version(api, versions.clone()).map_err(|error| error.at("Kafka"))?;
            match connection.ask(api, version, &question(version), Duration::ZERO).await {
                Ok(answer) => {
                    *self.idle.lock() = Some(connection);
                    return Ok(answer.message);
                }
                Err(error) if is_new => return Err(error.at("Kafka")),
                // The broker may have closed the idle connection.
                Err(_) => {}
            }
        }
    }

    async fn open(&self, address: String) -> Result<BrokerConnection, LogError> {
        BrokerConnection::open(&self.log, &address).await.map_err(|error| error.at(&address))
    }
}

fn settings_of(entries: impl Iterator<Item = (StrBytes, Option<StrBytes>)>) -> Settings {
    entries.filter_map(|(name, value)| Some((name.to_string(), value?.to_string()))).collect()
}

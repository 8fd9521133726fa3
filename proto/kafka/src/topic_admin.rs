//! Creates the topics that are missing, and reports what is wrong with those that exist.

use clicktally_proto::click_log::WINDOW_COUNTS;
use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_proto::click_log::LogError;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use kafka_protocol::error::ResponseError;
use rdkafka::admin::{AdminOptions, NewTopic, TopicReplication};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::{Offset, TopicPartitionList};

use crate::client_error::log_error;
use crate::connection::KafkaConnection;
use crate::direct::{Described, Describer, Settings};
use crate::retention::{self, RETENTION, RetentionTurn};
use crate::rights::Right;
use crate::topic_settings::{UNCLEAN_ELECTION, default_copies};
use crate::topics::{self, TopicFacts, TopicFault, TopicSpec};

const ADMIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The settings of each topic as the brokers have them, by the name of the topic and of the setting. A topic whose
/// settings this user may not read is missing.
pub type FoundSettings = BTreeMap<&'static str, Settings>;

pub struct TopicAdmin {
    connection: KafkaConnection,
    partitioner: Partitioner,
    replication: Option<i32>,
    describer: Describer,
    /// The retention of `window_counts`. 0: it is left as it is.
    pub(crate) window_days: u16,
}

impl TopicAdmin {
    /// `replication`: the copies of each partition of a new topic. `None`: the brokers' default, and at least 3 on
    /// three brokers or more.
    pub fn new(connection: KafkaConnection, partitioner: Partitioner, replication: Option<i32>) -> TopicAdmin {
        TopicAdmin {
            describer: Describer::new(connection.clone()),
            connection,
            partitioner,
            replication,
            window_days: 0,
        }
    }

    /// The bytes of all replicas of the topics, and the room for more if the brokers tell. The fullest disk limits that.
    ///
    /// # Errors
    /// A broker does not answer, or this user lacks the right Describe on the cluster.
    #[clicktally_proto::boxed]
    pub async fn sizes(&self) -> Result<(u64, Option<u64>), LogError> {
        let disks = self.describer.disks(&self.describer.topics(&self.names()).await?).await?;
        let least_free = disks.iter().map(|(_, free_bytes)| *free_bytes).min().flatten();
        Ok((
            disks.iter().map(|(bytes, _)| bytes).sum(),
            least_free.map(|bytes| bytes.saturating_mul(disks.len() as u64)),
        ))
    }

    /// Gives `window_counts` its retention, unless it has it. Needs the right AlterConfigs only then.
    pub(crate) async fn expire_windows(&self) -> Result<(), LogError> {
        let (wanted, settings) = (topics::expiring_windows(self.window_days), self.settings().await?);
        let differs = |found: &Settings| wanted[..2].iter().any(|(key, value)| found.get(*key) != Some(value));
        if self.window_days == 0 || !settings.get(WINDOW_COUNTS).is_some_and(differs) {
            return Ok(());
        }
        let Some(refusal) = self.describer.set(WINDOW_COUNTS, &wanted).await? else { return Ok(()) };
        let (name, bootstrap) = (self.connection.topic(WINDOW_COUNTS), self.connection.brokers());
        Err(LogError::Fatal(format!(
            "topic {name} does not get the retention of [log] window_counts_days ({refusal}): run kafka-configs.sh \
             --bootstrap-server {bootstrap} --alter --entity-type topics --entity-name {name} --add-config '{}'",
            wanted.map(|(key, value)| format!("{key}=[{value}]")).join(",")
        )))
    }

    /// Sets the retention of the archived topics. Returns the period of each topic that this node has taken over.
    ///
    /// # Errors
    /// The brokers do not answer, or this user lacks the right AlterConfigs. The topics then keep their own retention.
    #[clicktally_proto::boxed]
    pub async fn retain_archived_topics(&self, turn: RetentionTurn) -> Result<BTreeMap<&'static str, u64>, LogError> {
        let mut periods_ms = BTreeMap::new();
        for (topic, found) in self.describer.settings(&topics::ARCHIVED).await? {
            let Some((period_ms, changes)) = turn.plan(&found, self.connection.kept_ms) else { continue };
            if !changes.is_empty()
                && let Some(refusal) = self.describer.set(topic, &changes).await?
            {
                let name = self.connection.topic(topic);
                return Err(LogError::Fatal(match refusal {
                    ResponseError::TopicAuthorizationFailed => Right::AlterConfigs.missing_on_topic(&name),
                    _ => format!(
                        "the brokers refuse {changes:?} for topic {name} ({refusal}): let their policy allow it"
                    ),
                }));
            }
            periods_ms.insert(topic, period_ms);
        }
        Ok(periods_ms)
    }

    /// Deletes the records of a topic below these offsets.
    ///
    /// # Errors
    /// The brokers do not answer, or this user lacks the right Delete.
    #[clicktally_proto::boxed]
    pub async fn delete_records(&self, topic: &'static str, ends: &[(ShardId, u64)]) -> Result<(), LogError> {
        if ends.is_empty() {
            return Ok(());
        }
        let (name, mut list) = (self.connection.topic(topic), TopicPartitionList::new());
        for (shard, end) in ends {
            list.add_partition_offset(&name, shard.partition(), Offset::Offset(end.cast_signed()))
                .map_err(log_error)?;
        }
        let options = AdminOptions::new().request_timeout(Some(ADMIN_TIMEOUT)).operation_timeout(Some(ADMIN_TIMEOUT));
        let admin = self.connection.admin().map_err(log_error)?;
        let deleted = admin.delete_records(&list, &options).await.map_err(log_error)?;
        deleted.elements().iter().try_for_each(|partition| partition.error().map_err(log_error))
    }

    /// The topics' settings, with the period of each archived topic in place of its retention of the moment.
    async fn settings_of(&self, names: &[&'static str]) -> Result<FoundSettings, LogError> {
        let mut found = self.describer.settings(names).await?;
        for (_, settings) in found.iter_mut().filter(|(name, _)| topics::ARCHIVED.contains(name)) {
            let period_ms = retention::period_ms(settings, self.connection.kept_ms);
            settings.extend(period_ms.map(|ms| (RETENTION.to_owned(), ms.to_string())));
        }
        Ok(found)
    }

    /// The settings of a new topic.
    fn values(&self, spec: &TopicSpec) -> Vec<(&'static str, String)> {
        let mut values = spec.values();
        if spec.name == WINDOW_COUNTS {
            values.retain(|(key, _)| *key != "cleanup.policy");
            values.extend(topics::expiring_windows(if self.window_days > 0 { self.window_days } else { 7 }));
        }
        values
    }

    /// Costs one small request.
    ///
    /// # Errors
    /// [`LogError::Unavailable`] while the brokers do not answer, or lack a topic.
    #[clicktally_proto::boxed]
    pub async fn settings(&self) -> Result<FoundSettings, LogError> {
        self.settings_of(&self.names()).await
    }

    /// What is wrong with the topics.
    ///
    /// # Errors
    /// As [`TopicAdmin::settings`]; [`LogError::Fatal`] if the brokers refuse this user, or hide a topic from it.
    pub(crate) async fn faults(&self) -> Result<Vec<TopicFault>, LogError> {
        Ok(self.judge(&self.describer.topics(&self.names()).await?, &self.settings().await?))
    }

    /// Everything about the brokers that would stop or endanger a node, each with its remedy. Changes no topic.
    ///
    /// # Errors
    /// No broker answers or accepts this user, or a topic is hidden from it.
    #[clicktally_proto::boxed]
    pub async fn examine(&self) -> Result<Vec<String>, LogError> {
        let described = self.describer.topics(&self.names()).await?;
        let existing: Vec<_> = described.topics.keys().copied().collect();
        let found = self.judge(&described, &self.settings_of(&existing).await?);
        let mut faults: Vec<String> = found.into_iter().map(|fault| fault.text).collect();
        let (copies, missing) = self.plan(&described).await?;
        for spec in &missing {
            let refusal = self.describer.try_topic(spec.name, copies).await?.refusal;
            faults.extend(match refusal {
                // Only the controller of a cluster with ZooKeeper could tell.
                None | Some(ResponseError::NotController) => None,
                Some(code) => {
                    Some(self.not_created(spec, copies, code == ResponseError::TopicAuthorizationFailed, &code))
                }
            });
        }
        if !missing.is_empty() && copies == Some(1) && described.brokers.len() > 1 {
            let brokers = described.brokers.len();
            faults.push(format!(
                "new topics would get one replica on {brokers} brokers, so the loss of one broker would lose clicks: \
                 set [log] replication to {}",
                brokers.min(3)
            ));
        }
        let group = self.connection.window_writer_group();
        if !self.describer.may_describe_group(&group).await? {
            faults.push(Right::Describe.missing_on_group(&group));
        }
        for address in &described.brokers {
            let remedy = "open the way to it, or correct the broker's advertised.listeners";
            let reached = self.describer.reach(address).await;
            faults.extend(reached.err().map(|error| format!("broker {address} cannot be reached: {error}; {remedy}")));
        }
        Ok(faults)
    }

    /// Returns whether a topic was missing. Needs the right Create only then.
    pub(crate) async fn create_missing(&self) -> Result<bool, LogError> {
        let (copies, missing) = self.plan(&self.describer.topics(&self.names()).await?).await?;
        if missing.is_empty() {
            return Ok(false);
        }
        let named: Vec<_> = missing.iter().map(|spec| (self.connection.topic(spec.name), self.values(spec))).collect();
        let new = missing.iter().zip(&named).map(|(spec, (name, values))| {
            let topic = NewTopic::new(name, spec.partitions, TopicReplication::Fixed(copies.unwrap_or(-1)));
            values.iter().fold(topic, |topic, (key, value)| topic.set(key, value))
        });
        let (admin, new) = (self.connection.admin().map_err(log_error)?, new.collect::<Vec<_>>());
        let options = AdminOptions::new().request_timeout(Some(ADMIN_TIMEOUT)).operation_timeout(Some(ADMIN_TIMEOUT));
        for (spec, made) in missing.iter().zip(admin.create_topics(&new, &options).await.map_err(log_error)?) {
            if let Some((_, code)) = made.err().filter(|(_, code)| *code != RDKafkaErrorCode::TopicAlreadyExists) {
                let is_denied = code == RDKafkaErrorCode::TopicAuthorizationFailed;
                return Err(LogError::Fatal(self.not_created(spec, copies, is_denied, &code)));
            }
        }
        Ok(true)
    }

    /// Every partition; `None` while a topic is not visible.
    pub(crate) async fn partitions(&self) -> Result<Option<Vec<(&'static str, i32)>>, LogError> {
        let (names, described) = (self.names(), self.describer.topics(&self.names()).await?);
        let all = described.topics.iter().flat_map(|(name, found)| (0..).zip(&found.copies).map(|(at, _)| (*name, at)));
        Ok((described.topics.len() == names.len()).then(|| all.collect()))
    }

    /// Those of all topics, without the prefix.
    pub fn names(&self) -> [&'static str; 7] {
        topics::all(self.partitioner, None).map(|spec| spec.name)
    }

    /// The copies of new topics, and the topics to create.
    async fn plan(&self, described: &Described) -> Result<(Option<i32>, Vec<TopicSpec>), LogError> {
        let is_missing = |name: &&str| !described.topics.contains_key(name);
        let Some(first) = self.names().into_iter().find(is_missing) else { return Ok((None, Vec::new())) };
        let defaults = self.describer.try_topic(first, None).await?;
        let copies = self.replication.or(default_copies(defaults.copies, described.brokers.len()));
        // Some managed brokers refuse this setting, even with the value that they have.
        let is_clean = defaults.settings.get(UNCLEAN_ELECTION).is_some_and(|value| value == "false");
        let missing = topics::all(self.partitioner, copies).into_iter().filter(|spec| is_missing(&spec.name));
        Ok((copies, missing.map(|spec| if is_clean { spec } else { spec.with_clean_elections() }).collect()))
    }

    fn judge(&self, described: &Described, settings: &FoundSettings) -> Vec<TopicFault> {
        let of_topic = |spec: &TopicSpec| {
            let facts = TopicFacts {
                name: &self.connection.topic(spec.name),
                found: described.topics.get(spec.name)?,
                settings: settings.get(spec.name),
                live_brokers: described.brokers.len(),
                bootstrap: self.connection.brokers(),
                replication: self.replication,
            };
            Some(spec.faults(&facts))
        };
        topics::all(self.partitioner, self.replication).iter().filter_map(of_topic).flatten().collect()
    }

    fn not_created(&self, spec: &TopicSpec, copies: Option<i32>, is_denied: bool, code: &dyn ToString) -> String {
        let (name, bootstrap) = (self.connection.topic(spec.name), self.connection.brokers());
        let reason = if is_denied {
            Right::Create.missing_on_topic(&name)
        } else {
            format!("{}: correct [log] replication", code.to_string())
        };
        let copies = copies.map(|copies| format!(" --replication-factor {copies}")).unwrap_or_default();
        let settings: String =
            self.values(spec).iter().map(|(key, value)| format!(" --config {key}={value}")).collect();
        format!(
            "cannot create topic {name}: {reason}, or run kafka-topics.sh --bootstrap-server {bootstrap} --create \
             --topic {name} --partitions {}{copies}{settings}",
            spec.partitions
        )
    }
}

//! The records that shards have set aside: why, and what becomes of them when they are counted again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use clicktally_agent::foreign_log::AdCatalogue;
use clicktally_capture::origin::Origin;
use clicktally_capture::records::pack;
use clicktally_database::Database;
use clicktally_database::catalog::{Attributions, attribute_clicks};
use clicktally_database::privacy::load_hidden;
use clicktally_kafka::{KafkaConnection, KafkaLog, KafkaLogSettings};
use clicktally_node::config::Config;
use clicktally_proto::click::record::{CLICKS_PER_RECORD_MAX, Click};
use clicktally_proto::click::set_aside::read_again;
use clicktally_proto::click_log::{ClickLog, QUARANTINE};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::counts::window_count::Quarantined;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::shard_key::Partitioner;
use prost::Message as _;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::{Message, Offset, TopicPartitionList};
use serde::Serialize;

use super::local_gate::local_gate;

const RECORDS_PER_READ: usize = 1_000;
const BROKER_DEADLINE: Duration = Duration::from_secs(10);

/// Records that were set aside for one reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SetAside {
    pub reason: String,
    pub records: u64,
    /// Where the first of them is in `raw_clicks`.
    pub shard: u32,
    pub offset: i64,
}

#[derive(Debug, Default, Serialize)]
pub struct QuarantineList {
    pub records: u64,
    pub reasons: Vec<SetAside>,
}

/// # Errors
/// Kafka does not answer.
pub async fn list(config: &Config) -> anyhow::Result<QuarantineList> {
    let mut reasons = Reasons::default();
    let mut reader = QuarantineReader::open(config.log.connection()).await?;
    while let Some(records) = reader.next().await? {
        records.iter().for_each(|record| reasons.add(record, &record.reason));
    }
    Ok(QuarantineList { records: reasons.records(), reasons: reasons.into_list() })
}

#[derive(Debug, Default, Serialize)]
pub struct ReplaySummary {
    pub records: u64,
    /// Written to `raw_clicks` once more. Those that were counted before are repeats, and count once.
    pub clicks_replayed: u64,
    /// What still cannot be counted, and why.
    pub left: Vec<SetAside>,
}

/// Writes every click that can be read by now to the raw log once more. `url`: a node whose catalogue knows the
/// campaigns of ads, asked by `client`. A click keeps the campaign of its first replay, so it counts once even if
/// its ad moves to another campaign.
///
/// # Errors
/// Kafka, PostgreSQL or the node does not answer. Repeating is harmless.
pub async fn replay(config: &Config, url: &str, client: reqwest::Client) -> anyhow::Result<ReplaySummary> {
    let partitioner = Partitioner::new(config.cluster.groups);
    let settings = KafkaLogSettings {
        connection: config.log.connection(),
        partitioner,
        replication: None,
        fetch: config.log.fetch,
    };
    let log = KafkaLog::connect(settings)?;
    let database = Database::connect_and_migrate(&config.postgres.url).await?;
    let mut catalogue = AdCatalogue::new(url, client);
    let gate = local_gate(config, "", load_hidden(&database).await?);
    let mut summary = ReplaySummary::default();
    let mut left = Reasons::default();
    let mut reader = QuarantineReader::open(config.log.connection()).await?;
    while let Some(records) = reader.next().await? {
        let campaigns = attribute_clicks(&database, &look_up(&mut catalogue, &records).await?).await?;
        let mut clicks: Vec<Click> = Vec::new();
        for record in &records {
            summary.records += 1;
            if record.record_bytes > 0 {
                left.add(record, "only its beginning was kept: it is too long");
                continue;
            }
            match read_again(&record.record, &mut |click, ad, _| TextId::of(campaigns.get(&(click, ad.id))?).ok()) {
                Ok(read) => clicks.extend(read),
                Err(malformed) => left.add(record, &malformed.to_string()),
            }
        }
        gate.gate.complete(&mut clicks, &gate.batch(Origin::Produced, SystemClock.now_ms()));
        summary.clicks_replayed += clicks.len() as u64;
        for clicks in clicks.chunks(CLICKS_PER_RECORD_MAX) {
            log.publish(pack(clicks.to_vec(), partitioner)).await?;
        }
    }
    summary.left = left.into_list();
    Ok(summary)
}

/// By reason.
#[derive(Debug, Default)]
struct Reasons(BTreeMap<String, SetAside>);

impl Reasons {
    fn add(&mut self, record: &Quarantined, reason: &str) {
        let first = || SetAside { reason: reason.to_owned(), records: 0, shard: record.shard, offset: record.offset };
        self.0.entry(reason.to_owned()).or_insert_with(first).records += 1;
    }

    fn records(&self) -> u64 {
        self.0.values().map(|reason| reason.records).sum()
    }

    /// The most frequent first.
    fn into_list(self) -> Vec<SetAside> {
        let mut list: Vec<SetAside> = self.0.into_values().collect();
        list.sort_by_key(|reason| std::cmp::Reverse(reason.records));
        list
    }
}

/// The campaigns of the clicks that name none, as far as their ads are known.
async fn look_up(catalogue: &mut AdCatalogue, records: &[Quarantined]) -> anyhow::Result<Attributions> {
    let mut unknown = Vec::new();
    for record in records {
        // The result does not matter yet.
        let _ = read_again(&record.record, &mut |click, ad, time_ms| {
            unknown.push((click, ad.clone(), time_ms));
            None
        });
    }
    let mut found = Attributions::new();
    for (click, ad, time_ms) in unknown {
        found.extend(catalogue.campaign_at(&ad, time_ms).await?.map(|campaign| ((click, ad.id), campaign.written())));
    }
    Ok(found)
}

/// Reads the topic from its beginning to the end that it had when it was opened.
struct QuarantineReader {
    consumer: Arc<BaseConsumer>,
    unfinished: TopicPartitionList,
}

impl QuarantineReader {
    async fn open(connection: KafkaConnection) -> anyhow::Result<QuarantineReader> {
        tokio::task::spawn_blocking(move || {
            let consumer = connection.partition_reader()?;
            let topic = connection.topic(QUARANTINE);
            let metadata = consumer.fetch_metadata(Some(&topic), BROKER_DEADLINE)?;
            let mut unfinished = TopicPartitionList::new();
            for partition in metadata.topics().iter().flat_map(|found| found.partitions()) {
                unfinished.add_partition_offset(&topic, partition.id(), Offset::Beginning)?;
            }
            consumer.assign(&unfinished)?;
            Ok(QuarantineReader { consumer: Arc::new(consumer), unfinished })
        })
        .await?
    }

    /// `None` at the end.
    async fn next(&mut self) -> anyhow::Result<Option<Vec<Quarantined>>> {
        let (consumer, mut unfinished) = (Arc::clone(&self.consumer), self.unfinished.clone());
        let (records, unfinished) = tokio::task::spawn_blocking(move || {
            let mut records = Vec::new();
            while records.len() < RECORDS_PER_READ && unfinished.count() > 0 {
                match consumer.poll(BROKER_DEADLINE) {
                    None => bail!("Kafka sends nothing of the topic {QUARANTINE}: is the broker there?"),
                    Some(Err(KafkaError::PartitionEOF(partition))) => {
                        let mut others = TopicPartitionList::new();
                        for element in unfinished.elements().iter().filter(|element| element.partition() != partition) {
                            others.add_partition(element.topic(), element.partition());
                        }
                        unfinished = others;
                    }
                    Some(record) => records.push(Quarantined::decode(record?.payload().unwrap_or_default())?),
                }
            }
            Ok((records, unfinished))
        })
        .await??;
        self.unfinished = unfinished;
        Ok((!records.is_empty()).then_some(records))
    }
}

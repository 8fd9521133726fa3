//! Clicks straight into the topic `raw_clicks`, packed, as capture writes them.
//!
//! The records of a partition arrive in the order of the plan, also across repeats. The verdict on clicks beyond the
//! horizon depends on that order. So after a failure nothing new is sent before everything that failed is sent again.
//! A repeat may follow a record that was written after all: its clicks are duplicates then.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clicktally_kafka::KafkaConnection;
use clicktally_kafka::connection::Login;
use clicktally_kafka::connection::{DurableProducer, Lane};
use clicktally_privacy::strip::strip;
use clicktally_proto::click::agent_rules::AgentRules;
use clicktally_proto::click::consent::is_given;
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::click_log::{LogError, OutRecord, RAW_CLICKS};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::next_move::NextMove;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::mpsc;

use super::door::{Batch, Door, QUEUE_BATCHES_MAX};
use super::options::LoadOptions;
use super::plan::{Fate, LOG_SOURCE, PlannedClick};
use super::progress::LoadWatch;

/// The number of batches that may wait for their acknowledgement.
const BATCHES_IN_FLIGHT_MAX: usize = 64;
/// A batch of clicks fills this many records, before it is packed by partition.
const RECORDS_PER_BATCH: usize = 16;
/// How long a batch may wait for its acknowledgement before it is written again.
const ATTEMPT_MAX: Duration = Duration::from_secs(10);
/// A log that is down may answer at once, and must not be asked in a tight loop.
const PAUSE_BEFORE_REPEAT: Duration = Duration::from_millis(100);

pub(super) fn open(options: &LoadOptions, bootstrap: &str, watch: &Arc<LoadWatch>) -> anyhow::Result<Door> {
    let connection = match ["CLICKTALLY_KAFKA_USER", "CLICKTALLY_KAFKA_PASSWORD"].map(std::env::var) {
        [Ok(user), Ok(password)] if bootstrap.parse().is_ok_and(|broker: SocketAddr| broker.ip().is_loopback()) => {
            KafkaConnection::local(bootstrap, Login::plain(&user, &password))
        }
        _ => KafkaConnection::plaintext(bootstrap),
    };
    let connection = connection.with_topic_prefix(&options.topic_prefix);
    let producer = connection.load_producer().context("cannot make a Kafka producer")?;
    let (queue, batches) = mpsc::channel(QUEUE_BATCHES_MAX);
    let packer = Packer {
        producer,
        partitioner: Partitioner::new(options.groups),
        record_clicks_max: options.record_clicks,
        give_up: Duration::from_secs(options.give_up_s),
        watch: watch.clone(),
    };
    let task = tokio::spawn(async move { packer.work(batches).await });
    Ok(Door::new("log", options.record_clicks.saturating_mul(RECORDS_PER_BATCH), queue, task))
}

/// The records of one batch of clicks.
struct Packed {
    /// In the order of the plan, from 0.
    number: u64,
    clicks: usize,
    malformed: u64,
    records: Vec<OutRecord>,
}

/// A batch, and the outcome of writing it.
type Sent = (Packed, Result<(), LogError>);

struct Packer {
    producer: DurableProducer,
    partitioner: Partitioner,
    record_clicks_max: usize,
    give_up: Duration,
    watch: Arc<LoadWatch>,
}

impl Packer {
    async fn work(&self, mut batches: mpsc::Receiver<Batch>) -> anyhow::Result<()> {
        let mut in_flight = FuturesUnordered::new();
        // Changed only while nothing is in flight.
        let mut lane = self.producer.lane();
        let (mut next_number, mut is_ended) = (0, false);
        // By number, so that they are sent again in their order.
        let mut failed: BTreeMap<u64, Packed> = BTreeMap::new();
        let mut failing_since = None;
        loop {
            tokio::select! {
                Some(sent) = in_flight.next() => {
                    let (packed, written): Sent = sent;
                    if let Err(error) = written {
                        self.may_pass(error, *failing_since.get_or_insert_with(|| SystemClock.monotonic()))?;
                        failed.insert(packed.number, packed);
                    } else {
                        self.watch.add_acknowledged(packed.clicks);
                        failing_since = failing_since.filter(|_| !failed.is_empty());
                    }
                }
                batch = batches.recv(), if !is_ended && failed.is_empty() && in_flight.len() < BATCHES_IN_FLIGHT_MAX => {
                    let Some(batch) = batch else {
                        is_ended = true;
                        continue;
                    };
                    in_flight.push(self.send(lane.clone(), self.pack(next_number, batch)));
                    next_number += 1;
                }
                else => return Ok(()),
            }
            if failed.is_empty() || !in_flight.is_empty() {
                continue;
            }
            tokio::time::sleep(PAUSE_BEFORE_REPEAT).await;
            lane = self.producer.lane();
            for packed in std::mem::take(&mut failed).into_values() {
                self.watch.add_repeat();
                self.watch.add_malformed_repeats(packed.malformed);
                in_flight.push(self.send(lane.clone(), packed));
            }
        }
    }

    async fn send(&self, lane: Lane, packed: Packed) -> Sent {
        let written = tokio::time::timeout(ATTEMPT_MAX, self.producer.write_in(&lane, &packed.records)).await;
        let no_answer = |_| Err(LogError::Unavailable(format!("no acknowledgement within {ATTEMPT_MAX:?}")));
        (packed, written.unwrap_or_else(no_answer))
    }

    /// Fails if no repeat would change the error, or if it has lasted too long.
    fn may_pass(&self, error: LogError, failing_since: Duration) -> anyhow::Result<()> {
        if error.next_move() != NextMove::Retry {
            return Err(error.into());
        }
        if SystemClock.monotonic().saturating_sub(failing_since) > self.give_up {
            return Err(error).with_context(|| format!("Kafka did not acknowledge a batch within {:?}", self.give_up));
        }
        Ok(())
    }

    /// Packs the clicks by partition. The clicks of a partition stay in order.
    fn pack(&self, number: u64, batch: Batch) -> Packed {
        let clicks = batch.len();
        let (mut records, mut malformed) = (Vec::new(), 0);
        let record =
            |partition, value| OutRecord { topic: RAW_CLICKS, partition: Some(partition), key: Vec::new(), value };
        let mut partitions: HashMap<i32, Vec<Click>> = HashMap::new();
        for click in batch {
            let id = click.log_click_id();
            let partition = self.partitioner.shard(click.campaign_id, id).partition();
            if click.fate == Fate::Malformed {
                // The length exceeds the record, so no version of the schema can decode it.
                records.push(record(partition, vec![0x0a, 0xff, 0x01, 0x42]));
                malformed += 1;
                continue;
            }
            let packed = partitions.entry(partition).or_default();
            packed.push(wire_form(click));
            if packed.len() == self.record_clicks_max {
                records.push(record(partition, encode_record(packed)));
                packed.clear();
            }
        }
        let rest = partitions.into_iter().filter(|(_, clicks)| !clicks.is_empty());
        records.extend(rest.map(|(partition, clicks)| record(partition, encode_record(&clicks))));
        Packed { number, clicks, malformed, records }
    }
}

fn wire_form(click: PlannedClick) -> Click {
    let is_refused = !click.consent.is_empty() && !is_given(&click.consent);
    let mut click = Click {
        click_id: click.log_click_id().0,
        campaign_id: click.campaign_id,
        ad_id: click.ad_id,
        event_time_ms: click.event_time_ms,
        ingest_time_ms: click.event_time_ms,
        event_id: click.event_id,
        source: LOG_SOURCE.to_owned(),
        user_id: click.user_id,
        ip_address: click.ip_address,
        user_agent: click.user_agent.into_owned(),
        device_type: click.device_type.into_owned(),
        country: click.country.into_owned(),
        region: click.region,
        ad_format: click.ad_format,
        cost_per_click_micros: click.cost_per_click_micros,
        ad_text: click.ad_text,
        campaign_text: click.campaign_text,
        impression_token: click.impression_token.into_bytes(),
        attributes: match click.publisher.as_str() {
            "" => String::new(),
            publisher => serde_json::json!({ "publisher": publisher }).to_string(),
        },
        ..Click::default()
    };
    AgentRules::default().apply(&mut click);
    if is_refused {
        strip(&mut click);
    }
    click
}

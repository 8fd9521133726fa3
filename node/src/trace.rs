//! Traces a click through the archive, continued by the log.
//!
//! *Reads* the archive, what the log has beyond it, and PostgreSQL. *Writes* nothing, and asks no node.
//! *Promises*: without Kafka it answers from the archive, and warns.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::Context;
use clicktally_billing::trace::{
    FOUND_MAX, Lineage, Logged, Place, Sought, Tracer, archived_copies, archived_verdicts,
};
use clicktally_database::billing::ArchivedStream;
use clicktally_database::{Database, Day};
use clicktally_kafka::{KafkaLog, KafkaLogSettings};
use clicktally_proto::click::record::Click;
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::click_log::{LogRecord, RAW_CLICKS, VERDICT_PARTITIONS, VERDICTS};
use clicktally_proto::identity::shard_key::{GroupId, Partitioner, ShardId};
use clicktally_proto::verdict::Verdict;
use serde::Serialize;

use crate::config::Config;
use crate::log_tail::Tail;

/// For reading what one topic has beyond the archive.
const TAIL_DEADLINE: Duration = Duration::from_secs(30);

#[derive(Debug, Default, Serialize)]
pub struct Trace {
    pub clicks: Vec<Lineage>,
    /// Why the answer may be incomplete.
    pub warnings: Vec<String>,
}

/// `days`: those of event time whose archive files are searched.
///
/// # Errors
/// PostgreSQL or the archive cannot be read.
pub async fn trace(
    config: &Config,
    tracer: &Tracer<'_>,
    sought: &Sought,
    days: RangeInclusive<Day>,
) -> anyhow::Result<Trace> {
    let Tracer { database, store, options, .. } = *tracer;
    let partitioner = Partitioner::new(config.cluster.groups);
    let connection = config.log.connection();
    let log =
        KafkaLog::connect(KafkaLogSettings { connection, partitioner, replication: None, fetch: config.log.fetch })?;
    let mut tails = Tails { log, database, failure: None };
    let mut trace = Trace::default();

    // The log is read first, so a record that is archived meanwhile is found twice, and none is missed.
    let shards = (0..partitioner.groups()).map(GroupId).flat_map(ShardId::of_group);
    let shards: Vec<ShardId> = shards.filter(|shard| sought.may_be_in(*shard)).collect();
    let copies_in = |record: &[u8]| -> Vec<(u32, Click)> {
        (0..).zip(decode_record_owned(record).unwrap_or_default()).filter(|(_, click)| sought.is(click)).collect()
    };
    let logged = tails.search(ArchivedStream::Clicks, &shards, &copies_in).await;
    let archived = archived_copies(database, store, sought, days.start().start_ms()..days.end().end_ms()).await?;
    let copies = merged(logged, archived);
    if copies.len() >= FOUND_MAX {
        trace.warnings.push(format!("the search ended after {FOUND_MAX} copies"));
    }
    let mut clicks: BTreeMap<_, Vec<Logged<Click>>> = BTreeMap::new();
    for copy in copies {
        let Click { click_id, campaign_id, source, event_id, .. } = &copy.value;
        clicks.entry((*click_id, *campaign_id, source.clone(), event_id.clone())).or_default().push(copy);
    }

    let partitions: Vec<ShardId> = (0..VERDICT_PARTITIONS).map(ShardId).collect();
    for copies in clicks.values() {
        let click = &copies[0].value;
        let verdicts_in = |record: &[u8]| -> Vec<(u32, Verdict)> {
            let verdict = Verdict::read(record).ok().filter(|verdict| verdict.click_id == click.click_id);
            verdict.map(|verdict| (0, verdict)).into_iter().collect()
        };
        let logged = tails.search(ArchivedStream::Verdicts, &partitions, &verdicts_in).await;
        // The files that a run of the click's day reads.
        let span = Day::of(click.event_time_ms).map_or(0..0, |day| {
            day.start_ms().saturating_sub(options.margin_ms)..day.end_ms().saturating_add(options.margin_ms)
        });
        let archived = archived_verdicts(database, store, click.id(), span).await?;
        let lineage = tracer.lineage(copies, merged(logged, archived)).await;
        let context = || format!("click {} was found; --no-billing traces it without a recount", click.click_id);
        trace.clicks.push(lineage.with_context(context)?);
    }
    let unread = |cause| format!("records that are not archived yet may be missing: cannot read Kafka: {cause}");
    trace.warnings.extend(tails.failure.map(unread));
    Ok(trace)
}

/// In the order of the log. A record that is in both keeps its file.
fn merged<T>(logged: Vec<Logged<T>>, archived: Vec<Logged<T>>) -> Vec<Logged<T>> {
    let mut by_place = BTreeMap::new();
    for found in logged.into_iter().chain(archived) {
        by_place.insert(found.place, found);
    }
    by_place.into_values().collect()
}

/// What a record holds of the things sought, each with its position.
type Finder<'a, T> = &'a (dyn Fn(&[u8]) -> Vec<(u32, T)> + Sync);

struct Tails<'a> {
    log: KafkaLog,
    database: &'a Database,
    /// After a failure Kafka is not asked again.
    failure: Option<String>,
}

impl Tails<'_> {
    async fn search<T: Send>(
        &mut self,
        stream: ArchivedStream,
        partitions: &[ShardId],
        find: Finder<'_, T>,
    ) -> Vec<Logged<T>> {
        let mut found = Vec::new();
        if self.failure.is_none() {
            let read = tokio::time::timeout(TAIL_DEADLINE, self.read(stream, partitions, find, &mut found)).await;
            let read = read.unwrap_or_else(|_| Err(anyhow::anyhow!("it took more than {TAIL_DEADLINE:?}")));
            self.failure = read.err().map(|error| error.to_string());
        }
        found
    }

    async fn read<T: Send>(
        &self,
        stream: ArchivedStream,
        partitions: &[ShardId],
        find: Finder<'_, T>,
        found: &mut Vec<Logged<T>>,
    ) -> anyhow::Result<()> {
        let readers = self.log.topic_readers(if stream == ArchivedStream::Clicks { RAW_CLICKS } else { VERDICTS })?;
        let mut tail = Tail::of(&readers, self.database, stream).await?;
        let generation = tail.generation;
        for &partition in partitions {
            let mut take = |record: LogRecord<'_>| {
                for (position, value) in find(record.value).into_iter().take(FOUND_MAX - found.len()) {
                    let place = Place { partition, generation, offset: record.offset, position };
                    found.push(Logged { place, arrival_ms: record.arrival_ms, file: None, value });
                }
            };
            tail.read(partition, &mut take).await?;
        }
        Ok(())
    }
}

//! Reads Kafka's end offsets, and waits until the archive has reached them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use clicktally_attribution::conversion::TOPIC;
use clicktally_database::Database;
use clicktally_database::billing::{ArchivedStream, archived_offsets, log_generations};
use clicktally_database::notifications::Channel;
use clicktally_kafka::{CONVERSION_PARTITIONS, KafkaConnection, topic_id};
use clicktally_proto::click_log::{RAW_CLICKS, VERDICT_PARTITIONS, VERDICTS};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};

use super::fetcher;
use super::stalls::Stalls;
use crate::error::ArchiveError;
use crate::metrics::ArchiveMetrics;

const ASK_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// The end of what is readable in each shard, asked of the broker now.
#[clicktally_proto::boxed]
pub async fn log_end_offsets(
    log: &KafkaConnection,
    topic: &str,
    partitioner: Partitioner,
) -> Result<BTreeMap<ShardId, u64>, ArchiveError> {
    end_offsets(log, topic, u16::try_from(partitioner.partitions()).map_err(|_| ArchiveError::Overflow("partitions"))?)
        .await
}

/// The end offset of each partition of the verdict topic.
#[clicktally_proto::boxed]
pub async fn verdict_end_offsets(log: &KafkaConnection) -> Result<BTreeMap<ShardId, u64>, ArchiveError> {
    end_offsets(log, VERDICTS, VERDICT_PARTITIONS).await
}

async fn end_offsets(
    log: &KafkaConnection,
    topic: &str,
    partitions: u16,
) -> Result<BTreeMap<ShardId, u64>, ArchiveError> {
    end_offsets_of(log, topic, (0..partitions).map(ShardId).collect()).await
}

pub(super) async fn end_offsets_of(
    log: &KafkaConnection,
    topic: &str,
    shards: Vec<ShardId>,
) -> Result<BTreeMap<ShardId, u64>, ArchiveError> {
    let (log, topic) = (log.clone(), topic.to_owned());
    tokio::task::spawn_blocking(move || fetcher::end_offsets(&log, &topic, shards.into_iter())).await?
}

/// The first offset that a shard's partition still has, asked of the broker now.
pub(super) async fn log_start_offset(log: &KafkaConnection, topic: &str, shard: ShardId) -> Result<u64, ArchiveError> {
    let (log, topic) = (log.clone(), topic.to_owned());
    tokio::task::spawn_blocking(move || fetcher::start_offset(&log, &topic, shard)).await?
}

/// The archived end offset of each shard in the topic with this id. Empty if the archiver has not started on that
/// topic.
async fn archived_of(
    database: &Database,
    stream: ArchivedStream,
    log: Option<LogId>,
) -> Result<BTreeMap<ShardId, u64>, ArchiveError> {
    let generations = log_generations(database, stream).await?;
    let is_read = generations.of(log) == Some(generations.newest());
    Ok(if is_read { archived_offsets(database, stream).await? } else { BTreeMap::new() })
}

/// The offsets of each shard that the log has deleted before they were archived. The archiver stalls at these offsets.
#[clicktally_proto::boxed]
pub async fn lost_offsets(
    log: &KafkaConnection,
    topic: &str,
    partitioner: Partitioner,
    database: &Database,
) -> Result<BTreeMap<ShardId, Range<u64>>, ArchiveError> {
    let archived = archived_of(database, ArchivedStream::Clicks, topic_id(log, topic).await?).await?;
    let mut lost = BTreeMap::new();
    for shard in log_end_offsets(log, topic, partitioner).await?.into_keys() {
        let due = archived.get(&shard).copied().unwrap_or(0);
        let log_start = log_start_offset(log, topic, shard).await?;
        if due < log_start {
            lost.insert(shard, due..log_start);
        }
    }
    Ok(lost)
}

/// Shows how far the archive is behind the log. It asks both, so the answer is right also while no archiver runs.
/// `now` is monotonic.
#[clicktally_proto::boxed]
pub async fn show_lag(
    log: &KafkaConnection,
    topic: &str,
    partitioner: Partitioner,
    database: &Database,
    metrics: &ArchiveMetrics,
    stalls: &mut Stalls,
    now: Duration,
) -> Result<(), ArchiveError> {
    // Read the archive's offsets before Kafka's, so that the archive never appears ahead. A lag that has just been
    // cleared may still show.
    let archived = archived_of(database, ArchivedStream::Clicks, topic_id(log, topic).await?).await?;
    let ends = log_end_offsets(log, topic, partitioner).await?;
    let behind = |(shard, end): (&ShardId, &u64)| end.saturating_sub(archived.get(shard).copied().unwrap_or(0));
    let lag: u64 = ends.iter().map(behind).sum();
    metrics.archive_lag_offsets.set(i64::try_from(lag).unwrap_or(i64::MAX));
    metrics.archive_stalled_seconds.set(stalls.observe(&archived, &ends, now).as_secs_f64());
    Ok(())
}

/// Asks the archivers, wherever they run, to write out what they hold, and returns once the manifest covers `ends`
/// (exclusive) of the topic with the id `log`.
///
/// # Errors
/// `ArchiveBehind` when that takes longer than `deadline`.
#[clicktally_proto::boxed]
pub async fn wait_until_archived(
    database: &Database,
    stream: ArchivedStream,
    log: Option<LogId>,
    ends: &BTreeMap<ShardId, u64>,
    deadline: Duration,
) -> Result<(), ArchiveError> {
    // 1. Listen. 2. Look. 3. Ask. So a file that is committed at any moment from here is seen or announced.
    let mut announcements = database.listen(Channel::Archived).await?;
    let waiting = async {
        loop {
            if missing(database, stream, log, ends).await? == 0 {
                return Ok(());
            }
            // Ask again now and then: an archiver that starts later did not hear the first request.
            database.notify(Channel::FlushArchive).await?;
            let mut announced = tokio::time::timeout(ASK_AGAIN_AFTER, announcements.next()).await;
            while announced.is_ok() && missing(database, stream, log, ends).await? > 0 {
                announced.unwrap_or(Ok(()))?;
                announced = tokio::time::timeout(ASK_AGAIN_AFTER, announcements.next()).await;
            }
        }
    };
    match tokio::time::timeout(deadline, waiting).await {
        Ok(outcome) => outcome,
        Err(_) => Err(ArchiveError::ArchiveBehind {
            waited_ms: u64::try_from(deadline.as_millis()).unwrap_or(u64::MAX),
            missing: missing(database, stream, log, ends).await?,
        }),
    }
}

/// Returns once the archive has all conversions that Kafka has now.
///
/// # Errors
/// `Log`; `ArchiveBehind`.
#[clicktally_proto::boxed]
pub async fn wait_for_conversions(
    database: &Database,
    log: &KafkaConnection,
    deadline: Duration,
) -> Result<(), ArchiveError> {
    let (id, ends) = (topic_id(log, TOPIC).await?, end_offsets(log, TOPIC, CONVERSION_PARTITIONS).await?);
    wait_until_archived(database, ArchivedStream::Conversions, id, &ends, deadline).await
}

/// Returns once the archive has all clicks, verdicts and conversions that Kafka has now.
///
/// # Errors
/// `Log`; `ArchiveBehind`.
#[clicktally_proto::boxed]
pub async fn wait_for_all_topics(
    database: &Database,
    log: &KafkaConnection,
    partitioner: Partitioner,
    deadline: Duration,
) -> Result<(), ArchiveError> {
    wait_for_judged_clicks(database, log, partitioner, deadline).await?;
    wait_for_conversions(database, log, deadline).await
}

/// Returns once the archive has all clicks and verdicts that Kafka has now.
#[clicktally_proto::boxed]
pub async fn wait_for_judged_clicks(
    database: &Database,
    log: &KafkaConnection,
    partitioner: Partitioner,
    deadline: Duration,
) -> Result<(), ArchiveError> {
    let (id, ends) = (topic_id(log, RAW_CLICKS).await?, log_end_offsets(log, RAW_CLICKS, partitioner).await?);
    wait_until_archived(database, ArchivedStream::Clicks, id, &ends, deadline).await?;
    let (id, ends) = (topic_id(log, VERDICTS).await?, verdict_end_offsets(log).await?);
    wait_until_archived(database, ArchivedStream::Verdicts, id, &ends, deadline).await
}

async fn missing(
    database: &Database,
    stream: ArchivedStream,
    log: Option<LogId>,
    ends: &BTreeMap<ShardId, u64>,
) -> Result<usize, ArchiveError> {
    let archived = archived_of(database, stream, log).await?;
    Ok(ends.iter().filter(|(shard, end)| archived.get(shard).copied().unwrap_or(0) < **end).count())
}

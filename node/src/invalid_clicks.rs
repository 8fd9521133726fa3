//! Lists the invalid clicks of a campaign from the archive, continued by the log.
//!
//! *Reads* the archive, and what the log has beyond it. *Writes* nothing, and does not ask the archiver for files.
//! *Promises*: a node makes one page at a time, in bounded memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clicktally_billing::archive::ArchiveStore;
use clicktally_billing::listed_clicks::{
    ListedCampaign, ListedFiles, ROWS_READ_MAX, listed_files, read_clicks, read_verdicts,
};
use clicktally_database::Database;
use clicktally_database::billing::{ArchivedStream, archived_offsets, log_generations};
use clicktally_fraud::listing::{ListPage, ListQuestion, Listing, LoggedCopy};
use clicktally_kafka::{KafkaLog, TopicReaders};
use clicktally_ports::{InvalidClicks, Unlisted};
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::click_log::{LogRecord, RAW_CLICKS, VERDICT_PARTITIONS, VERDICTS};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_proto::verdict::Verdict;
use tokio::sync::Mutex;

/// One page reads at most so much of a topic. The archive is normally less than a minute behind.
const TAIL_BYTES_MAX: usize = 1 << 30;
/// Other tasks run after so many records.
const RECORDS_PER_DRAIN: usize = 64;
/// How often a reader looks for records that are on their way.
const READ_PAUSE: Duration = Duration::from_millis(2);

pub struct LoggedInvalidClicks {
    log: Arc<KafkaLog>,
    partitioner: Partitioner,
    database: Database,
    /// A folder or a bucket. It is opened when it is needed.
    location: String,
    /// Those of clicks and of verdicts, from the first question on. Held while a page is made, because a partition has
    /// one reader at a time.
    readers: Mutex<Option<[TopicReaders; 2]>>,
}

impl LoggedInvalidClicks {
    pub fn new(log: Arc<KafkaLog>, partitioner: Partitioner, database: Database, location: String) -> Self {
        LoggedInvalidClicks { log, partitioner, database, location, readers: Mutex::default() }
    }

    async fn read(&self, question: ListQuestion) -> anyhow::Result<Result<ListPage, Unlisted>> {
        let mut readers = self.readers.lock().await;
        let [clicks, verdicts] = match &mut *readers {
            Some(readers) => &*readers,
            none => &*none.insert([self.log.topic_readers(RAW_CLICKS)?, self.log.topic_readers(VERDICTS)?]),
        };
        // The tails begin before the files are listed. So a file that is written in between is read twice, which
        // changes nothing, and none is missed.
        let mut clicks = Tail::of(clicks, &self.database, ArchivedStream::Clicks).await?;
        let mut verdicts = Tail::of(verdicts, &self.database, ArchivedStream::Verdicts).await?;
        let group = self.partitioner.group(question.campaign_id);
        let files = match listed_files(&self.database, group, question.from.0..question.to_ms, ROWS_READ_MAX).await? {
            ListedFiles::Files(files) => files,
            ListedFiles::TooMany { fitting_to_ms } => return Ok(Err(Unlisted::TooLarge { fitting_to_ms })),
        };
        let (of_clicks, of_verdicts): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|file| file.stream == ArchivedStream::Clicks);
        let store = ArchiveStore::open_own(&self.location, &self.database).await?;

        let campaign = ListedCampaign { campaign_id: question.campaign_id, group };
        let mut listing = Listing::new(question);
        let shards: Vec<ShardId> = ShardId::of_group(group).collect();
        for shard in shards {
            for file in &of_clicks {
                if file.shard == shard {
                    read_clicks(&store, file, &mut listing).await?;
                }
            }
            clicks.read(shard, &mut |record| see_record(&mut listing, shard, record)).await?;
        }
        let mut listing = listing.judge();
        if listing.is_empty() {
            return Ok(Ok(listing.page()));
        }
        for file in &of_verdicts {
            read_verdicts(&store, file, campaign, &mut listing).await?;
        }
        for partition in 0..VERDICT_PARTITIONS {
            let mut note = |record: LogRecord<'_>| {
                // Other records count for nothing, also on invoices.
                if let Ok(verdict) = Verdict::read(record.value)
                    && campaign.is_judged_by(&verdict)
                {
                    listing.note(verdict);
                }
            };
            verdicts.read(ShardId(partition), &mut note).await?;
        }
        Ok(Ok(listing.page()))
    }
}

#[async_trait::async_trait]
impl InvalidClicks for LoggedInvalidClicks {
    async fn page(&self, question: ListQuestion) -> Result<ListPage, Unlisted> {
        self.read(question).await.unwrap_or_else(|error| Err(Unlisted::Unavailable(error.to_string())))
    }
}

/// A record that cannot be decoded was quarantined.
fn see_record(listing: &mut Listing, shard: ShardId, record: LogRecord<'_>) {
    for click in decode_record_owned(record.value).unwrap_or_default() {
        let copy = LoggedCopy {
            click_id: click.click_id,
            campaign_id: click.campaign_id,
            campaign_text: &click.campaign_text,
            source: &click.source,
            event_id: &click.event_id,
            event_time_ms: click.event_time_ms,
            arrival_ms: record.arrival_ms,
            evidence: click.evidence,
            user_agent: &click.user_agent,
            attributes: &click.attributes,
        };
        listing.see(shard, &copy);
    }
}

/// What a topic has beyond the archive.
struct Tail<'a> {
    readers: &'a TopicReaders,
    topic: Option<LogId>,
    archived: BTreeMap<ShardId, u64>,
    read_bytes: usize,
}

impl<'a> Tail<'a> {
    async fn of(readers: &'a TopicReaders, database: &Database, stream: ArchivedStream) -> anyhow::Result<Tail<'a>> {
        let topic = readers.topic_id().await?;
        let generations = log_generations(database, stream).await?;
        let is_begun = generations.of(topic) == Some(generations.newest());
        let archived = if is_begun { archived_offsets(database, stream).await? } else { BTreeMap::new() };
        Ok(Tail { readers, topic, archived, read_bytes: 0 })
    }

    async fn read(&mut self, partition: ShardId, take: &mut (dyn FnMut(LogRecord<'_>) + Send)) -> anyhow::Result<()> {
        let archived = self.archived.get(&partition).copied().unwrap_or(0);
        let end = self.readers.end_offset(partition).await?;
        if archived >= end {
            return Ok(());
        }
        let from = archived.max(self.readers.start_offset(partition).await?);
        let mut reader = self.readers.open(partition, from, self.topic)?;
        while reader.position() < end {
            let taken = reader.drain(RECORDS_PER_DRAIN, &mut |record| {
                self.read_bytes += record.value.len();
                take(record);
            })?;
            anyhow::ensure!(
                self.read_bytes <= TAIL_BYTES_MAX,
                "the archive is more than {} MiB behind the log: check that the archiver runs",
                TAIL_BYTES_MAX >> 20
            );
            if taken == 0 {
                tokio::time::sleep(READ_PAUSE).await;
            } else {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }
}

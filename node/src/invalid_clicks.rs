//! Lists the invalid clicks of a campaign from the archive, continued by the log.
//!
//! *Reads* the archive, and what the log has beyond it. *Writes* nothing, and does not ask the archiver for files.
//! *Promises*: a node makes one page at a time, in bounded memory.

use std::sync::Arc;

use clicktally_billing::archive::ArchiveStore;
use clicktally_billing::listed_clicks::{
    ListedCampaign, ListedFiles, ROWS_READ_MAX, listed_files, read_clicks, read_verdicts,
};
use clicktally_database::Database;
use clicktally_database::billing::ArchivedStream;
use clicktally_fraud::listing::{ListPage, ListQuestion, Listing, LoggedCopy};
use clicktally_kafka::{KafkaLog, TopicReaders};
use clicktally_ports::{InvalidClicks, Unlisted};
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::click_log::{LogRecord, RAW_CLICKS, VERDICT_PARTITIONS, VERDICTS};
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_proto::verdict::Verdict;
use tokio::sync::Mutex;

use crate::log_tail::Tail;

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

//! Opens readers of one topic's partitions: one fetcher or one client of the library serves all of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clicktally_proto::click_log::{LogError, ShardReader};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use serde::{Deserialize, Serialize};

use super::client_error::log_error;
use super::connection::{KafkaConnection, ReadingClient};
use super::direct::{Fetcher, Pace};
use super::rereading::{Reading, RereadingShardReader};
use super::topic_watch::TopicWatch;

const EVENTS_POLL: Duration = Duration::from_millis(500);

/// What reads the raw log (`docs/decisions/007-direct-fetch.md`), and writes captured clicks to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FetchBy {
    /// The fetcher of this crate, the cheaper one (`docs/performance.md`). Record batches of format 2 (Kafka
    /// 0.11 and newer).
    #[default]
    Direct,
    /// The client library, for what the fetcher cannot read.
    Librdkafka,
}

pub struct PartitionReaders {
    reading: Arc<Reading>,
    is_stopping: Arc<AtomicBool>,
}

impl PartitionReaders {
    /// Connects in the background. `held_bytes_max`: answers in memory that no reader has taken apart yet. The client
    /// library has limits and a pace of its own.
    pub fn start(
        connection: &KafkaConnection,
        topic: &str,
        fetch: FetchBy,
        held_bytes_max: usize,
        pace: Pace,
    ) -> Result<PartitionReaders, LogError> {
        let is_stopping = Arc::new(AtomicBool::new(false));
        let fatal = |error: std::io::Error| LogError::Fatal(error.to_string());
        let reading = match fetch {
            FetchBy::Direct => {
                let fetcher = Fetcher::start(connection.clone(), topic, held_bytes_max, pace);
                Reading::Direct(fetcher.map_err(fatal)?)
            }
            FetchBy::Librdkafka => {
                let client = Arc::new(ReadingClient::new(connection).map_err(log_error)?);
                let watch = TopicWatch::start(connection.clone(), topic.to_owned()).map_err(fatal)?;
                serve_events(Arc::clone(&client), Arc::clone(&is_stopping)).map_err(fatal)?;
                Reading::Librdkafka { topic: connection.topic(topic).into(), client, watch }
            }
        };
        Ok(PartitionReaders { reading: Arc::new(reading), is_stopping })
    }

    /// One reader of a partition at a time. `log`: as in [`clicktally_proto::click_log::ClickLog::open`].
    pub fn open(&self, shard: ShardId, from: u64, log: Option<LogId>) -> Result<Box<dyn ShardReader>, LogError> {
        Ok(Box::new(RereadingShardReader::open(Arc::clone(&self.reading), shard, from, log)?))
    }

    /// Fetches a shard's records up to `end` without the usual rest, and waits briefly for them.
    pub(crate) async fn fetch_to(&self, shard: ShardId, end: u64) {
        if let Reading::Direct(fetcher) = &*self.reading {
            fetcher.fetch_to(shard, end).await;
        }
    }
}

impl Drop for PartitionReaders {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }
}

/// Serves the client's own events until the readers are dropped.
fn serve_events(client: Arc<ReadingClient>, is_stopping: Arc<AtomicBool>) -> std::io::Result<()> {
    let serve = move || {
        while !is_stopping.load(Ordering::Relaxed) {
            client.serve_events(EVENTS_POLL);
        }
    };
    std::thread::Builder::new().name("log-events".into()).spawn(serve).map(|_| ())
}

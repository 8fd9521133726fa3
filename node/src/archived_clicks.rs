//! Answers questions about single clicks from the archive, which is brought up to date first.

use std::sync::Arc;
use std::time::Duration;

use clicktally_archive::{ArchiveStore, wait_for_judged_clicks};
use clicktally_billing::search::count_chosen;
use clicktally_database::Database;
use clicktally_kafka::KafkaConnection;
use clicktally_ports::{RawClicks, RawCounts};
use clicktally_proto::click::click_rule::RawQuestion;
use clicktally_proto::click_log::ClickLog;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::Partitioner;
use tokio::sync::Mutex;

use crate::config::Config;

/// The archiver writes small files when it is asked for the newest clicks. Within this time one request is enough.
const FRESH_FOR_MS: u64 = 10_000;
/// For the clicks, and again for the verdicts. Both waits end before the request does, so its error names the archiver.
const ARCHIVE_DEADLINE: Duration = Duration::from_secs(25);

pub struct ArchivedClicks {
    log: Arc<dyn ClickLog>,
    kafka: KafkaConnection,
    partitioner: Partitioner,
    database: Database,
    /// A folder or a bucket. It is opened when it is needed.
    location: String,
    /// Every click and verdict that arrived before this is in the archive. Held while a question is answered, because each takes
    /// much memory.
    archived_to_ms: Mutex<UnixMillis>,
}

impl ArchivedClicks {
    pub fn new(config: &Config, log: Arc<dyn ClickLog>, database: Database) -> ArchivedClicks {
        let (kafka, partitioner) = (config.log.connection(), Partitioner::new(config.cluster.groups));
        let location = config.archive_location();
        ArchivedClicks { log, kafka, partitioner, database, location, archived_to_ms: Mutex::default() }
    }

    /// Has the archiver write out what the log holds now, unless that was done a moment ago.
    async fn refresh(&self, archived_to_ms: &mut UnixMillis) -> Result<(), String> {
        let now_ms = self.log.time_ms().await.map_err(|error| error.to_string())?;
        if now_ms < archived_to_ms.saturating_add(FRESH_FOR_MS) {
            return Ok(());
        }
        let archived = wait_for_judged_clicks(&self.database, &self.kafka, self.partitioner, ARCHIVE_DEADLINE).await;
        archived.map_err(|error| error.to_string())?;
        *archived_to_ms = now_ms;
        Ok(())
    }
}

#[async_trait::async_trait]
impl RawClicks for ArchivedClicks {
    async fn count(&self, question: RawQuestion) -> Result<RawCounts, String> {
        let mut archived_to_ms = self.archived_to_ms.lock().await;
        self.refresh(&mut archived_to_ms).await?;
        let store = ArchiveStore::open_own(&self.location, &self.database).await.map_err(|error| error.to_string())?;
        let clicks = count_chosen(&self.database, &store, &question).await.map_err(|error| error.to_string())?;
        Ok(RawCounts { clicks, as_of_ms: *archived_to_ms })
    }
}

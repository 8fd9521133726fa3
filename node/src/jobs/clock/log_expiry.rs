//! With `[log] kept_days`, lets Kafka delete old records only when the archive has them, and only up to the horizon.
//!
//! A broker deletes by its own clock, whatever was archived. So the topics have no retention, except for some minutes
//! after the archive has caught up. Deleting records by offset would not do: the segment of a quiet partition would stay.
//! But a broker deletes nothing behind a record from the future, so such a partition is also deleted by offset.
//!
//! *Reads* the manifest and `audit.horizon`. *Writes* `retention.ms` of the archived topics. *On restart* it removes it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::wait_for_all_topics;
use clicktally_database::Database;
use clicktally_database::audit::horizon::horizon;
use clicktally_database::billing::{ArchivedStream, old_offsets_behind_future};
use clicktally_kafka::{KafkaConnection, TopicAdmin};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

use crate::config::Config;
use crate::jobs::archive::archiver::topic_of;

const PART: Part = Part::Job { name: "log expiry", consequence: "Kafka keeps clicks for too long, or too briefly" };
const PERIOD_S: u64 = 2 * 60 * 60;
/// The seconds of each period in which the topics have a retention. A broker looks for old segments every five minutes.
const DELETING_S: std::ops::Range<u64> = 600..1_020;
const ARCHIVE_DEADLINE: Duration = Duration::from_secs(60);

pub(super) struct LogExpiry {
    admin: TopicAdmin,
    connection: KafkaConnection,
    partitioner: Partitioner,
    kept_ms: u64,
    database: Database,
    group: Group,
    clock: Arc<dyn Clock>,
}

impl LogExpiry {
    pub(super) fn new(config: &Config, database: Database, group: Group, clock: Arc<dyn Clock>) -> LogExpiry {
        let (connection, partitioner) = (config.log.connection(), Partitioner::new(config.cluster.groups));
        let admin = TopicAdmin::new(connection.clone(), partitioner, None);
        // A record that just misses one period is still gone in time.
        let kept_ms = u64::from(config.log.kept_days) * DAY_MS - PERIOD_S * 1_000;
        LogExpiry { admin, connection, partitioner, kept_ms, database, group, clock }
    }

    /// Deletes by offset what a retention would not reach.
    async fn safe_retention_ms(&self) -> Result<u64, JobError> {
        wait_for_all_topics(&self.database, &self.connection, self.partitioner, ARCHIVE_DEADLINE).await?;
        let (horizon, now_ms) = (horizon(&self.database).await?, self.clock.now_ms());
        let before_ms = horizon.limit(now_ms).saturating_sub(self.kept_ms);
        for stream in ArchivedStream::ALL {
            let ends = old_offsets_behind_future(&self.database, stream, before_ms, now_ms).await?;
            self.admin.delete_records(topic_of(stream), &ends).await?;
        }
        Ok(now_ms - before_ms)
    }
}

#[async_trait]
impl Job for LogExpiry {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(10), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        if self.group.is_leader() {
            let is_due = DELETING_S.contains(&(self.clock.monotonic().as_secs() % PERIOD_S));
            let retention_ms = if is_due { self.safe_retention_ms().await.map(Some) } else { Ok(None) };
            self.admin.retain_archived_topics(retention_ms.as_ref().ok().copied().flatten()).await?;
            retention_ms?;
        }
        Ok(Progress::Done)
    }
}

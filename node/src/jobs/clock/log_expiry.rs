//! Lets Kafka delete old records only when the archive has them, and only up to the horizon.
//!
//! A broker deletes by its own clock, whatever was archived. So the topics have no retention, except for some minutes
//! after the archive has caught up. Deleting records by offset would not do: the segment of a quiet partition would stay.
//! But a broker deletes nothing behind a record from the future, so such a partition is also deleted by offset.
//!
//! *Reads* the manifest and `audit.horizon`. *Writes* the retention of the archived topics. *On restart* it removes it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::wait_for_all_topics;
use clicktally_database::Database;
use clicktally_database::audit::horizon::horizon;
use clicktally_database::billing::{ArchivedStream, old_offsets_behind_future};
use clicktally_kafka::{KafkaConnection, RetentionStep, RetentionTurn, TopicAdmin};
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

use crate::config::Config;
use crate::jobs::archive::archiver::topic_of;

const PART: Part = Part::Job { name: "log expiry", consequence: "Kafka keeps clicks for too long, or too briefly" };
const ROUND_S: u64 = 2 * 60 * 60;
/// The seconds of each round in which the topics have a retention. A broker looks for old segments every five minutes.
const DELETING_S: std::ops::Range<u64> = 600..1_020;
const ARCHIVE_DEADLINE: Duration = Duration::from_secs(60);

pub(super) struct LogExpiry {
    admin: TopicAdmin,
    connection: KafkaConnection,
    partitioner: Partitioner,
    database: Database,
    group: Group,
    clock: Arc<dyn Clock>,
    has_peers: bool,
    is_finalized: bool,
    /// The monotonic minute in which the archive last had every record. Each wait makes the archivers write a file.
    archived_minute: Option<u64>,
}

impl LogExpiry {
    pub(super) fn new(config: &Config, database: Database, group: Group, clock: Arc<dyn Clock>) -> LogExpiry {
        let (connection, partitioner) = (config.log.connection(), Partitioner::new(config.cluster.groups));
        let admin = TopicAdmin::new(connection.clone(), partitioner, None);
        let has_peers = config.cluster.peers.len() > 1;
        LogExpiry {
            admin,
            connection,
            partitioner,
            database,
            group,
            clock,
            has_peers,
            is_finalized: false,
            archived_minute: None,
        }
    }

    async fn step(&mut self) -> Result<RetentionStep, JobError> {
        if !self.group.is_leader() {
            return Ok(RetentionStep::Follow);
        }
        if !self.is_finalized {
            self.is_finalized = self.database.unfinalized_migrations().await?.is_empty();
        }
        let now_s = self.clock.monotonic().as_secs();
        if !DELETING_S.contains(&(now_s % ROUND_S)) {
            return Ok(RetentionStep::Hold);
        }
        if self.archived_minute != Some(now_s / 60) {
            wait_for_all_topics(&self.database, &self.connection, self.partitioner, ARCHIVE_DEADLINE).await?;
            self.archived_minute = Some(now_s / 60);
        }
        let (horizon, now_ms) = (horizon(&self.database).await?, self.clock.now_ms());
        let behind_ms = now_ms - horizon.limit(now_ms);
        // A record that just misses one round is still gone in time.
        Ok(RetentionStep::Delete { extra_ms: behind_ms.cast_signed() - (ROUND_S * 1_000).cast_signed() })
    }

    /// Deletes by offset what a retention does not reach.
    async fn delete_behind_future(&self, stream: ArchivedStream, retention_ms: u64) -> Result<(), JobError> {
        let now_ms = self.clock.now_ms();
        let ends =
            old_offsets_behind_future(&self.database, stream, now_ms.saturating_sub(retention_ms), now_ms).await?;
        Ok(self.admin.delete_records(topic_of(stream), &ends).await?)
    }
}

#[async_trait]
impl Job for LogExpiry {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(10), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let step = self.step().await;
        let turn = RetentionTurn {
            step: step.as_ref().map_or(RetentionStep::Hold, |step| *step),
            is_finalized: self.is_finalized,
            is_only_node: !self.has_peers && self.group.read(|state| state.nodes().len() == 1),
        };
        let periods_ms = self.admin.retain_archived_topics(turn).await?;
        if let RetentionStep::Delete { extra_ms } = step? {
            for stream in ArchivedStream::ALL {
                if let Some(period_ms) = periods_ms.get(topic_of(stream)) {
                    self.delete_behind_future(stream, period_ms.saturating_add_signed(extra_ms)).await?;
                }
            }
        }
        Ok(Progress::Done)
    }
}

//! The window writer's tables in PostgreSQL: `reports.ad_minute`, `reports.late_click`, `reports.sink_progress`.
//!
//! `clicktally_database::reports` has the transaction and its promises. This adapter gives it the writer's session
//! and rows.

use super::window_writer::Expired;
use std::sync::{Arc, LazyLock};

use async_trait::async_trait;
use clicktally_database::audit::Generation;
use clicktally_database::reports::{self, BatchOutcome, CompleteBefore, RefusedRow, TopicRange, WindowBatch};
use clicktally_database::{AdvisoryLock, Database, DatabaseError, LockSession};
use clicktally_metrics::{FIXED, registered};
use clicktally_proto::click_log::{LATE_CLICKS, WINDOW_COUNTS};
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_runtime::halts::{Halts, Part};
use prometheus::IntCounter;
use tokio::sync::watch;

use super::singleton;
use super::window_rows::{OutProgress, WindowRows};
use super::window_writer::{SinkError, WindowTables, WriterSession};

static REFUSED: LazyLock<IntCounter> = LazyLock::new(|| {
    let help = "Rows of the outbound topics that PostgreSQL refused; reports.refused_row has them, with the reasons";
    registered(IntCounter::new("clicktally_window_rows_refused_total", help).expect(FIXED))
});

/// Returns the id of the writer's cluster, once it has one.
pub type OwnCluster = Arc<dyn Fn() -> Option<ClusterId> + Send + Sync>;

#[derive(Clone)]
pub struct PostgresTables {
    database: Database,
    cluster: OwnCluster,
    halts: Arc<Halts>,
}

impl PostgresTables {
    pub fn new(database: Database, cluster: OwnCluster, halts: Arc<Halts>) -> PostgresTables {
        PostgresTables { database, cluster, halts }
    }
}

impl From<DatabaseError> for SinkError {
    fn from(error: DatabaseError) -> SinkError {
        SinkError::Tables { next_move: error.next_move(), source: error.into() }
    }
}

#[async_trait]
impl WindowTables for PostgresTables {
    async fn obtain(&self, stop: &mut watch::Receiver<bool>) -> Option<Box<dyn WriterSession>> {
        let session =
            singleton::obtain(&self.database, AdvisoryLock::WindowWriter, Part::WindowWriter, &self.halts, stop)
                .await?;
        Some(Box::new(PostgresSession { session, tables: self.clone(), generation: Generation::default() }))
    }
}

/// Holds the lock, and commits the offsets: a writer that lost its lock cannot move them.
struct PostgresSession {
    session: LockSession,
    tables: PostgresTables,
    /// The database's generation when the progress was read.
    generation: Generation,
}

#[async_trait]
impl WriterSession for PostgresSession {
    async fn progress(&mut self) -> Result<OutProgress, SinkError> {
        let known = |name: &str| [WINDOW_COUNTS, LATE_CLICKS].into_iter().find(|topic| *topic == name);
        let progress = reports::writer_progress(&mut self.session, (self.tables.cluster)()).await?;
        self.generation = progress.generation;
        let rows = progress
            .offsets
            .into_iter()
            .filter_map(|(topic, partition, next)| Some(((known(&topic)?, partition), next)));
        Ok(rows.collect())
    }

    async fn write(&mut self, rows: &WindowRows) -> Result<(), SinkError> {
        let progress = rows
            .progress
            .iter()
            .map(|(&(topic, partition), &(first, next))| TopicRange { topic, partition, first, next })
            .collect();
        let batch = WindowBatch {
            cluster: (self.tables.cluster)(),
            generation: self.generation,
            windows: rows.windows.values().collect(),
            superseded: rows.superseded.values().collect(),
            doubtful: rows.doubtful.iter().collect(),
            late: rows.late.values().collect(),
            progress,
            is_final_only: rows.has_blocks,
        };
        match reports::write_shared(&self.tables.database, &mut self.session, batch).await? {
            BatchOutcome::Committed { strays, refused } => {
                for RefusedRow { topic, subject, reason } in &refused {
                    tracing::error!(topic, subject, reason, "PostgreSQL refuses a row: it is in reports.refused_row");
                }
                REFUSED.inc_by(refused.len() as u64);
                if strays > 0 {
                    tracing::warn!(strays, "left out windows of a cluster that does not own this database");
                }
                Ok(())
            }
            BatchOutcome::Overtaken { range: TopicRange { topic, partition, first, .. }, found } => {
                Err(SinkError::Overtaken { topic, partition, expected: first, found })
            }
        }
    }

    async fn note_complete(&mut self, complete: &CompleteBefore) -> Result<(), SinkError> {
        Ok(reports::note_complete(&mut self.session, (self.tables.cluster)(), self.generation, complete).await?)
    }

    async fn skip(&mut self, expired: &Expired) -> Result<(), SinkError> {
        let first =
            Vec::from_iter(expired.first.iter().map(|(&(topic, partition), &offset)| (topic, partition, offset)));
        Ok(reports::skip_expired(&mut self.session, &first, expired.until_ms).await?)
    }

    async fn is_held(&mut self) -> bool {
        self.session.is_held().await
    }
}

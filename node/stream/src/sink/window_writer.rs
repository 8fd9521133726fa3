//! Carries the outbound topics into tables: one node at a time, batch by batch, from the tables' progress.
//!
//! Reads: an [`OutTopics`]. Writes: a [`WindowTables`]. Promises: every row is committed no later than the offsets it
//! came from. After any error the writer begins again from those offsets, so no row is missed. The tables recognise
//! rows that come twice.

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::text::time::format_time;
use std::error::Error;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::reports::CompleteBefore;
use clicktally_metrics::{FIXED, registered};
use clicktally_proto::click_log::LogError;
use clicktally_proto::next_move::NextMove;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::retry::{self, Backoff};
use clicktally_state::group_state::GroupState;
use prometheus::IntCounter;
use thiserror::Error;
use tokio::sync::watch;

use super::window_coverage::WindowCoverage;
use super::window_rows::{OutProgress, WindowRows};

/// A correction counts again if its write is repeated because the outcome of the first commit is unknown. A group
/// that publishes blocks counts its corrections itself.
pub(super) static CORRECTIONS: LazyLock<IntCounter> = LazyLock::new(|| {
    let help = "rows that correct a window which had fired";
    registered(IntCounter::new("clicktally_corrections_total", help).expect(FIXED))
});

/// The pause after an error. Also the time without a row after which the session is checked.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Timeout for fetching the topic's end offsets. No rows are written meanwhile.
const ENDS_DEADLINE: Duration = Duration::from_secs(1);

#[derive(Debug, Error)]
pub enum SinkError {
    #[error("{source}")]
    Tables { next_move: NextMove, source: Box<dyn Error + Send + Sync> },
    #[error("Kafka: {0}")]
    Topics(#[source] LogError),
    #[error("another writer moved {topic}/{partition} to {found}, this one read from {expected}")]
    Overtaken { topic: &'static str, partition: i32, expected: i64, found: i64 },
}

impl SinkError {
    pub fn next_move(&self) -> NextMove {
        match self {
            SinkError::Topics(error) => error.next_move(),
            SinkError::Tables { next_move, .. } => *next_move,
            // A write that may have been committed is safe to repeat, and the writer continues from the tables'
            // progress.
            SinkError::Overtaken { .. } => NextMove::Retry,
        }
    }
}

/// Records that the topics have deleted before the writer read them.
#[derive(Debug, Default)]
pub struct Expired {
    /// The first remaining offset of each partition that lost unread records.
    pub first: OutProgress,
    /// No deleted record was written after this time.
    pub until_ms: UnixMillis,
}

/// The destination of the rows.
#[async_trait]
pub trait WindowTables: Send + Sync {
    /// Waits until this node may write; returns `None` if stopped meanwhile. Two nodes may write at once for a short
    /// time, which the tables tolerate.
    async fn obtain(&self, stop: &mut watch::Receiver<bool>) -> Option<Box<dyn WriterSession>>;
}

/// The right to write, which lasts as long as the session.
#[async_trait]
pub trait WriterSession: Send {
    /// Reads the tables' progress.
    async fn progress(&mut self) -> Result<OutProgress, SinkError>;

    /// Writes the rows, and their offsets with them or later. They are committed when this returns, and may be committed after an
    /// error.
    async fn write(&mut self, rows: &WindowRows) -> Result<(), SinkError>;

    /// Records how far the tables have the final windows.
    async fn note_complete(&mut self, complete: &CompleteBefore) -> Result<(), SinkError>;

    /// Skips records that Kafka has deleted, and schedules their days to be counted again.
    async fn skip(&mut self, _expired: &Expired) -> Result<(), SinkError> {
        Ok(())
    }

    /// Returns false once the session is gone.
    async fn is_held(&mut self) -> bool;
}

/// The source of the rows.
#[async_trait]
pub trait OutTopics: Send + Sync {
    async fn read_from(&self, progress: OutProgress) -> Result<Box<dyn OutReader>, SinkError>;

    /// Fetches the current end offset of each non-empty partition of `window_counts`.
    async fn ends(&self) -> Result<OutProgress, SinkError>;

    /// Finds records that Kafka deleted before they were read. `None` if the topics have every record from `progress`
    /// on.
    async fn expired(&self, _progress: &OutProgress) -> Result<Option<Expired>, SinkError> {
        Ok(None)
    }
}

#[async_trait]
pub trait OutReader: Send {
    /// Waits for the next batch, which is never empty. The future may be dropped at any time: the next call returns the
    /// records that it did not return.
    async fn next(&mut self) -> Result<WindowRows, SinkError>;
}

/// Runs on every node that serves. One of them writes.
#[clicktally_proto::boxed]
pub async fn run(
    tables: Arc<dyn WindowTables>,
    topics: Arc<dyn OutTopics>,
    groups: Arc<[Group]>,
    halts: Arc<Halts>,
    mut stop: watch::Receiver<bool>,
) {
    while let Some(mut session) = tables.obtain(&mut stop).await {
        let written = tokio::select! {
            written = write_until_error(session.as_mut(), topics.as_ref(), &groups, &halts) => written,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        let pause = match written {
            Err(error) => {
                if error.next_move() == NextMove::Retry {
                    tracing::warn!(%error, "window writer interrupted; continuing from the committed offsets");
                } else {
                    halts.halted(Part::WindowWriter, &error);
                }
                Backoff::steady(RETRY_PAUSE).after(error.next_move())
            }
            Ok(()) => RETRY_PAUSE,
        };
        drop(session);
        if retry::pause(pause, &mut stop).await.is_none() {
            return;
        }
    }
}

async fn write_until_error(
    session: &mut dyn WriterSession,
    topics: &dyn OutTopics,
    groups: &[Group],
    halts: &Halts,
) -> Result<(), SinkError> {
    let mut progress = session.progress().await?;
    if let Some(expired) = topics.expired(&progress).await? {
        let until = format_time(expired.until_ms);
        tracing::error!(
            until,
            "Kafka has deleted rows that the window writer had not read; their days are counted again \
            from the archive once they are over"
        );
        session.skip(&expired).await?;
        progress.extend(expired.first);
    }
    let mut reader = topics.read_from(progress.clone()).await?;
    let mut coverage = WindowCoverage::default();
    loop {
        look_ahead(&mut coverage, topics, groups).await;
        if let Some(complete) = coverage.reached(&progress) {
            session.note_complete(&complete).await?;
        }
        match tokio::time::timeout(RETRY_PAUSE, reader.next()).await {
            Ok(rows) => {
                let rows = rows?;
                session.write(&rows).await?;
                progress.extend(rows.progress.iter().map(|(at, (_, next))| (*at, *next)));
                halts.works(Part::WindowWriter);
                CORRECTIONS.inc_by(rows.corrections());
            }
            Err(_idle) => {
                if !session.is_held().await {
                    return Ok(());
                }
            }
        }
    }
}

/// Fetches the topic's end offsets if `coverage` needs them. After a failure, the next call tries again.
async fn look_ahead(coverage: &mut WindowCoverage, topics: &dyn OutTopics, groups: &[Group]) {
    let published: CompleteBefore =
        groups.iter().map(|group| (group.id(), group.read(GroupState::published_before))).collect();
    if !coverage.is_behind(&published) {
        return;
    }
    match tokio::time::timeout(ENDS_DEADLINE, topics.ends()).await {
        Ok(Ok(ends)) => coverage.expect(published, ends),
        Ok(Err(error)) => tracing::debug!(%error, "the ends of the outbound topics are not known"),
        Err(_) => tracing::debug!("timed out reading the end offsets of the outbound topics"),
    }
}

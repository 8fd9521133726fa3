//! Writes: `reports.ad_minute`, `reports.late_click`, `reports.sink_progress`.
//!
//! Promises: a row only ever moves to a higher revision, or to that of a later cluster ([`crate::audit`]); offsets commit
//! with their rows or later. A row that PostgreSQL refuses is set aside, and the others are written. If
//! PostgreSQL was restored to an older state, its offsets say so.

use crate::column::to_timestamp;
use clicktally_proto::counts::window_count::{LateClick, WindowCount, WindowState};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault;
use clicktally_proto::identity::cluster_id::ClusterId;
use futures::future::join_all;
use sqlx::{Connection, PgConnection};

use super::stream_rows::{RefusedRow, StoredWindows, write_rows};
use crate::audit::Generation;
use crate::audit::cluster::claim;
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};

/// The sessions that share a large batch. Each can keep one core of PostgreSQL busy.
const SESSIONS: u64 = 4;
/// Minimum number of rows for sharing a batch among sessions. A smaller batch would save less time than the extra
/// transactions cost.
const SHARED_ROWS_MIN: usize = 10_000;

/// One transaction's worth of the outbound topics.
#[derive(Debug, Default)]
pub struct WindowBatch<'a> {
    /// The id of the writer's cluster; `None` while it has no id.
    pub cluster: Option<ClusterId>,
    /// The database's generation when the writer read its progress.
    pub generation: Generation,
    /// The rows to write, sorted by (minute, ad, campaign, dimensions), with at most one row per key and cluster.
    pub windows: Vec<&'a WindowCount>,
    /// Earlier revisions of rows in `windows` that had different counts, in the same order. They are written first, so
    /// that `reports.restatement` shows a correction even when the writer is behind.
    pub superseded: Vec<&'a WindowCount>,
    /// Rows with values that the table does not allow. They are written separately from the other rows.
    pub doubtful: Vec<&'a WindowCount>,
    pub late: Vec<&'a LateClick>,
    pub progress: Vec<TopicRange>,
    /// True if rows are first written when they are final, so the table has no earlier revision of them.
    pub is_final_only: bool,
}

/// Offsets `[first, next)` of one partition. Compaction and transactions leave holes in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicRange {
    pub topic: &'static str,
    pub partition: i32,
    pub first: i64,
    pub next: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub enum BatchOutcome {
    Committed {
        /// Rows of a cluster that has never owned the database. They are left out.
        strays: usize,
        /// The rows that PostgreSQL rejected. They are recorded in `reports.refused_row`.
        refused: Vec<RefusedRow>,
    },
    /// Another writer has already committed past the start of this range, so this batch did not move the offsets.
    Overtaken { range: TopicRange, found: i64 },
}

/// How far a writer has come.
#[derive(Debug, Clone, Default)]
pub struct WriterProgress {
    pub generation: Generation,
    /// (topic, partition, next offset to read).
    pub offsets: Vec<(String, i32, i64)>,
}

/// # Errors
/// `ForeignDatabase`; `Sql`.
#[clicktally_proto::boxed]
pub async fn writer_progress(
    session: &mut LockSession,
    cluster: Option<ClusterId>,
) -> Result<WriterProgress, DatabaseError> {
    let mut transaction = session.connection().begin().await?;
    let generation = claim(&mut transaction, cluster).await?.generation();
    let offsets = sqlx::query_as("SELECT topic, partition, next_offset FROM reports.sink_progress")
        .fetch_all(&mut *transaction)
        .await?;
    transaction.commit().await?;
    Ok(WriterProgress { generation, offsets })
}

/// Commits rows and offsets in one transaction. It may have committed despite an error. A retry is harmless, because
/// the stored offsets reveal the repetition.
///
/// The session that holds the writer's lock writes, so that a writer which lost its lock cannot write.
///
/// # Errors
/// `ForeignDatabase`; `OwnerChanged` if the progress is to be looked up again; `Sql` for what concerns no single row;
/// `Miscounted`.
#[clicktally_proto::boxed]
pub async fn write_batch(session: &mut LockSession, batch: &WindowBatch<'_>) -> Result<BatchOutcome, DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::WindowWriter, "only the window writer's session writes reports");
    let mut transaction = session.connection().begin().await?;
    let t = &mut *transaction;
    let (strays, refused) = write_all_rows(t, batch).await?;
    for range in &batch.progress {
        assert!(range.first < range.next, "a range that was read holds at least one offset");
        let found: i64 = sqlx::query_scalar(PROGRESS)
            .bind(range.topic)
            .bind(range.partition)
            .bind(range.next)
            .fetch_one(&mut *t)
            .await?;
        // Gaps in the topic can put a batch's first offset above the committed offset, but never below it.
        if found > range.first {
            transaction.rollback().await?;
            return Ok(BatchOutcome::Overtaken { range: *range, found });
        }
    }
    fault::point("writer.before_commit");
    transaction.commit().await?;
    fault::point("writer.after_commit");
    Ok(BatchOutcome::Committed { strays, refused })
}

/// Like [`write_batch`], but several sessions write the windows of a large batch, each those of its own ads. They commit
/// before the offsets do. After a failure in between the rows come again, and their revisions make that harmless.
///
/// # Errors
/// The errors of [`write_batch`].
#[clicktally_proto::boxed]
pub async fn write_shared(
    database: &Database,
    session: &mut LockSession,
    batch: WindowBatch<'_>,
) -> Result<BatchOutcome, DatabaseError> {
    if batch.windows.len() < SHARED_ROWS_MIN {
        return write_batch(session, &batch).await;
    }
    session.require_held().await?;
    // Wait for every share, even after an error: a transaction dropped halfway would return its connection to the pool.
    let shares = join_all((0..SESSIONS).map(|number| write_share(database, &batch, number))).await;
    let shares = shares.into_iter().collect::<Result<Vec<_>, _>>()?;
    let mut outcome =
        write_batch(session, &WindowBatch { windows: Vec::new(), superseded: Vec::new(), ..batch }).await?;
    if let BatchOutcome::Committed { strays, refused } = &mut outcome {
        for (more_strays, more_refused) in shares {
            *strays += more_strays;
            refused.extend(more_refused);
        }
    }
    Ok(outcome)
}

async fn write_share<'a>(database: &Database, batch: &WindowBatch<'a>, number: u64) -> Result<LeftOut, DatabaseError> {
    let own = |rows: &[&'a WindowCount]| rows.iter().copied().filter(|row| row.ad_id % SESSIONS == number).collect();
    let (windows, superseded) = (own(&batch.windows), own(&batch.superseded));
    let share =
        WindowBatch { windows, superseded, doubtful: Vec::new(), late: Vec::new(), progress: Vec::new(), ..*batch };
    let mut transaction = database.pool().begin().await?;
    let left_out = write_all_rows(&mut transaction, &share).await?;
    transaction.commit().await?;
    Ok(left_out)
}

/// The fields of [`BatchOutcome::Committed`].
type LeftOut = (usize, Vec<RefusedRow>);

async fn write_all_rows(t: &mut PgConnection, batch: &WindowBatch<'_>) -> Result<LeftOut, DatabaseError> {
    let owners = claim(t, batch.cluster).await?;
    if owners.generation() != batch.generation {
        return Err(DatabaseError::OwnerChanged);
    }
    let first = if batch.is_final_only { WindowState::Final } else { WindowState::Fired };
    let StoredWindows { rows, strays } = StoredWindows::of(&owners, &batch.windows, first).newest();
    let mut refused = write_rows(t, &StoredWindows::of(&owners, &batch.superseded, first).newest().rows).await?;
    refused.extend(write_rows(t, &rows).await?);
    refused.extend(write_rows(t, &StoredWindows::of(&owners, &batch.doubtful, first).rows).await?);
    refused.extend(write_rows(t, &batch.late).await?);
    Ok((strays, refused))
}

/// Updates a partition's offset and returns the previous offset, or 0 if there was none.
const PROGRESS: &str = "WITH old AS (SELECT next_offset FROM reports.sink_progress \
        WHERE topic = $1 AND partition = $2 FOR UPDATE), \
    moved AS (INSERT INTO reports.sink_progress VALUES ($1, $2, $3) \
        ON CONFLICT (topic, partition) DO UPDATE SET next_offset = excluded.next_offset) \
    SELECT coalesce((SELECT next_offset FROM old), 0)";

/// Kafka has deleted records that the writer had not read. Moves its offsets to the `first` ones that are left, and notes
/// the days up to `until_ms` that may lack rows.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn skip_expired(
    session: &mut LockSession,
    first: &[(&'static str, i32, i64)],
    until_ms: UnixMillis,
) -> Result<(), DatabaseError> {
    let mut t = session.connection().begin().await?;
    for &(topic, partition, offset) in first {
        sqlx::query(PROGRESS).bind(topic).bind(partition).bind(offset).execute(&mut *t).await?;
    }
    sqlx::query(
        "INSERT INTO reports.incomplete_day SELECT since + later, 'windows', $1 FROM (
            SELECT coalesce((SELECT min(minute) AT TIME ZONE 'UTC' FROM reports.complete_before WHERE minute > 'epoch')::date,
                (SELECT min(day) FROM billing.archived_day)) AS since) first,
            generate_series(0, ($1 AT TIME ZONE 'UTC')::date - since) later
         ON CONFLICT (day) DO UPDATE SET windows_before = $1",
    )
    .bind(to_timestamp(until_ms)?)
    .execute(&mut *t)
    .await?;
    Ok(t.commit().await?)
}

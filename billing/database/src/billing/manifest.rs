//! `billing.archive_manifest`: which file holds which offsets of which shard. A row changes only when its file is
//! rewritten ([`super::rewrites`]), and leaves only when it is merged ([`super::compaction`]).
//!
//! Searches by time leave out the files of imports that are unfinished or replaced ([`super::imports`]).

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::ShardId;
use serde::{Deserialize, Serialize};
use sqlx::postgres::PgRow;
use sqlx::{Connection, PgConnection, Row};

use super::archived_stream::ArchivedStream;
use super::expired_files::require_unexpired;
use super::log_generation::{IMPORTS, log_generations, require_not_ended};
use crate::column::{from_bigint, generation_from_integer, generation_to_integer, to_bigint, to_shard, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::late_clicks::{LateRecords, note_late};
use crate::locks::{AdvisoryLock, LockSession};
use crate::notifications::{Channel, notify};

/// Hexadecimal digits of a SHA-256.
const SHA256_DIGITS: usize = 64;

/// A row of the manifest, as the batch needs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestFile {
    pub file: String,
    pub stream: ArchivedStream,
    /// The generation of the topic that the offsets are of (`billing.log_generation`).
    pub log_generation: u32,
    pub shard: ShardId,
    pub offset_from: u64,
    /// Exclusive.
    pub offset_to: u64,
    pub rows: u64,
    pub bytes: u64,
    pub sha256: String,
    /// The hour in which the file's records arrived.
    pub hour: DateTime<Utc>,
}

/// Selects the columns that [`file_of`] reads.
macro_rules! select_files {
    ($condition:literal) => {
        select_files!("billing.archive_manifest", $condition)
    };
    ($table:literal, $condition:literal) => {
        concat!(
            "SELECT file, stream, log_generation, shard, offset_from, offset_to, rows, bytes, sha256, hour FROM ",
            $table,
            " ",
            $condition
        )
    };
}
pub(super) use select_files;

/// A file that is in the object store and is to be in the manifest.
#[derive(Debug, Serialize, Deserialize)]
pub struct NewFile {
    pub file: String,
    pub stream: ArchivedStream,
    pub log_generation: u32,
    pub shard: ShardId,
    pub offset_from: u64,
    pub offset_to: u64,
    pub rows: u64,
    pub malformed_rows: u64,
    pub bytes: u64,
    pub sha256: String,
    pub hour: DateTime<Utc>,
    pub event_times_ms: Option<(u64, u64)>,
    pub days: Vec<Day>,
    /// The file's late records, sorted by day.
    pub late: Vec<LateRecords>,
}

/// Commits one file, and notifies listeners. The archiver's lock session commits it, so an archiver that has lost its
/// session, and with it the lock, fails here. The table itself refuses a file that does not continue its shard.
///
/// # Errors
/// `ManifestRefused` when a rule of the table fires; `GenerationEnded`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn add_file(session: &mut LockSession, new: &NewFile) -> Result<(), DatabaseError> {
    let writer = if new.log_generation == IMPORTS { AdvisoryLock::Importer } else { new.stream.lock() };
    assert_eq!(session.lock(), writer, "each shard of a generation has one writer at a time");
    let mut transaction = session.connection().begin().await?;
    require_not_ended(&mut transaction, new.stream, new.log_generation).await?;
    insert_file(&mut transaction, new).await?;
    if new.log_generation != IMPORTS {
        note_late(&mut transaction, &new.file, &new.late).await?;
    }
    notify(&mut transaction, Channel::Archived).await?;
    transaction.commit().await?;
    Ok(())
}

pub(crate) async fn insert_file(t: &mut PgConnection, new: &NewFile) -> Result<(), DatabaseError> {
    assert!(new.offset_from < new.offset_to, "a file covers at least one offset of its shard");
    assert!(new.malformed_rows <= new.rows, "malformed rows are some of the file's rows");
    assert_eq!(new.sha256.len(), SHA256_DIGITS, "a file is named with its whole hash");
    assert!(new.event_times_ms.is_none_or(|(earliest, latest)| earliest <= latest), "event times are a range");
    // A time beyond bigint becomes the latest possible one, so that every search which concerns the file still finds
    // it.
    let bound = |time: u64| i64::try_from(time).unwrap_or(i64::MAX);
    let days: Vec<NaiveDate> = new.days.iter().map(|day| day.date()).collect();
    sqlx::query(
        "INSERT INTO billing.archive_manifest (file, shard, offset_from, offset_to, rows, malformed_rows, bytes, sha256, hour,
            min_event_time_ms, max_event_time_ms, event_days, log_generation, stream)
         VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14)",
    )
    .bind(&new.file)
    .bind(i32::from(new.shard.0))
    .bind(to_bigint(new.offset_from, "log offset")?)
    .bind(to_bigint(new.offset_to, "log offset")?)
    .bind(to_bigint(new.rows, "rows")?)
    .bind(to_bigint(new.malformed_rows, "rows")?)
    .bind(to_bigint(new.bytes, "bytes")?)
    .bind(&new.sha256)
    .bind(new.hour)
    .bind(new.event_times_ms.map(|(earliest, _)| bound(earliest)))
    .bind(new.event_times_ms.map(|(_, latest)| bound(latest)))
    .bind(days)
    .bind(generation_to_integer(new.log_generation)?)
    .bind(new.stream.as_str())
    .execute(t)
    .await
    .map_err(|e| match e {
        sqlx::Error::Database(refusal) => {
            DatabaseError::ManifestRefused { file: new.file.clone(), detail: refusal.message().to_owned() }
        }
        other => DatabaseError::Sql(other),
    })?;
    Ok(())
}

/// For each shard that the archive knows in the newest generation of the topic, the offset it is complete up to
/// (exclusive).
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn archived_offsets(
    database: &Database,
    stream: ArchivedStream,
) -> Result<BTreeMap<ShardId, u64>, DatabaseError> {
    let generation = log_generations(database, stream).await?.newest();
    let mut connection = database.pool().acquire().await.map_err(DatabaseError::from)?;
    offsets_in(&mut connection, stream, generation).await
}

/// As [`archived_offsets`], for one generation. It reads through the session that is going to add files.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn archived_offsets_of(
    session: &mut LockSession,
    stream: ArchivedStream,
    log_generation: u32,
) -> Result<BTreeMap<ShardId, u64>, DatabaseError> {
    offsets_in(session.connection(), stream, log_generation).await
}

/// The file with the highest offsets of a partition, in the newest generation.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn last_archived_file(
    database: &Database,
    stream: ArchivedStream,
    shard: ShardId,
) -> Result<Option<ManifestFile>, DatabaseError> {
    let generation = generation_to_integer(log_generations(database, stream).await?.newest())?;
    let sql = select_files!("WHERE stream = $1 AND log_generation = $2 AND shard = $3 ORDER BY offset_to DESC LIMIT 1");
    let query = sqlx::query(sql).bind(stream.as_str()).bind(generation).bind(i32::from(shard.0));
    Ok(files_of(&query.fetch_all(database.pool()).await?)?.pop())
}

/// For each partition that has records dated in the future: the end offset of the archived records that arrived before
/// `before_ms`.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn old_offsets_behind_future(
    database: &Database,
    stream: ArchivedStream,
    before_ms: UnixMillis,
    now_ms: UnixMillis,
) -> Result<Vec<(ShardId, u64)>, DatabaseError> {
    let generation = generation_to_integer(log_generations(database, stream).await?.newest())?;
    let sql = "SELECT shard, max(offset_to) FROM billing.archive_manifest
        WHERE stream = $1 AND log_generation = $2 AND hour + interval '1 hour' <= $3 AND shard IN (
            SELECT shard FROM billing.archive_manifest WHERE stream = $1 AND log_generation = $2 AND hour > $4)
        GROUP BY shard";
    let query = sqlx::query_as(sql).bind(stream.as_str()).bind(generation).bind(to_timestamp(before_ms)?);
    let rows: Vec<(i32, i64)> = query.bind(to_timestamp(now_ms)?).fetch_all(database.pool()).await?;
    rows.into_iter().map(|(shard, end)| Ok((to_shard(shard)?, from_bigint(end, "offset_to")?))).collect()
}

pub(super) async fn offsets_in(
    connection: &mut PgConnection,
    stream: ArchivedStream,
    log_generation: u32,
) -> Result<BTreeMap<ShardId, u64>, DatabaseError> {
    // A loose index scan: it steps from one shard's last file to the previous shard's, so it reads no history.
    let sql = "WITH RECURSIVE last AS (
            SELECT 65536 AS shard, NULL::bigint AS offset_to
            UNION ALL
            SELECT before.* FROM last, LATERAL (
                SELECT shard, offset_to FROM billing.archive_manifest
                WHERE stream = $1 AND log_generation = $2 AND shard < last.shard
                ORDER BY shard DESC, offset_to DESC LIMIT 1) before)
        SELECT * FROM last WHERE offset_to IS NOT NULL";
    sqlx::query(sql)
        .bind(stream.as_str())
        .bind(generation_to_integer(log_generation)?)
        .fetch_all(connection)
        .await?
        .iter()
        .map(|row| Ok((to_shard(row.try_get("shard")?)?, from_bigint(row.try_get("offset_to")?, "log offset")?)))
        .collect()
}

/// The days of event time (UTC) on which the archive holds clicks or verdicts, in order. A run of a day without clicks
/// reports that its verdicts match none. Verdicts that are dated days after their arrival name no day.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn archived_days(database: &Database) -> Result<Vec<Day>, DatabaseError> {
    let days: Vec<NaiveDate> = sqlx::query_scalar(
        "SELECT day FROM billing.archived_day WHERE day NOT IN (TABLE billing.expired_day) ORDER BY day",
    )
    .fetch_all(database.pool())
    .await?;
    Ok(days.into_iter().map(Day::from).collect())
}

/// Every file, also those that have expired. Ordered by stream, shard, generation and offset.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn all_files(database: &Database) -> Result<Vec<ManifestFile>, DatabaseError> {
    let rows = sqlx::query(select_files!("ORDER BY stream, shard, log_generation, offset_from"));
    files_of(&rows.fetch_all(database.pool()).await?)
}

/// The files that can hold a click of the day, a copy of one, or a verdict on one: those with event times within
/// `margin_ms` of it, and those of its hours of arrival that hold no click at all (so that malformed records are seen).
/// Ordered by stream, shard, generation and offset.
///
/// # Errors
/// `DayExpired`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn files_for_day(database: &Database, day: Day, margin_ms: u64) -> Result<Vec<ManifestFile>, DatabaseError> {
    let from = day.start_ms().saturating_sub(margin_ms);
    let to = day.end_ms().saturating_add(margin_ms);
    let rows = sqlx::query(select_files!(
        "billing.counted_file",
        "WHERE (max_event_time_ms >= $1 AND min_event_time_ms < $2)
               OR (max_event_time_ms IS NULL AND hour >= $3 AND hour < $3 + interval '1 day')
            ORDER BY stream, shard, log_generation, offset_from"
    ))
    .bind(to_bigint(from, "time")?)
    .bind(to_bigint(to, "time")?)
    .bind(day.start())
    .fetch_all(database.pool())
    .await?;
    require_unexpired(database, day).await?;
    files_of(&rows)
}

/// The files with event times within `margin_ms` of the span. Ordered by stream, shard, generation and offset.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn files_between(
    database: &Database,
    span: Range<UnixMillis>,
    margin_ms: u64,
) -> Result<Vec<ManifestFile>, DatabaseError> {
    let rows = sqlx::query(select_files!(
        "billing.counted_file",
        "WHERE max_event_time_ms >= $1 AND min_event_time_ms < $2 ORDER BY stream, shard, log_generation, offset_from"
    ))
    .bind(to_bigint(span.start.saturating_sub(margin_ms), "time")?)
    .bind(to_bigint(span.end.saturating_add(margin_ms), "time")?)
    .fetch_all(database.pool())
    .await?;
    files_of(&rows)
}

/// The files of clicks that arrived in these hours. Ordered by shard, generation and offset.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn files_arrived(
    database: &Database,
    hours: RangeInclusive<DateTime<Utc>>,
) -> Result<Vec<ManifestFile>, DatabaseError> {
    let rows = sqlx::query(select_files!(
        "billing.counted_file",
        "WHERE stream = 'clicks' AND hour BETWEEN $1 AND $2 ORDER BY shard, log_generation, offset_from"
    ))
    .bind(hours.start())
    .bind(hours.end())
    .fetch_all(database.pool())
    .await?;
    files_of(&rows)
}

/// The files of clicks that have any of these offsets of the shard, in their order. Offsets are those of one
/// generation.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn files_of_range(
    database: &Database,
    log_generation: u32,
    shard: ShardId,
    offsets: Range<u64>,
) -> Result<Vec<ManifestFile>, DatabaseError> {
    let rows = sqlx::query(select_files!(
        "WHERE stream = 'clicks' AND log_generation = $1 AND shard = $2 AND offset_to > $3 AND offset_from < $4
            AND NOT EXISTS (SELECT FROM billing.expired_file expired WHERE expired.file = archive_manifest.file)
         ORDER BY offset_from"
    ))
    .bind(generation_to_integer(log_generation)?)
    .bind(i32::from(shard.0))
    .bind(to_bigint(offsets.start, "log offset")?)
    .bind(to_bigint(offsets.end, "log offset")?)
    .fetch_all(database.pool())
    .await?;
    files_of(&rows)
}

/// The files from which the newest run of a day was computed, ordered by stream, shard, generation and offset; `None`
/// before its first run.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn files_of_newest_run(database: &Database, day: Day) -> Result<Option<Vec<ManifestFile>>, DatabaseError> {
    let newest: Option<i32> = sqlx::query_scalar("SELECT max(revision) FROM billing.batch_run WHERE day = $1")
        .bind(day.date())
        .fetch_one(database.pool())
        .await?;
    let Some(newest) = newest else { return Ok(None) };
    files_of_run(database, day, newest).await.map(Some)
}

/// The files from which one run of the day was computed, ordered by stream, shard, generation and offset. They may have
/// left the manifest since.
///
/// # Errors
/// `DayExpired`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn files_of_run(database: &Database, day: Day, revision: i32) -> Result<Vec<ManifestFile>, DatabaseError> {
    let rows = sqlx::query(select_files!(
        "billing.stored_file",
        "WHERE billing.first_name(file) IN (SELECT first_file FROM billing.run_file WHERE day = $1 AND revision = $2)
         ORDER BY stream, shard, log_generation, offset_from"
    ))
    .bind(day.date())
    .bind(revision)
    .fetch_all(database.pool())
    .await?;
    require_unexpired(database, day).await?;
    files_of(&rows)
}

pub(super) fn files_of(rows: &[PgRow]) -> Result<Vec<ManifestFile>, DatabaseError> {
    rows.iter().map(file_of).collect()
}

fn file_of(row: &PgRow) -> Result<ManifestFile, DatabaseError> {
    Ok(ManifestFile {
        file: row.try_get("file")?,
        stream: ArchivedStream::from_text(row.try_get("stream")?)?,
        log_generation: generation_from_integer(row.try_get("log_generation")?)?,
        shard: to_shard(row.try_get("shard")?)?,
        offset_from: from_bigint(row.try_get("offset_from")?, "log offset")?,
        offset_to: from_bigint(row.try_get("offset_to")?, "log offset")?,
        rows: from_bigint(row.try_get("rows")?, "rows")?,
        bytes: from_bigint(row.try_get("bytes")?, "bytes")?,
        sha256: row.try_get("sha256")?,
        hour: row.try_get("hour")?,
    })
}

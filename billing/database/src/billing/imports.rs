//! `billing.import_run`: which logs of other programs were imported, and whose files count.
//!
//! Promises: the files of an import begin to count in the transaction in which those that it replaces stop counting.

use std::collections::BTreeMap;
use std::ops::Range;

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::event_time::UnixMillis;
use sqlx::{AssertSqlSafe, Connection};

use crate::column::{from_bigint, from_timestamp, to_bigint};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::LockSession;

/// A log, and how it is read.
#[derive(Debug, Clone, Copy)]
pub struct NewImport<'a> {
    pub sha256: &'a str,
    pub file: &'a str,
    /// A fingerprint of the import options: any string that differs if the options do.
    pub options: &'a str,
}

/// What an import has taken from its log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TakenRows {
    pub clicks: u64,
    /// A bit for each line that became a click.
    pub lines: Vec<u8>,
}

/// An earlier import of the same log, which makes a new import a no-op.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EarlierImport {
    pub at_ms: UnixMillis,
    /// Whether a new import can replace it. False for an import by a release that recorded neither its options nor its
    /// files.
    pub is_replaceable: bool,
}

/// Finds an import that took clicks from the same bytes with the same options, and left no row to the catalogue.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn earlier_import(database: &Database, new: NewImport<'_>) -> Result<Option<EarlierImport>, DatabaseError> {
    let found: Option<(DateTime<Utc>, bool)> = sqlx::query_as(
        "SELECT imported_at, false FROM billing.imported_log WHERE sha256::text = $1 AND clicks > 0
         UNION ALL
         SELECT imported_at, true FROM billing.import_run
         WHERE sha256 = $1 AND options = $2 AND state = 'counted' AND clicks > 0 AND NOT lacks_campaigns",
    )
    .bind(new.sha256)
    .bind(new.options)
    .fetch_optional(database.pool())
    .await?;
    found.map(|(at, is_replaceable)| Ok(EarlierImport { at_ms: from_timestamp(at)?, is_replaceable })).transpose()
}

/// Number of clicks in the active imports of the log with this hash. A new import of that log would replace them.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn counted_clicks(database: &Database, sha256: &str) -> Result<u64, DatabaseError> {
    let sum = "SELECT coalesce(sum(clicks), 0)::bigint FROM billing.import_run WHERE sha256 = $1 AND state = 'counted'";
    Ok(sqlx::query_scalar::<_, i64>(sum).bind(sha256).fetch_one(database.pool()).await?.cast_unsigned())
}

/// The import that a file of the archive belongs to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImportedFile {
    pub id: i64,
    pub sha256: String,
    /// The name of the imported log.
    pub log: String,
    pub options: String,
    pub at_ms: UnixMillis,
}

/// The counted files of imports that fulfil the condition, by import and time. `$1` and `$2` are a span of event time.
async fn files_of_imports(
    database: &Database,
    span_ms: Range<UnixMillis>,
    condition: &'static str,
) -> Result<Vec<(String, ImportedFile)>, DatabaseError> {
    let rows = sqlx::query_as(AssertSqlSafe(format!(
        "SELECT own.file, run.id, run.sha256, run.file, options, imported_at
         FROM billing.import_run run JOIN billing.import_file part ON import_id = run.id
            JOIN billing.archive_manifest own ON own.file = part.file
         WHERE state = 'counted' AND max_event_time_ms >= $1 AND min_event_time_ms < $2 AND {condition}
         ORDER BY run.id, min_event_time_ms"
    )));
    let rows = rows.bind(to_bigint(span_ms.start, "time")?).bind(to_bigint(span_ms.end, "time")?);
    let rows: Vec<(String, i64, String, String, String, DateTime<Utc>)> = rows.fetch_all(database.pool()).await?;
    let file = |(file, id, sha256, log, options, at)| {
        Ok((file, ImportedFile { id, sha256, log, options, at_ms: from_timestamp(at)? }))
    };
    rows.into_iter().map(file).collect()
}

/// The counted files of imports with clicks in the span, by their names.
#[clicktally_proto::boxed]
pub async fn imported_files(
    database: &Database,
    span_ms: Range<UnixMillis>,
) -> Result<BTreeMap<String, ImportedFile>, DatabaseError> {
    Ok(files_of_imports(database, span_ms, "true").await?.into_iter().collect())
}

/// The day's imported files for whose time Kafka may have taken clicks since their import. Each import's files are in the
/// order of their time.
#[clicktally_proto::boxed]
pub async fn files_before_posts(
    database: &Database,
    day: Day,
) -> Result<BTreeMap<ImportedFile, Vec<String>>, DatabaseError> {
    let was_posted = "EXISTS (
        SELECT FROM billing.archive_manifest posted
        WHERE stream = 'clicks' AND log_generation <> own.log_generation
            AND event_days && (own.event_days || ARRAY[own.event_days[1] - 1, own.event_days[1] + 1])
            AND hour + interval '1 hour' > imported_at
            AND max_event_time_ms >= own.min_event_time_ms - 61000 AND min_event_time_ms <= own.max_event_time_ms + 3661000)";
    let mut imports: BTreeMap<ImportedFile, Vec<String>> = BTreeMap::new();
    for (file, import) in files_of_imports(database, day.start_ms()..day.end_ms(), was_posted).await? {
        imports.entry(import).or_default().push(file);
    }
    Ok(imports)
}

/// Returns the id of the import. Its files do not count yet.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn begin_import(session: &mut LockSession, new: NewImport<'_>) -> Result<i64, DatabaseError> {
    let insert = "INSERT INTO billing.import_run (sha256, file, options) VALUES ($1, $2, $3) RETURNING id";
    let insert = sqlx::query_scalar(insert).bind(new.sha256).bind(new.file).bind(new.options);
    Ok(insert.fetch_one(session.connection()).await?)
}

/// Records that a file belongs to an import. Call it before the file enters the manifest. It overrides any claim of an
/// interrupted import on the same name.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn claim_file(session: &mut LockSession, import: i64, file: &str) -> Result<(), DatabaseError> {
    let claim = "INSERT INTO billing.import_file VALUES ($1, $2) ON CONFLICT (file) DO UPDATE SET import_id = $2";
    sqlx::query(claim).bind(file).bind(import).execute(session.connection()).await?;
    Ok(())
}

/// The imports of the same bytes that count, with their ids.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn counted_imports(session: &mut LockSession, import: i64) -> Result<Vec<(i64, TakenRows)>, DatabaseError> {
    let rows: Vec<(i64, i64, Vec<u8>)> = sqlx::query_as(
        "SELECT id, clicks, lines FROM billing.import_run
         WHERE state = 'counted' AND sha256 = (SELECT sha256 FROM billing.import_run WHERE id = $1)",
    )
    .bind(import)
    .fetch_all(session.connection())
    .await?;
    rows.into_iter()
        .map(|(id, clicks, lines)| Ok((id, TakenRows { clicks: from_bigint(clicks, "clicks")?, lines })))
        .collect()
}

/// Makes the import count instead of the `replaced` ones. Returns the days on which those have clicks.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn finish_import(
    session: &mut LockSession,
    import: i64,
    taken: &TakenRows,
    lacks_campaigns: bool,
    replaced: &[i64],
) -> Result<Vec<Day>, DatabaseError> {
    let mut transaction = session.connection().begin().await?;
    sqlx::query(
        "UPDATE billing.import_run SET state = 'counted', clicks = $2, lines = $3, lacks_campaigns = $4 WHERE id = $1",
    )
    .bind(import)
    .bind(to_bigint(taken.clicks, "clicks")?)
    .bind(&taken.lines)
    .bind(lacks_campaigns)
    .execute(&mut *transaction)
    .await?;
    let days: Vec<NaiveDate> = sqlx::query_scalar(
        "WITH replaced AS (UPDATE billing.import_run SET state = 'replaced', lines = '' WHERE id = ANY ($1) RETURNING id)
         SELECT DISTINCT unnest(event_days)
         FROM replaced JOIN billing.import_file ON import_id = id JOIN billing.archive_manifest USING (file)",
    )
    .bind(replaced)
    .fetch_all(&mut *transaction)
    .await?;
    transaction.commit().await?;
    Ok(days.into_iter().map(Day::from).collect())
}

/// Makes the import count instead of some files of the import `earlier`, which are of the same log and have as many
/// clicks. Both imports then count, and a correction of the log replaces both.
///
/// # Errors
/// Nothing changes if a file no longer belongs to that import, as after an erasure or a correction.
#[clicktally_proto::boxed]
pub async fn finish_rewrite(
    session: &mut LockSession,
    import: i64,
    clicks: u64,
    earlier: i64,
    files: &[String],
) -> Result<(), DatabaseError> {
    let mut transaction = session.connection().begin().await?;
    let retire = "WITH retired AS (
            INSERT INTO billing.import_run (sha256, file, options)
            SELECT sha256, file, options FROM billing.import_run WHERE id = $1 AND state = 'counted' RETURNING id)
        UPDATE billing.import_file SET import_id = id FROM retired WHERE import_id = $1 AND file = ANY ($2) RETURNING id";
    let retired: Vec<i64> = sqlx::query_scalar(retire).bind(earlier).bind(files).fetch_all(&mut *transaction).await?;
    crate::require_count("rewritten files", files.len() as u64, retired.len() as u64)?;
    sqlx::query(
        "WITH retired AS (UPDATE billing.import_run SET state = 'replaced' WHERE id = ANY ($4)),
         earlier AS (UPDATE billing.import_run SET clicks = clicks - $2 WHERE id = $3 RETURNING *)
         UPDATE billing.import_run new SET state = 'counted', clicks = $2, lines = earlier.lines,
            lacks_campaigns = earlier.lacks_campaigns, imported_at = earlier.imported_at
         FROM earlier WHERE new.id = $1",
    )
    .bind(import)
    .bind(to_bigint(clicks, "clicks")?)
    .bind(earlier)
    .bind(retired)
    .execute(&mut *transaction)
    .await?;
    Ok(transaction.commit().await?)
}

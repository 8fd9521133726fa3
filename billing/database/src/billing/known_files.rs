//! Every file that PostgreSQL knows, with its lifecycle state, and the changes that follow the loss of a file.

use chrono::NaiveDate;
use clicktally_proto::command::Decision;
use sqlx::{Connection, PgConnection, Row};

use super::log_gap::{LogGap, gaps_of};
use super::manifest::{ManifestFile, NewFile, files_of, insert_file};
use crate::column::{to_text, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};

/// The placeholder hash of a manifest row for offsets that no known file covers.
pub const HOLE_SHA256: &str = "0000000000000000000000000000000000000000000000000000000000000000";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Life {
    /// The file is in the manifest.
    Listed,
    /// A merged file has its rows. `is_billed`: a run has read it, so proofs need it.
    Merged { is_billed: bool },
    /// The file was deleted by age. Its row stays, so that the offsets have no gap.
    Expired,
    /// The file is lost, and an operator has decided to continue without it. Its row stays.
    GivenUp,
}

#[derive(Debug, Clone)]
pub struct KnownFile {
    pub file: ManifestFile,
    pub life: Life,
    /// False for a part of a merged file.
    pub is_in_manifest: bool,
    pub days: Vec<Day>,
    /// `(earliest, latest)`.
    pub event_times_ms: Option<(u64, u64)>,
}

/// Reads all known files in one snapshot. The parts of merged files come first.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn known_files(database: &Database) -> Result<Vec<KnownFile>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT known.*, expired_at IS NOT NULL AS is_expired, given_up_by IS NOT NULL AS is_given_up FROM (
            SELECT file, stream, log_generation, shard, offset_from, offset_to, rows, bytes, sha256, hour, event_days,
                min_event_time_ms, max_event_time_ms,
                NULL::boolean AS is_billed
            FROM billing.archive_manifest
            UNION ALL
            SELECT file, stream, log_generation, shard, offset_from, offset_to, rows, bytes, sha256, hour, event_days,
                min_event_time_ms, max_event_time_ms,
                billing.first_name(file) IN (SELECT first_file FROM billing.run_file)
            FROM billing.replaced_file) known
         LEFT JOIN billing.expired_file USING (file) ORDER BY is_billed IS NULL, offset_from",
    );
    let rows = rows.fetch_all(database.pool()).await?;
    let mut known = Vec::new();
    for (file, row) in files_of(&rows)?.into_iter().zip(&rows) {
        let is_billed: Option<bool> = row.try_get("is_billed")?;
        let life = match (row.try_get("is_given_up")?, row.try_get("is_expired")?) {
            (true, _) => Life::GivenUp,
            (_, true) => Life::Expired,
            _ => is_billed.map_or(Life::Listed, |is_billed| Life::Merged { is_billed }),
        };
        let days = row.try_get::<Vec<NaiveDate>, _>("event_days")?.into_iter().map(Day::from).collect();
        let time = |column| row.try_get::<Option<i64>, _>(column).map(|time| time.map(i64::cast_unsigned));
        let event_times_ms = time("min_event_time_ms")?.zip(time("max_event_time_ms")?);
        known.push(KnownFile { file, life, is_in_manifest: is_billed.is_none(), days, event_times_ms });
    }
    Ok(known)
}

/// The offsets of the given-up files that had clicks of the day.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn lost_clicks(database: &Database, day: Day) -> Result<Vec<LogGap>, DatabaseError> {
    let lost = sqlx::query(
        "SELECT log_generation, shard, offset_from, offset_to, given_up_by AS decided_by, reason, given_up_at AS decided_at
         FROM billing.lost_file WHERE stream = 'clicks' AND $1 = ANY (event_days) ORDER BY 1, 2, 3",
    );
    gaps_of(&lost.bind(day.date()).fetch_all(database.pool()).await?)
}

/// Forgets parts of merged files that are not in the store, unless a run names them.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn forget_parts(session: &mut LockSession, files: &[&str]) -> Result<(), DatabaseError> {
    let forget = "DELETE FROM billing.replaced_file
        WHERE file = ANY ($1) AND billing.first_name(file) NOT IN (SELECT first_file FROM billing.run_file)";
    sqlx::query(forget).bind(files).execute(session.connection()).await?;
    Ok(())
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn give_up_file(session: &mut LockSession, file: &str, decision: &Decision) -> Result<(), DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::Compactor, "no file is merged or rewritten meanwhile");
    give_up(session.connection(), file, decision).await
}

async fn give_up(t: &mut PgConnection, file: &str, decision: &Decision) -> Result<(), DatabaseError> {
    sqlx::query("INSERT INTO billing.expired_file VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING")
        .bind(file)
        .bind(to_timestamp(decision.at_ms)?)
        .bind(to_text(&decision.by))
        .bind(to_text(&decision.reason))
        .execute(t)
        .await?;
    Ok(())
}

/// Adds files that follow each other to the manifest: at its end, or in the place of `replaced`, whose offsets they have.
/// A file whose hash is [`HOLE_SHA256`] stands for offsets that are given up as lost.
///
/// # Errors
/// `Sql`; `ManifestRefused`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn relink_files(
    session: &mut LockSession,
    replaced: Option<&ManifestFile>,
    added: &[NewFile],
    decision: Option<&Decision>,
) -> Result<(), DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::Compactor, "no file is merged or deleted meanwhile");
    assert!(added.windows(2).all(|pair| pair[0].offset_to == pair[1].offset_from), "a shard's offsets have no gap");
    let Some((first, last)) = added.first().zip(added.last()) else { return Ok(()) };
    let mut transaction = session.connection().begin().await?;
    if let Some(replaced) = replaced {
        assert_eq!(
            (first.offset_from, last.offset_to),
            (replaced.offset_from, replaced.offset_to),
            "it keeps its offsets"
        );
        // Disable the triggers, which accept only files that continue a shard or merge other files.
        let unguarded = "ALTER TABLE billing.archive_manifest DISABLE TRIGGER contiguous, DISABLE TRIGGER replaced";
        sqlx::raw_sql(unguarded).execute(&mut *transaction).await?;
        // A run that has read the file needs it for its proofs. So it is remembered, and may return.
        let leave = "WITH listed AS (DELETE FROM billing.archive_manifest WHERE file = $1 RETURNING *),
                changed AS (INSERT INTO billing.changed_day SELECT unnest(event_days) FROM listed),
                billed AS (
                    INSERT INTO billing.replaced_file SELECT *, $2 FROM listed
                    WHERE billing.first_name(file) IN (SELECT first_file FROM billing.run_file) RETURNING file),
                given_up AS (DELETE FROM billing.expired_file WHERE file = $1 AND NOT EXISTS (TABLE billed)),
                parts AS (UPDATE billing.replaced_file SET replaced_by = $2 WHERE replaced_by = $1)
            SELECT EXISTS (TABLE billed)";
        let is_billed: bool =
            sqlx::query_scalar(leave).bind(&replaced.file).bind(&first.file).fetch_one(&mut *transaction).await?;
        if let Some(decision) = decision.filter(|_| is_billed) {
            give_up(&mut transaction, &replaced.file, decision).await?;
        }
    }
    for new in added {
        // A part of the replaced file returns to the manifest. Its personal fields expire again.
        let come_back = "WITH part AS (
                DELETE FROM billing.replaced_file WHERE billing.first_name(file) = billing.first_name($1) RETURNING file),
            given_up AS (DELETE FROM billing.expired_file WHERE file IN (TABLE part))
            UPDATE billing.rewritten_file SET is_anonymous = false WHERE first_file = billing.first_name($1)";
        sqlx::query(come_back).bind(&new.file).execute(&mut *transaction).await?;
        insert_file(&mut transaction, new).await?;
        if new.sha256 == HOLE_SHA256 {
            give_up(&mut transaction, &new.file, decision.expect("only an operator gives offsets up")).await?;
        }
    }
    if replaced.is_some() {
        let end = "SET CONSTRAINTS ALL IMMEDIATE; ALTER TABLE billing.archive_manifest ENABLE TRIGGER USER";
        sqlx::raw_sql(end).execute(&mut *transaction).await?;
    }
    Ok(transaction.commit().await?)
}

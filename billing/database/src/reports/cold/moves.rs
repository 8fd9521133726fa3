//! Moves the rows of one day between PostgreSQL and the archive. Each move holds the lock of roll-ups.

use std::collections::BTreeSet;
use std::ops::Range;

use chrono::NaiveDate;
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault;
use futures::TryStreamExt;
use sqlx::{AssertSqlSafe, Connection, PgConnection, Postgres, Transaction};

use super::files::{FileWriter, Selection, cold_days, current_files};
use super::kinds::{Kind, SOPHISTICATED, copied_tables};
use crate::binary_copy::{copy_tuples, tuples_of};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession, share_days, try_own_day};
use crate::reports::kept::kept_in;
use crate::reports::quarters::{are_summed, split_hours};

/// A backup of this age still finds the files that it names.
const IS_UNUSED: &str = "replaced_at < now() - interval '7 days'";

/// One state of the database, for as long as a large day takes.
pub(super) async fn begin(session: &mut LockSession) -> Result<Transaction<'_, Postgres>, DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::RollUps, "no row of a finished day changes meanwhile");
    let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL statement_timeout = 0; SET LOCAL jit = off;
        SET LOCAL idle_in_transaction_session_timeout = 0; SET LOCAL work_mem = '256MB'";
    Ok(session.connection().begin_with(begin).await?)
}

fn within(day: Day, time: &str) -> String {
    format!("{time} >= '{day}T00:00Z' AND {time} < timestamptz '{day}T00:00Z' + interval '24 hours'")
}

fn minutes_of(day: Day) -> Range<Minute> {
    Minute::of(day.start_ms())..Minute::of(day.end_ms())
}

async fn execute(t: &mut PgConnection, statement: String) -> Result<u64, DatabaseError> {
    Ok(sqlx::raw_sql(AssertSqlSafe(statement)).execute(t).await?.rows_affected())
}

/// `None`: the day has no copy.
pub(super) async fn is_cold(t: &mut PgConnection, day: Day) -> Result<Option<bool>, DatabaseError> {
    let found = sqlx::query_scalar("SELECT is_cold FROM reports.copied_day WHERE day = $1").bind(day.date());
    Ok(found.fetch_optional(t).await?)
}

async fn has_minutes(t: &mut PgConnection, day: Day) -> Result<bool, DatabaseError> {
    Ok(kept_in(t).await?.minutes_since <= minutes_of(day).start)
}

/// Does nothing if the day has a copy.
pub(super) async fn copy(database: &Database, session: &mut LockSession, day: Day) -> Result<(), DatabaseError> {
    let mut t = begin(session).await?;
    if is_cold(&mut t, day).await?.is_some() {
        return Ok(());
    }
    let has_minutes = has_minutes(&mut t, day).await?;
    // While there are minutes, PostgreSQL may have only some of the quarters.
    let is_copied = |kind: &Kind| if has_minutes { *kind != Kind::Quarter } else { !kind.is_by_minute() };
    let reuse = format!("UPDATE reports.day_file SET replaced_at = NULL WHERE day = '{day}'");
    let is_reused = fault::is_broken("outdated-copy-reused") && execute(&mut t, reuse).await? > 0;
    for kind in Kind::ALL.into_iter().filter(is_copied).filter(|_| !is_reused) {
        // These columns tell any two rows apart, so the same rows give the same files.
        let order = Vec::from_iter((1..=kind.columns().len().min(8)).map(|place| place.to_string())).join(", ");
        let rows = format!("{} WHERE {} ORDER BY {order}", kind.source(), within(day, kind.time()));
        let mut writer = FileWriter::new(database, day, kind)?;
        let mut tuples = tuples_of(t.copy_out_raw(&format!("COPY ({rows}) TO STDOUT BINARY")).await?);
        while let Some(tuple) = tuples.try_next().await? {
            writer.add(&tuple).await?;
        }
        drop(tuples);
        writer.finish(&mut t).await?;
    }
    let has_quarters = !has_minutes && are_summed(&mut t, &split_hours(minutes_of(day).start), &[]).await?;
    let copied = sqlx::query("INSERT INTO reports.copied_day (day, has_quarters) VALUES ($1, $2)");
    copied.bind(day.date()).bind(has_quarters).execute(&mut *t).await?;
    fault::point("cold_day.after_upload");
    t.commit().await?;
    remove_unlisted(database, session, day).await
}

/// Deletes the rows of a copied day. Returns `false`, and changes nothing, while [`WarmDays`] has the day.
pub(super) async fn cool(session: &mut LockSession, day: Day) -> Result<bool, DatabaseError> {
    let mut t = begin(session).await?;
    if !try_own_day(&mut t, day).await? {
        return Ok(false);
    }
    if is_cold(&mut t, day).await? != Some(false) {
        return Ok(true);
    }
    let has_minutes = has_minutes(&mut t, day).await?;
    let is_counted = |kind: &Kind| !matches!(kind, Kind::Quarter | Kind::AdCampaign);
    for kind in Kind::ALL.into_iter().filter(is_counted).filter(|kind| has_minutes || !kind.is_by_minute()) {
        let copied = sqlx::query_scalar(
            "SELECT coalesce(sum(rows), 0)::bigint FROM reports.day_file WHERE (day, kind) = ($1, $2) AND replaced_at IS NULL",
        );
        let copied: i64 = copied.bind(day.date()).bind(kind.name()).fetch_one(&mut *t).await?;
        let delete = format!("DELETE FROM reports.{} WHERE {}", kind.name(), within(day, kind.time()));
        // Late clicks, or windows of a restored cluster, have come since the copy was made.
        if execute(&mut t, delete).await? != copied.cast_unsigned() && !fault::is_broken("outdated-copy-reused") {
            t.rollback().await?;
            sqlx::query("SELECT reports.forget_copy($1)").bind(day.date()).execute(session.connection()).await?;
            return Ok(true);
        }
    }
    delete_rows(&mut t, day).await?;
    execute(&mut t, format!("UPDATE reports.copied_day SET is_cold = true WHERE day = '{day}'")).await?;
    fault::point("cold_day.before_commit");
    t.commit().await?;
    let end = "SELECT reports.drop_empty_partitions($1::timestamptz + interval '24 hours')";
    sqlx::query(end).bind(day.start()).execute(session.connection()).await?;
    Ok(true)
}

async fn delete_rows(t: &mut PgConnection, day: Day) -> Result<(), DatabaseError> {
    for (table, time) in copied_tables() {
        execute(t, format!("DELETE FROM {table} WHERE {}", within(day, time))).await?;
    }
    Ok(())
}

/// Brings the rows of a cold day back. If a file is lost, the day is noted as incomplete.
pub(super) async fn load(database: &Database, session: &mut LockSession, day: Day) -> Result<(), DatabaseError> {
    let loaded = load_files(database, begin(session).await?, day).await;
    match loaded {
        Err(error) => Err(noting_loss(session, day, error).await),
        loaded => loaded,
    }
}

/// Returns the error, after the day is noted if it has lost a file.
pub(super) async fn noting_loss(session: &mut LockSession, day: Day, error: DatabaseError) -> DatabaseError {
    match error {
        DatabaseError::DayFileLost { .. } => {
            note_lost(session.connection(), &[day.date()]).await.err().unwrap_or(error)
        }
        _ => error,
    }
}

async fn load_files(database: &Database, mut t: Transaction<'_, Postgres>, day: Day) -> Result<(), DatabaseError> {
    if is_cold(&mut t, day).await? != Some(true) {
        return Ok(());
    }
    let missing = sqlx::query_scalar(
        "SELECT min(file) FROM reports.day_file WHERE day = $1 AND replaced_at IS NULL AND file <> ALL ($2)",
    );
    let missing = missing.bind(day.date()).bind(database.day_files()?.list(Some(day)).await?);
    if let Some(file) = missing.fetch_one(&mut *t).await? {
        return Err(DatabaseError::DayFileLost { file, fault: "it is not in the archive".into() });
    }
    // The window writer may have read old records again.
    delete_rows(&mut t, day).await?;
    let has_minutes = has_minutes(&mut t, day).await?;
    for kind in Kind::ALL.into_iter().filter(|kind| *kind != Kind::AdCampaign && (has_minutes || !kind.is_by_minute()))
    {
        let (table, columns) = (kind.name(), kind.column_list());
        let tuples = Selection::of_day(day).read(&mut t, database, kind).await?;
        execute(&mut t, format!("CREATE TEMPORARY TABLE loaded AS {} LIMIT 0", kind.source())).await?;
        copy_tuples(&mut t, "pg_temp.loaded", tuples).await?;
        let insert = match kind {
            Kind::Minute => {
                let (own, key) = (columns.replace("sophisticated_clicks, ", ""), "minute, ad_id, campaign_id");
                // The triggers take some of these rows for corrections.
                format!(
                    "INSERT INTO reports.ad_minute ({own}) SELECT {own} FROM pg_temp.loaded ORDER BY {key};
                     INSERT INTO {SOPHISTICATED} SELECT {key}, device_type, country, region, ad_format, sophisticated_clicks
                        FROM pg_temp.loaded WHERE sophisticated_clicks > 0;
                     DELETE FROM reports.restatement WHERE {}",
                    within(day, "minute")
                )
            }
            Kind::LateClick => format!(
                "INSERT INTO reports.late_click ({columns}) SELECT {} FROM pg_temp.loaded ON CONFLICT DO NOTHING",
                columns.replace("valid", "valid = 1")
            ),
            _ => format!("INSERT INTO reports.{table} ({columns}) TABLE pg_temp.loaded ORDER BY 3"),
        };
        execute(&mut t, format!("{insert}; DROP TABLE pg_temp.loaded")).await?;
    }
    let is_back = format!(
        "UPDATE reports.copied_day SET is_cold = false WHERE day = '{day}';
         DELETE FROM reports.incomplete_day WHERE day = '{day}' AND lacks = 'files'"
    );
    execute(&mut t, is_back).await?;
    Ok(t.commit().await?)
}

/// Days that stay in PostgreSQL while it lives.
#[derive(Debug)]
pub struct WarmDays {
    database: Database,
    session: LockSession,
    /// Those that were cold.
    loaded: Vec<Day>,
    /// Why a day is still cold. It has no rows in PostgreSQL, so a recalculation makes all of them anew.
    pub lost: Option<DatabaseError>,
}

/// Brings the cold ones of these days back to PostgreSQL. That takes about as long as it took to write them.
///
/// # Errors
/// `Sql`; `Archive`.
pub async fn warm(database: &Database, days: &[Day]) -> Result<WarmDays, DatabaseError> {
    let mut session = share_days(database, days).await?;
    let (mut loaded, mut lost) = (Vec::new(), None);
    for &day in days {
        if is_cold(session.connection(), day).await? == Some(true) {
            tracing::info!(%day, "loading the reports of this day from the archive");
            let mut roll_ups = database.lock(AdvisoryLock::RollUps).await?;
            match load(database, &mut roll_ups, day).await {
                Ok(()) => loaded.push(day),
                Err(error @ DatabaseError::DayFileLost { .. }) => {
                    delete_rows(roll_ups.connection(), day).await?;
                    lost = Some(error);
                }
                Err(error) => return Err(error),
            }
            roll_ups.unlock_all().await?;
        }
    }
    Ok(WarmDays { database: database.clone(), session, loaded, lost })
}

impl WarmDays {
    /// Makes the days cold again that were, so that work on many old days needs room for one. After a failure or a drop,
    /// a node does it.
    pub async fn release(mut self) {
        let cooled = async {
            self.session.unlock_all().await?;
            for day in self.loaded {
                let mut roll_ups = self.database.lock(AdvisoryLock::RollUps).await?;
                let is_due = sqlx::query_scalar("SELECT $1 IN (TABLE reports.day_without_amounts)").bind(day.date());
                let lacks_amounts: bool = is_due.fetch_one(roll_ups.connection()).await?;
                // The second round follows if late clicks have outdated the copy.
                for _ in (0..2).filter(|_| !lacks_amounts) {
                    copy(&self.database, &mut roll_ups, day).await?;
                    cool(&mut roll_ups, day).await?;
                }
                roll_ups.unlock_all().await?;
            }
            Ok::<(), DatabaseError>(())
        };
        if let Err(error) = cooled.await {
            tracing::warn!(%error, "old reports are not back in the archive yet; the nodes retry");
        }
    }
}

/// Within a recalculation: the days that are still cold have lost a file. They lose their copies and their sums too, so
/// that all sums are made anew.
pub(in crate::reports) async fn forget_lost(
    t: &mut PgConnection,
    minutes: &Range<Minute>,
) -> Result<(), DatabaseError> {
    for day in cold_days(t, minutes).await? {
        let of_day = within(day, "begins");
        let forget = format!(
            "SELECT reports.forget_copy(day) FROM reports.incomplete_day WHERE day = '{day}' AND lacks = 'files';
             DELETE FROM reports.campaign_hour WHERE {of_day}; DELETE FROM reports.campaign_day WHERE {of_day}"
        );
        execute(t, forget).await?;
    }
    Ok(())
}

async fn note_lost(t: &mut PgConnection, days: &[NaiveDate]) -> Result<(), DatabaseError> {
    let note = "INSERT INTO reports.incomplete_day SELECT day, 'files' FROM reports.copied_day WHERE is_cold AND day = ANY ($1)
        ON CONFLICT (day) DO UPDATE SET lacks = 'files'";
    let copy_again = "SELECT reports.forget_copy(day) FROM reports.copied_day WHERE NOT is_cold AND day = ANY ($1)";
    for statement in [note, copy_again] {
        sqlx::query(statement).bind(days).execute(&mut *t).await?;
    }
    Ok(())
}

/// Has the nodes replace the copies that lack a file, or have one of the `damaged` ones. Returns the days that must be
/// counted again for it.
///
/// # Errors
/// `Sql`; `Archive`.
pub async fn note_lost_files(database: &Database, damaged: &[String]) -> Result<Vec<Day>, DatabaseError> {
    let mut session = database.lock(AdvisoryLock::RollUps).await?;
    let stored = BTreeSet::from_iter(database.day_files()?.list(None).await?);
    let files = current_files(database).await?.into_iter().map(|file| file.file);
    let lost = Vec::from_iter(files.filter(|file| !stored.contains(file) || damaged.contains(file)));
    let days = sqlx::query_scalar("SELECT DISTINCT day FROM reports.day_file WHERE file = ANY ($1)").bind(lost);
    let days: Vec<NaiveDate> = days.fetch_all(session.connection()).await?;
    note_lost(session.connection(), &days).await?;
    let cold = sqlx::query_scalar("SELECT day FROM reports.copied_day WHERE day = ANY ($1) ORDER BY day").bind(days);
    let cold: Vec<NaiveDate> = cold.fetch_all(session.connection()).await?;
    session.unlock_all().await?;
    Ok(cold.into_iter().map(Day::from).collect())
}

/// The condition for the files of copies that have expired.
fn has_expired() -> String {
    let by_minute =
        Vec::from_iter(Kind::ALL.into_iter().filter(|kind| kind.is_by_minute()).map(Kind::name)).join("', '");
    let before = |level: &str| {
        format!(
            "day < (SELECT since AT TIME ZONE 'UTC' FROM reports.kept
                WHERE level = '{level}' AND changed_at < now() - interval '5 minutes')"
        )
    };
    format!("replaced_at IS NULL AND ({} OR kind IN ('{by_minute}') AND {})", before("sums"), before("minutes"))
}

/// The condition for the files that [`remove_needless`] is about.
pub(super) fn needless_files() -> String {
    format!("{IS_UNUSED} OR {}", has_expired())
}

/// Takes the expired files out of a day's copy, and deletes those that have been out of it for long enough.
pub(super) async fn remove_needless(
    database: &Database,
    session: &mut LockSession,
    day: Day,
) -> Result<(), DatabaseError> {
    let mut t = begin(session).await?;
    let forget = format!(
        "DELETE FROM reports.day_file WHERE day = '{day}' AND {IS_UNUSED};
         UPDATE reports.day_file SET replaced_at = now() WHERE day = '{day}' AND {}",
        has_expired()
    );
    execute(&mut t, forget).await?;
    let expired = "DELETE FROM reports.copied_day WHERE day = $1
        AND day < (SELECT since AT TIME ZONE 'UTC' FROM reports.kept WHERE level = 'sums')";
    sqlx::query(expired).bind(day.date()).execute(&mut *t).await?;
    t.commit().await?;
    remove_unlisted(database, session, day).await
}

/// Deletes the files of a day that have no row: those of a copy that broke off, or that came after a restored backup.
async fn remove_unlisted(database: &Database, session: &mut LockSession, day: Day) -> Result<(), DatabaseError> {
    let store = database.day_files()?;
    let unlisted =
        sqlx::query_scalar("SELECT unnest($1::text[]) EXCEPT SELECT file FROM reports.day_file WHERE day = $2");
    for file in unlisted.bind(store.list(Some(day)).await?).bind(day.date()).fetch_all(session.connection()).await? {
        store.remove(file).await?;
    }
    Ok(())
}

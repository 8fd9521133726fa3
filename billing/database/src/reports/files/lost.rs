//! Finds the files of reports that are missing or damaged, and notes their days.

use std::collections::BTreeSet;

use chrono::NaiveDate;
use sqlx::PgConnection;

use super::kinds::{Kind, SUMS_FOLDER};
use super::reader::current_files;
use super::writer::ReportFile;
use crate::connection::Database;
use crate::day::Day;
use crate::day_files::{REPORTS_FOLDER, Wanted, folder_of};
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};
use crate::reports::ReportStore;

/// The author recorded for the automatic recount of a day that has lost rows. `billing.note_returned_file` looks for
/// this name.
pub const REPAIRED_BY: &str = "clicktally";

const NOTE_COLD: &str = "INSERT INTO reports.incomplete_day AS noted SELECT day, 'files' FROM reports.copied_day
    WHERE is_cold AND day = ANY ($1) ON CONFLICT (day) DO UPDATE
        SET lacks = 'files', windows_before = coalesce(noted.windows_before, (noted.day + 1)::timestamp AT TIME ZONE 'UTC')
        WHERE noted.lacks = 'windows'";

/// Schedules a day's publisher files to be written again, if its clicks by publisher are in one of the files `$1`. A
/// day whose raw clicks have expired is skipped: only restoring the file repairs it.
const FILE_PUBLISHERS_AGAIN: &str = "UPDATE reports.publisher_day SET revision = 0
    WHERE day NOT IN (SELECT day FROM billing.expired_day) AND day IN (
    SELECT day FROM reports.sum_file WHERE file = ANY ($1) AND kind = 'publisher_clicks' AND replaced_at IS NULL)";

/// Removes the lost files from `files`. A file is lost if it is missing or in `unreadable`, and a new read confirms
/// that. Returns the kind and the error of each.
pub(crate) async fn take_lost(
    reports: &ReportStore,
    day: Day,
    files: &mut Vec<ReportFile>,
    unreadable: &[String],
) -> Result<Vec<(Kind, DatabaseError)>, DatabaseError> {
    let store = reports.files()?;
    let stored = BTreeSet::from_iter(store.list(folder_of(day)).await?);
    let mut lost = Vec::new();
    for file in std::mem::take(files) {
        if unreadable.contains(&file.stored.file) || !stored.contains(&file.stored.file) {
            match store.read(file.stored.clone(), Wanted::default()).await {
                Err(error @ DatabaseError::DayFileLost { .. }) => {
                    lost.push((file.kind, error));
                    continue;
                }
                read => drop(read?),
            }
        }
        files.push(file);
    }
    Ok(lost)
}

/// Clears a day's mark for lost files, after an operator has restored them.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn note_files_found(database: &Database, day: Day) -> Result<(), DatabaseError> {
    let whole = sqlx::query(
        "WITH whole AS (DELETE FROM reports.incomplete_day WHERE day = $1 AND lacks = 'files' AND windows_before IS NULL)
         UPDATE reports.incomplete_day SET lacks = 'windows' WHERE day = $1 AND windows_before IS NOT NULL",
    );
    whole.bind(day.date()).execute(database.pool()).await?;
    Ok(())
}

/// Schedules a recount of the cold days that rely on these files, which a reader found missing or damaged.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn note_unreadable(database: &Database, files: &[String]) -> Result<(), DatabaseError> {
    let days = sqlx::query_scalar(
        "SELECT DISTINCT day FROM reports.day_file WHERE file = ANY ($1) AND replaced_at IS NULL AND kind <> 'difference'",
    );
    let days: Vec<NaiveDate> = days.bind(files).fetch_all(database.pool()).await?;
    sqlx::query(NOTE_COLD).bind(days).execute(database.pool()).await?;
    sqlx::query(FILE_PUBLISHERS_AGAIN).bind(files).execute(database.pool()).await?;
    Ok(())
}

/// If `error` reports a lost file, records that loss for the day. Returns the error.
pub(crate) async fn noting_loss(session: &mut LockSession, day: Day, error: DatabaseError) -> DatabaseError {
    match error {
        DatabaseError::DayFileLost { .. } => {
            note_lost(session.connection(), &[day.date()]).await.err().unwrap_or(error)
        }
        _ => error,
    }
}

pub(crate) async fn note_lost(t: &mut PgConnection, days: &[NaiveDate]) -> Result<(), DatabaseError> {
    let copy_again = "SELECT reports.forget_copy(day) FROM reports.copied_day WHERE NOT is_cold AND day = ANY ($1)";
    for statement in [NOTE_COLD, copy_again] {
        sqlx::query(statement).bind(days).execute(&mut *t).await?;
    }
    Ok(())
}

/// Schedules the replacement of each copy with a missing or `damaged` file. Returns the days that must be counted again
/// as a result.
///
/// # Errors
/// `Sql`; `Archive`.
#[clicktally_proto::boxed]
pub async fn note_lost_files(reports: &ReportStore, damaged: &[String]) -> Result<Vec<Day>, DatabaseError> {
    let mut session = reports.lock(AdvisoryLock::RollUps).await?;
    let stored = BTreeSet::from_iter(reports.files()?.list(REPORTS_FOLDER.to_owned()).await?);
    let returned = "UPDATE reports.sum_file SET is_lost = false WHERE is_lost AND file = ANY ($1)";
    let sum_files = Vec::from_iter(stored.iter().filter(|file| file.starts_with(SUMS_FOLDER)));
    sqlx::query(returned).bind(sum_files).execute(session.connection()).await?;
    let files = current_files(reports).await?.into_iter().map(|file| file.file);
    let lost = Vec::from_iter(files.filter(|file| !stored.contains(file) || damaged.contains(file)));
    give_up_sum_files(session.connection(), &lost).await?;
    let days = sqlx::query_scalar(
        // No report needs the differences of a day, and `billing reconcile` writes them again.
        "WITH forgotten AS (DELETE FROM reports.day_file WHERE file = ANY ($1) AND kind = 'difference')
         SELECT DISTINCT day FROM reports.day_file WHERE file = ANY ($1) AND kind <> 'difference'",
    )
    .bind(lost);
    let days: Vec<NaiveDate> = days.fetch_all(session.connection()).await?;
    note_lost(session.connection(), &days).await?;
    let cold = sqlx::query_scalar("SELECT day FROM reports.copied_day WHERE day = ANY ($1) ORDER BY day").bind(days);
    let cold: Vec<NaiveDate> = cold.fetch_all(session.connection()).await?;
    session.unlock_all().await?;
    Ok(cold.into_iter().map(Day::from).collect())
}

/// Marks files of `reports.sum_file` as lost. Clicks by publisher are scheduled to be counted again, but impressions
/// cannot be recomputed.
async fn give_up_sum_files(t: &mut PgConnection, lost: &[String]) -> Result<(), DatabaseError> {
    sqlx::query(FILE_PUBLISHERS_AGAIN).bind(lost).execute(&mut *t).await?;
    let given_up =
        sqlx::query_as("UPDATE reports.sum_file SET is_lost = true WHERE file = ANY ($1) RETURNING file, kind");
    let given_up: Vec<(String, String)> = given_up.bind(lost).fetch_all(t).await?;
    for (file, _) in given_up.iter().filter(|(_, kind)| kind != Kind::PublisherClicks.name()) {
        tracing::warn!(file, "this file is lost, so reports that need it have null impressions until it is put back");
    }
    Ok(())
}

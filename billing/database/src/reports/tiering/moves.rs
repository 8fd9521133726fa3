//! Moves the rows of one day between PostgreSQL and the archive. Each move holds the roll-up lock and the day's lock.

use clicktally_proto::fault;
use sqlx::PgConnection;

use super::late_clicks::move_late_clicks;
use super::tables::{delete_rows, has_minutes, load_tables};
use crate::day::Day;
use crate::day_files::folder_of;
use crate::error::DatabaseError;
use crate::locks::LockSession;
use crate::reports::ReportStore;
use crate::reports::files::kinds::Kind;
use crate::reports::files::lost::note_lost;
use crate::reports::files::reader::{listed_files, remove_files, verify_copy};
use crate::reports::files::writer::{FileWriter, list_files};
use crate::reports::spans::{begin, execute, within};
use crate::reports::sums::quarters::{are_summed, split_hours};

/// The condition for replaced files that may be deleted. They are kept for a week, so that a backup of that age still
/// finds its files.
const IS_UNUSED: &str = "replaced_at < audit.expiry_time() - interval '7 days'";

/// Copies a day that tasks have not written.
pub(crate) async fn copy(reports: &ReportStore, session: &mut LockSession, day: Day) -> Result<(), DatabaseError> {
    let mut t = begin(session.connection()).await?;
    let has_minutes = has_minutes(&mut t, day).await?;
    for kind in Kind::copied(has_minutes) {
        let files = FileWriter::new(reports, day, kind, "")?.copy(&mut t, &day.minutes()).await?;
        list_files(&mut t, day, None, &files).await?;
    }
    let has_quarters = !has_minutes && are_summed(&mut t, &split_hours(day.minutes().start), &[]).await?;
    let copied = sqlx::query("INSERT INTO reports.copied_day (day, has_quarters) VALUES ($1, $2)");
    copied.bind(day.date()).bind(has_quarters).execute(&mut *t).await?;
    fault::point("cold_day.after_upload");
    t.commit().await?;
    remove_unlisted(reports, session, day).await
}

/// Makes a copied day cold by deleting its rows from PostgreSQL. The copy may be a week old, so it is verified first.
pub(super) async fn cool(reports: &ReportStore, session: &mut LockSession, day: Day) -> Result<(), DatabaseError> {
    match verify_copy(session.connection(), reports, day, None).await {
        Err(error @ DatabaseError::DayFileLost { .. }) => {
            tracing::warn!(%day, %error, "PostgreSQL still has this day, so it is copied again");
            return note_lost(session.connection(), &[day.date()]).await;
        }
        verified => verified?,
    }
    let mut t = begin(session.connection()).await?;
    let mut counted = Kind::copied(has_minutes(&mut t, day).await?);
    counted.retain(|kind| !matches!(kind, Kind::Quarter | Kind::AdCampaign));
    for kind in counted {
        let copied: i64 = listed_files(&mut t, day, &[kind]).await?.iter().map(|file| file.stored.rows).sum();
        let delete = format!("DELETE FROM reports.{} WHERE {}", kind.name(), within(&day.minutes(), kind.time()));
        // The row counts differ if a restored cluster has written windows since the copy was made. The copy is then
        // outdated.
        if execute(&mut t, delete).await? != copied.cast_unsigned() {
            t.rollback().await?;
            sqlx::query("SELECT reports.forget_copy($1)").bind(day.date()).execute(session.connection()).await?;
            return Ok(());
        }
    }
    delete_rows(&mut t, day, false).await?;
    // Replace the files of late clicks: PostgreSQL has all the day's late clicks, including those loaded from files.
    let cold = format!(
        "UPDATE reports.day_file SET replaced_at = now() WHERE day = '{day}' AND kind = 'late_click' AND replaced_at IS NULL;
         UPDATE reports.copied_day SET is_cold = true WHERE day = '{day}'"
    );
    execute(&mut t, cold).await?;
    move_late_clicks(&mut t, reports, day).await?;
    fault::point("cold_day.before_commit");
    t.commit().await?;
    let end = "SELECT reports.drop_empty_partitions($1::timestamptz + interval '24 hours')";
    Ok(sqlx::query(end).bind(day.start()).execute(session.connection()).await.map(drop)?)
}

/// Loads the rows of a cold day back into PostgreSQL.
pub(super) async fn load(t: &mut PgConnection, reports: &ReportStore, day: Day) -> Result<(), DatabaseError> {
    // Delete leftover rows first, because the window writer may have replayed old records.
    delete_rows(t, day, false).await?;
    load_tables(t, reports, day).await?;
    execute(t, format!("UPDATE reports.copied_day SET is_cold = false WHERE day = '{day}'")).await.map(drop)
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

/// Marks a day's expired files as replaced, and deletes the files that were replaced more than a week ago.
pub(super) async fn remove_needless(
    reports: &ReportStore,
    session: &mut LockSession,
    day: Day,
) -> Result<(), DatabaseError> {
    let mut t = begin(session.connection()).await?;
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
    remove_unlisted(reports, session, day).await
}

/// Deletes a day's unlisted files. They come from an interrupted copy, or were written after the backup that was
/// restored.
pub(crate) async fn remove_unlisted(
    reports: &ReportStore,
    session: &mut LockSession,
    day: Day,
) -> Result<(), DatabaseError> {
    let store = reports.files()?;
    let unlisted =
        sqlx::query_scalar("SELECT unnest($1::text[]) EXCEPT SELECT file FROM reports.day_file WHERE day = $2");
    let unlisted = unlisted.bind(store.list(folder_of(day)).await?).bind(day.date());
    remove_files(reports, unlisted.fetch_all(session.connection()).await?).await
}

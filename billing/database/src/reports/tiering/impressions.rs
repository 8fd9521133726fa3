//! Bounds the impressions in PostgreSQL: older rows by ad move to files, and expired rows are deleted.

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::{DAY_MS, Minute, UnixMillis};
use clicktally_proto::fault;

use crate::column::{to_minute, to_timestamp};
use crate::day::Day;
use crate::error::{DatabaseError, require_count};
use crate::locks::LockSession;
use crate::reports::ReportStore;
use crate::reports::files::sum_files::{EXPIRED_BEFORE, tag_of};
use crate::reports::files::{FileWriter, Kind, list_files};
use crate::reports::impressions::begin_change;
use crate::reports::impressions::hour_of;
use crate::reports::kept::RetentionDays;
use crate::reports::rules::report_parts::{DAY_MINUTES, HOUR_MINUTES};
use crate::reports::spans::{execute, within};

/// Moves per-ad impression rows to files once they are older than PostgreSQL's retention of per-ad clicks. Each
/// transaction moves a day or an hour. New files are added to the period's existing files.
///
/// # Errors
/// `Sql`; `Archive`.
#[clicktally_proto::boxed]
pub async fn cool_impressions(
    reports: &ReportStore,
    session: &mut LockSession,
    kept: RetentionDays,
    now_ms: UnixMillis,
) -> Result<(), DatabaseError> {
    let (step, present, steps_kept) = match (kept.postgres_hours, kept.in_postgres) {
        (0, 0) => return Ok(()),
        (0, days) => (DAY_MINUTES, Minute::of(now_ms - now_ms % DAY_MS), days),
        (hours, _) => (HOUR_MINUTES, hour_of(now_ms), hours),
    };
    let (mut since, before) = (Minute(0), Minute(present.0.saturating_sub(u32::from(steps_kept) * step)));
    loop {
        let oldest = sqlx::query_scalar(
            "SELECT min(begins) FROM reports.impression_sum WHERE level = 'ad_hour' AND begins >= $1 AND begins < $2",
        );
        let oldest = oldest.bind(to_timestamp(since.start_ms())?).bind(to_timestamp(before.start_ms())?);
        let oldest: Option<DateTime<Utc>> = oldest.fetch_one(session.connection()).await?;
        let Some(Minute(oldest)) = oldest.map(to_minute).transpose()? else { return Ok(()) };
        let minutes = Minute(oldest - oldest % step)..Minute(oldest - oldest % step + step);
        let day = Day::of(minutes.start.start_ms()).ok_or(DatabaseError::OutOfRange("day"))?;
        let mut t = begin_change(session.connection()).await?;
        let tag = tag_of(now_ms);
        let files = FileWriter::new(reports, day, Kind::Impressions, &tag)?.copy(&mut t, &minutes).await?;
        list_files(&mut t, day, (step == HOUR_MINUTES).then_some(minutes.start), &files).await?;
        let delete =
            format!("DELETE FROM reports.impression_sum WHERE level = 'ad_hour' AND {}", within(&minutes, "begins"));
        let filed = files.iter().map(|file| file.stored.rows.cast_unsigned()).sum();
        require_count("moved rows of impressions", filed, execute(&mut t, delete).await?)?;
        fault::point("impressions.before_cold");
        t.commit().await?;
        since = minutes.end;
    }
}

/// Impressions expire with the sums of clicks.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn delete_expired_impressions(session: &mut LockSession) -> Result<(), DatabaseError> {
    let mut t = begin_change(session.connection()).await?;
    let delete = format!(
        "DELETE FROM reports.impression_sum
            WHERE level IN ('ad_hour', 'campaign_hour', 'campaign_day', 'all_hour') AND begins < {EXPIRED_BEFORE};
         DELETE FROM reports.imported_impression WHERE begins < {EXPIRED_BEFORE};
         DELETE FROM reports.unfiled_batch WHERE day < ({EXPIRED_BEFORE} AT TIME ZONE 'UTC')::date"
    );
    execute(&mut t, delete).await?;
    Ok(t.commit().await?)
}

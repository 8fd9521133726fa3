//! Sums of final minutes by hour, and of hours by day (UTC): `reports.ad_hour`, `reports.campaign_hour`,
//! `reports.cube_hour`, and the same three by day.
//!
//! Promises: an hour is rolled up once, after all groups are past it, in the same transaction that records the
//! progress. A final minute changes only when its day is restated, which replaces the sums too. Roll-ups and
//! restatements hold the same lock, so neither misses what the other writes.

use std::ops::Range;

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault;
use clicktally_proto::identity::cluster_id::ClusterId;
use sqlx::postgres::PgRow;
use sqlx::{Connection, PgConnection, Row};

use crate::audit::cluster::claim;
use crate::column::{to_minute, to_timestamp};
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};
use crate::reports::rules::report_parts::{HOUR_MINUTES, QUARTER_MINUTES, RolledUp};
use crate::reports::spans::{WITHOUT_TIMEOUTS, execute};
use crate::reports::sums::cube::Cube;
use crate::reports::sums::sum_rows::{KEY, Level, SUMMED, SumTables, at, declare, fetch, sum_of};
use crate::reports::sums::top_ads::keep_lists;
use crate::reports::tiering::{Summing, add_partitions, file_hour, summing_of};
use crate::reports::{Placement, ReportStore};

/// Rows that are summed, and their column with the time.
type Source = (&'static str, &'static str);
const MINUTES: Source = ("reports.classed_minute", "minute");
const AD_HOURS: Source = ("reports.ad_hour", "begins");
const CUBE_HOURS: Source = ("reports.cube_hour", "begins");
const CAMPAIGN_HOURS: Source = (
    "(SELECT *, 0::bigint AS ad_id, '' AS ad_text, '' AS device_type, '' AS country, '' AS region, '' AS ad_format
      FROM reports.campaign_hour) hours",
    "begins",
);

/// Reads and locks the progress of both levels. No other transaction can roll anything up until this transaction ends.
async fn locked(t: &mut PgConnection) -> Result<RolledUp, DatabaseError> {
    of_levels(sqlx::query("SELECT before FROM reports.rolled_up ORDER BY level DESC FOR UPDATE").fetch_all(t).await?)
}

/// Decodes the rows of `reports.rolled_up`: first the hour level, then the day level.
fn of_levels(rows: Vec<PgRow>) -> Result<RolledUp, DatabaseError> {
    let [hours, days] = rows.as_slice() else {
        let detail = format!("{} rows instead of one for each level", rows.len());
        return Err(DatabaseError::Damaged { table: "reports.rolled_up", detail });
    };
    Ok(RolledUp { hours_before: to_minute(hours.try_get(0)?)?, days_before: to_minute(days.try_get(0)?)? })
}

/// Rolls up the next hour or day that is complete, or else lists the top ads of some minutes. Returns `false` if
/// nothing is left to do. `groups` is the cluster's number of Raft groups.
///
/// # Errors
/// `ForeignDatabase`; `Sql`; `Archive`; `OutOfRange` for a damaged sketch.
#[clicktally_proto::boxed]
pub async fn roll_up_next(
    reports: &ReportStore,
    session: &mut LockSession,
    cluster: Option<ClusterId>,
    groups: u16,
) -> Result<bool, DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::RollUps, "the duty has a lock of its own");
    let placement = reports.placement();
    let mut t = session.connection().begin().await?;
    claim(&mut t, cluster).await?;
    let complete = complete_for_all(&mut t, groups).await?;
    // Add partitions first, in a short transaction of their own, so that a backlog of roll-ups cannot delay them.
    if placement == Placement::Files {
        add_partitions(&mut t, complete).await?;
        t.commit().await?;
        t = session.connection().begin().await?;
        claim(&mut t, cluster).await?;
    }
    let has_worked =
        step(&mut t, reports, Level::Hour.begin(complete), placement).await? || keep_lists(&mut t, complete).await?;
    t.commit().await?;
    Ok(has_worked)
}

/// Completes any outstanding roll-ups up to the end of `day`. All groups must be past that day.
///
/// # Errors
/// As [`roll_up_next`].
#[clicktally_proto::boxed]
pub async fn roll_up_day(reports: &ReportStore, day: Day) -> Result<(), DatabaseError> {
    let placement = reports.placement();
    let is_behind = "SELECT before <= $1 FROM reports.rolled_up WHERE level = 'day'";
    if !sqlx::query_scalar::<_, bool>(is_behind).bind(day.start()).fetch_one(reports.pool()).await? {
        return Ok(());
    }
    let mut session = reports.lock(AdvisoryLock::RollUps).await?;
    let mut has_worked = true;
    while has_worked {
        let mut t = session.connection().begin().await?;
        has_worked = step(&mut t, reports, day.minutes().end, placement).await?;
        t.commit().await?;
    }
    session.unlock_all().await
}

/// Rolls up the next hour or day before `complete`. Returns `false` if there is none.
async fn step(
    t: &mut PgConnection,
    reports: &ReportStore,
    complete: Minute,
    placement: Placement,
) -> Result<bool, DatabaseError> {
    let RolledUp { hours_before, days_before } = locked(t).await?;
    // Days without clicks are skipped in one step.
    let (level, before, next) = if Level::Day.begin(hours_before) > days_before {
        let first = "SELECT min(begins) FROM reports.campaign_hour WHERE begins >= $1 AND begins < $2";
        (Level::Day, days_before, next(t, first, Level::Day, days_before..Level::Day.begin(hours_before)).await?)
    } else if complete > hours_before {
        let first = "SELECT min(minute) FROM reports.classed_minute WHERE minute >= $1 AND minute < $2";
        (Level::Hour, hours_before, next(t, first, Level::Hour, hours_before..complete).await?)
    } else {
        return Ok(false);
    };
    assert!(next.end > before, "each step goes on");
    if !next.is_empty() {
        roll_up(t, reports, level, next.clone(), placement).await?;
    }
    fault::point("roll_up.before_mark");
    sqlx::query("UPDATE reports.rolled_up SET before = $2 WHERE level = $1")
        .bind(level.name())
        .bind(to_timestamp(next.end.start_ms())?)
        .execute(t)
        .await?;
    Ok(true)
}

/// Before this minute, every group has written its final windows. Minute 0 if a group has reported nothing yet.
async fn complete_for_all(t: &mut PgConnection, groups: u16) -> Result<Minute, DatabaseError> {
    let row = sqlx::query("SELECT count(*), min(minute) FROM reports.complete_before WHERE group_id < $1")
        .bind(i32::from(groups))
        .fetch_one(t)
        .await?;
    let reported: i64 = row.try_get(0)?;
    if reported < i64::from(groups) { Ok(Minute(0)) } else { to_minute(row.try_get(1)?) }
}

/// The first hour or day of the range that has rows. Empty, and at the range's end, if there is none.
async fn next(
    t: &mut PgConnection,
    first: &'static str,
    level: Level,
    range: Range<Minute>,
) -> Result<Range<Minute>, DatabaseError> {
    let found: Option<DateTime<Utc>> = sqlx::query_scalar(first)
        .bind(to_timestamp(range.start.start_ms())?)
        .bind(to_timestamp(range.end.start_ms())?)
        .fetch_one(t)
        .await?;
    let Some(found) = found else { return Ok(range.end..range.end) };
    let begin = level.begin(to_minute(found)?);
    Ok(begin..Minute(begin.0 + level.minutes()))
}

/// Adds the quarters of an hour that has none.
pub(crate) async fn split(t: &mut PgConnection, hour: Minute) -> Result<(), DatabaseError> {
    for begin in (hour.0..hour.0 + HOUR_MINUTES).step_by(QUARTER_MINUTES as usize).map(Minute) {
        declare_sums(t, MINUTES, begin..Minute(begin.0 + QUARTER_MINUTES)).await?;
        while let Some(sums) = fetch(t, sum_of).await? {
            SumTables { unit: "quarter", begin }.write_ads(t, &sums).await?;
        }
    }
    Ok(())
}

/// Replaces all sums of an hour or a day. Memory is bounded, however many there are.
async fn roll_up(
    t: &mut PgConnection,
    reports: &ReportStore,
    level: Level,
    minutes: Range<Minute>,
    placement: Placement,
) -> Result<(), DatabaseError> {
    let tables = SumTables { unit: level.name(), begin: minutes.start };
    let day = Day::of(minutes.start.start_ms()).ok_or(DatabaseError::OutOfRange("minute"))?;
    let summing = summing_of(t, day, (level == Level::Hour).then_some(minutes.start), placement).await?;
    if summing == Summing::Done {
        return Ok(());
    }
    // Deleting the campaigns' sums also deletes the cube's rows, through a trigger.
    for kind in ["ad", "campaign"] {
        let delete = format!("DELETE FROM reports.{kind}_{} WHERE begins = $1", tables.unit);
        at(tables.begin, delete)?.execute(&mut *t).await?;
    }
    if summing == Summing::ToFiles {
        sqlx::raw_sql(WITHOUT_TIMEOUTS).execute(&mut *t).await?;
        return match level {
            Level::Hour => file_hour(t, reports, day, minutes.start).await,
            Level::Day => sum_day_without_ads(t, tables, day).await,
        };
    }
    declare_sums(t, if level == Level::Hour { MINUTES } else { AD_HOURS }, minutes).await?;
    let (mut cube, mut campaign) = (Cube::default(), None);
    while let Some(sums) = fetch(t, sum_of).await? {
        tables.write_ads(t, &sums).await?;
        tables.add_to_cube(t, &mut cube, &sums).await?;
        tables.add_to_campaigns(t, &mut campaign, sums).await?;
    }
    tables.write_cube(t, &mut cube).await?;
    tables.write_campaigns(t, campaign.as_slice()).await
}

/// Writes the daily campaign and cube sums for a day whose hours are in files. Readers compute its per-ad sums from the
/// hourly files, until tasks restate the day.
async fn sum_day_without_ads(t: &mut PgConnection, tables: SumTables, day: Day) -> Result<(), DatabaseError> {
    declare_sums(t, CAMPAIGN_HOURS, day.minutes()).await?;
    while let Some(sums) = fetch(t, sum_of).await? {
        let sums = Vec::from_iter(sums.into_iter().map(|(key, counts)| (key.campaign_id, counts)));
        tables.write_campaigns(t, &sums).await?;
    }
    declare_sums(t, CUBE_HOURS, day.minutes()).await?;
    let mut cube = Cube::default();
    while let Some(sums) = fetch(t, sum_of).await? {
        tables.add_to_cube(t, &mut cube, &sums).await?;
    }
    tables.write_cube(t, &mut cube).await?;
    execute(t, format!("UPDATE reports.copied_day SET hours = 24 WHERE day = '{day}'")).await.map(drop)
}

/// Opens the cursor over the sums of some minutes, in the order of campaigns.
async fn declare_sums(t: &mut PgConnection, (rows, time): Source, minutes: Range<Minute>) -> Result<(), DatabaseError> {
    let sums =
        format!("SELECT {KEY}, {SUMMED} FROM {rows} WHERE {time} >= $1 AND {time} < $2 GROUP BY {KEY} ORDER BY 1, 2");
    declare(minutes.start, &sums)?.bind(to_timestamp(minutes.end.start_ms())?).execute(t).await?;
    Ok(())
}

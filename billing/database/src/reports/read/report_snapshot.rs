//! One state of the database, with what a report must know of it before it reads any count.

use crate::day::Day;
use crate::reports::ReportStore;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::shard_key::GroupId;
use sqlx::{Postgres, Row, Transaction};

use crate::column::{from_timestamp, to_minute, to_timestamp};
use crate::error::DatabaseError;
use crate::reports::kept::Kept;
use crate::reports::rules::report_parts::{DAY_MINUTES, RolledUp};
use crate::reports::write::complete_before::CompleteBefore;

/// One statement, because a short report spends more time on round trips than on its rows.
const PROGRESS: &str = "SELECT (SELECT before FROM reports.rolled_up WHERE level = 'hour'),
    (SELECT before FROM reports.rolled_up WHERE level = 'day'),
    (SELECT since FROM reports.kept WHERE level = 'minutes'), (SELECT since FROM reports.kept WHERE level = 'sums'),
    ARRAY(SELECT day::timestamp AT TIME ZONE 'UTC' FROM reports.batch_day
        WHERE day >= ($1 AT TIME ZONE 'UTC')::date AND day < $2 AT TIME ZONE 'UTC'),
    ARRAY(SELECT day::timestamp AT TIME ZONE 'UTC' FROM reports.billed_day
        WHERE day >= ($1 AT TIME ZONE 'UTC')::date AND day < $2 AT TIME ZONE 'UTC'),
    ARRAY(SELECT minute FROM reports.complete_before ORDER BY group_id),
    ARRAY(SELECT group_id FROM reports.complete_before ORDER BY group_id),
    ARRAY(SELECT day FROM reports.copied_day
        WHERE is_cold AND day >= ($1 AT TIME ZONE 'UTC')::date AND day < $2 AT TIME ZONE 'UTC' ORDER BY day),
    ARRAY(SELECT before FROM reports.cold_span WHERE before < since + interval '24 hours'),
    ARRAY(SELECT day FROM billing.late_day
        WHERE day >= ($1 AT TIME ZONE 'UTC')::date AND day < $2 AT TIME ZONE 'UTC') AS late_days,
    ARRAY(SELECT least(windows_before, (day + 1)::timestamp AT TIME ZONE 'UTC') FROM reports.incomplete_day
        WHERE (lacks = 'windows' OR windows_before IS NOT NULL) AND day >= ($1 AT TIME ZONE 'UTC')::date
            AND day < $2 AT TIME ZONE 'UTC' ORDER BY day),
    (SELECT min(minute) FROM reports.marked_minute WHERE minute >= $1 AND minute < $2) IS NOT NULL AS has_marks";

/// A consistent view of the database for one report. It holds a connection of the pool.
#[derive(Debug)]
pub struct ReportSnapshot {
    pub complete_before: CompleteBefore,
    pub(crate) transaction: Transaction<'static, Postgres>,
    pub(crate) rolled_up: RolledUp,
    pub(crate) kept: Kept,
    /// The first minute of each day that the batch has counted.
    pub(super) batch_days: BTreeSet<Minute>,
    /// The first minute of each day whose rows have their billed amounts.
    pub(super) billed_days: BTreeSet<Minute>,
    /// The cold days, in ascending order.
    pub(crate) cold: Vec<Day>,
    /// Where the files of a cold day end, if that is within the day.
    pub(super) cold_ends: Vec<Minute>,
    /// The final days that have late records of any campaign.
    pub(super) late_days: Vec<NaiveDate>,
    /// See [`crate::reports::ReportPage::gaps`].
    pub(super) gaps: Vec<Range<Minute>>,
    /// Whether any minute has a mark of a live verdict.
    pub(super) has_marks: bool,
    pub(crate) reports: ReportStore,
}

impl ReportSnapshot {
    /// Sets a statement timeout. A statement keeps its connection even after its caller has given up, so PostgreSQL
    /// must cancel it.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn cancel_after(&mut self, limit: Duration) -> Result<(), DatabaseError> {
        let set = sqlx::query("SELECT set_config('statement_timeout', $1, true)").bind(limit.as_millis().to_string());
        set.execute(&mut *self.transaction).await?;
        Ok(())
    }

    /// Takes a snapshot for questions within these minutes.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn take(reports: &ReportStore, minutes: Range<Minute>) -> Result<ReportSnapshot, DatabaseError> {
        let (from, to) = (to_timestamp(minutes.start.start_ms())?, to_timestamp(minutes.end.start_ms())?);
        let mut transaction = reports.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
        let row = sqlx::query(PROGRESS).bind(from).bind(to).fetch_one(&mut *transaction).await?;
        let minute = |column: usize| -> Result<Minute, DatabaseError> { to_minute(row.try_get(column)?) };
        let list = |column: usize| -> Result<Vec<Minute>, DatabaseError> {
            row.try_get::<Vec<DateTime<Utc>>, _>(column)?.into_iter().map(to_minute).collect()
        };
        let mut complete_before = CompleteBefore::new();
        for (group, before) in row.try_get::<Vec<i32>, _>(7)?.into_iter().zip(list(6)?) {
            let group = u16::try_from(group).map_err(|_| DatabaseError::OutOfRange("group_id"))?;
            complete_before.insert(GroupId(group), before);
        }
        Ok(ReportSnapshot {
            complete_before,
            transaction,
            rolled_up: RolledUp { hours_before: minute(0)?, days_before: minute(1)? },
            kept: Kept { minutes_since: minute(2)?, sums_since: minute(3)? },
            batch_days: BTreeSet::from_iter(list(4)?),
            billed_days: BTreeSet::from_iter(list(5)?),
            cold: row.try_get::<Vec<NaiveDate>, _>(8)?.into_iter().map(Day::from).collect(),
            cold_ends: list(9)?,
            late_days: row.try_get("late_days")?,
            gaps: row.try_get::<Vec<DateTime<Utc>>, _>(11)?.into_iter().map(gap_before).collect::<Result<_, _>>()?,
            has_marks: row.try_get("has_marks")?,
            reports: reports.clone(),
        })
    }
}

/// The whole minutes from the preceding midnight up to `end`.
fn gap_before(end: DateTime<Utc>) -> Result<Range<Minute>, DatabaseError> {
    let last = Minute::of(from_timestamp(end)?.saturating_sub(1));
    Ok(Minute(last.0 - last.0 % DAY_MINUTES)..Minute(last.0 + 1))
}

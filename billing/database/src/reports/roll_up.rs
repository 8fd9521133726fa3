//! Sums of final minutes by hour, and of hours by day (UTC): `reports.ad_hour`, `reports.campaign_hour`,
//! `reports.cube_hour`, and the same three by day.
//!
//! Promises: an hour is rolled up once, after all groups are past it, in the transaction that says so. A final minute
//! changes only by a recalculation, and that renews the sums in its own transaction. Both lock the rows of
//! `reports.rolled_up`, so neither misses what the other writes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chrono::{DateTime, Utc};
use clicktally_proto::counts::cell_counts::CostSum;
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::CampaignId;
use sqlx::postgres::PgRow;
use sqlx::{Connection, PgConnection, Row};

use super::cube::Cube;
use super::kept::kept_in;
use super::quarters::is_kept_by_quarter;
use super::report_counts::{ReportCounts, ReportKey, Users};
use super::report_parts::{DAY_MINUTES, HOUR_MINUTES, QUARTER_MINUTES, RolledUp};
use super::top_ads::keep_lists;
use crate::audit::cluster::claim;
use crate::column::{from_bigint, to_bigint, to_minute, to_timestamp};
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};

/// Sums that are fetched at once. Each brings up to 60 sketches of at most 2 KiB.
const SUMS_PER_FETCH: usize = 256;
const FETCH: &str = "FETCH 256 FROM sums";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Level {
    Hour,
    Day,
}

/// The tables of a level.
struct Tables {
    /// Empties all three: a trigger lets the cube go with the campaigns.
    delete: [&'static str; 2],
    add_ads: &'static str,
    add_campaigns: &'static str,
    add_cube: &'static str,
    /// The sums over the level below, in the order of campaigns.
    sums: &'static str,
}

/// Each column is an array.
macro_rules! add {
    ($table:literal, $dimensions:literal, $counts:literal) => {
        concat!("INSERT INTO ", $table, " SELECT $1::timestamptz, * FROM unnest(", $dimensions, $counts, ")")
    };
}

macro_rules! add_ads {
    ($table:literal) => {
        add!(
            $table,
            "$2::bigint[], $3::bigint[], $4::text[], $5::text[], $6::text[], $7::text[], $8::text[], $9::text[], ",
            "$10::bigint[], $11::bigint[], $12::bigint[], $13::bigint[], $14::bigint[], $15::bytea[], $16::bigint[], \
             $17::bigint[]"
        )
    };
}

macro_rules! add_campaigns {
    ($table:literal) => {
        add!(
            $table,
            "$2::bigint[], $3::text[], ",
            "$4::bigint[], $5::bigint[], $6::bigint[], $7::bigint[], $8::bigint[], $9::bytea[], $10::bigint[], $11::bigint[], \
             $12::bigint[]"
        )
    };
}

macro_rules! sums {
    ($table:literal, $begins:literal) => {
        concat!(
            "DECLARE sums NO SCROLL CURSOR FOR
             SELECT campaign_id, ad_id, device_type, country, region, ad_format, max(campaign_text), max(ad_text), \
                least(sum(clicks), 9223372036854775807)::bigint, least(sum(invalid_clicks), 9223372036854775807)::bigint, \
                least(sum(spend_micros), 9223372036854775807)::bigint, least(sum(cost_sum_micros), 9223372036854775807)::bigint, \
                least(sum(cost_count), 9223372036854775807)::bigint, max(revision), \
                coalesce(array_agg(user_sketch) FILTER (WHERE clicks > 0), '{}'), \
                least(sum(sophisticated_clicks), 9223372036854775807)::bigint
             FROM ", $table, " WHERE ", $begins, " >= $1 AND ", $begins, " < $2
             GROUP BY 1, 2, 3, 4, 5, 6 ORDER BY 1"
        )
    };
}

impl Level {
    fn minutes(self) -> u32 {
        match self {
            Level::Hour => HOUR_MINUTES,
            Level::Day => DAY_MINUTES,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Level::Hour => "hour",
            Level::Day => "day",
        }
    }

    fn tables(self) -> Tables {
        match self {
            Level::Hour => Tables {
                add_ads: add_ads!("reports.ad_hour"),
                add_campaigns: add_campaigns!("reports.campaign_hour"),
                add_cube: add_ads!("reports.cube_hour"),
                delete: [
                    "DELETE FROM reports.ad_hour WHERE begins = $1",
                    "DELETE FROM reports.campaign_hour WHERE begins = $1",
                ],
                sums: sums!("reports.classed_minute", "minute"),
            },
            Level::Day => Tables {
                add_ads: add_ads!("reports.ad_day"),
                add_campaigns: add_campaigns!("reports.campaign_day"),
                add_cube: add_ads!("reports.cube_day"),
                delete: [
                    "DELETE FROM reports.ad_day WHERE begins = $1",
                    "DELETE FROM reports.campaign_day WHERE begins = $1",
                ],
                sums: sums!("reports.ad_hour", "begins"),
            },
        }
    }

    /// The one that the minute is in.
    fn begin(self, minute: Minute) -> Minute {
        Minute(minute.0 - minute.0 % self.minutes())
    }
}

/// How far the levels have come. No other transaction rolls anything up or changes a final minute until this one ends.
async fn locked(t: &mut PgConnection) -> Result<RolledUp, DatabaseError> {
    of_levels(sqlx::query("SELECT before FROM reports.rolled_up ORDER BY level DESC FOR UPDATE").fetch_all(t).await?)
}

/// `rows`: the hour's, then the day's.
fn of_levels(rows: Vec<PgRow>) -> Result<RolledUp, DatabaseError> {
    let [hours, days] = rows.as_slice() else {
        let detail = format!("{} rows instead of one for each level", rows.len());
        return Err(DatabaseError::Damaged { table: "reports.rolled_up", detail });
    };
    Ok(RolledUp { hours_before: to_minute(hours.try_get(0)?)?, days_before: to_minute(days.try_get(0)?)? })
}

/// Rolls up the next hour or day that is complete, or else lists the top ads of some minutes. Returns `false` if
/// nothing is left to do. `groups`: how many the cluster has.
///
/// # Errors
/// `ForeignDatabase`; `Sql`; `OutOfRange` for a damaged sketch.
pub async fn roll_up_next(
    session: &mut LockSession,
    cluster: Option<ClusterId>,
    groups: u16,
) -> Result<bool, DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::RollUps, "the duty has a lock of its own");
    let mut transaction = session.connection().begin().await?;
    let t = &mut *transaction;
    claim(t, cluster).await?;
    let RolledUp { hours_before, days_before } = locked(t).await?;
    let complete_minutes = complete_for_all(t, groups).await?;
    let complete = Level::Hour.begin(complete_minutes);
    // Days without clicks are passed in one step.
    let (level, before, next) = if Level::Day.begin(hours_before) > days_before {
        let first = "SELECT min(begins) FROM reports.ad_hour WHERE begins >= $1 AND begins < $2";
        (Level::Day, days_before, next(t, first, Level::Day, days_before..Level::Day.begin(hours_before)).await?)
    } else if complete > hours_before {
        let first = "SELECT min(minute) FROM reports.classed_minute WHERE minute >= $1 AND minute < $2";
        (Level::Hour, hours_before, next(t, first, Level::Hour, hours_before..complete).await?)
    } else {
        let has_listed = keep_lists(t, complete_minutes).await?;
        transaction.commit().await?;
        return Ok(has_listed);
    };
    assert!(next.end > before, "each step goes on");
    if !next.is_empty() {
        roll_up(t, level, next.start).await?;
    }
    fault::point("roll_up.before_mark");
    sqlx::query("UPDATE reports.rolled_up SET before = $2 WHERE level = $1")
        .bind(level.name())
        .bind(to_timestamp(next.end.start_ms())?)
        .execute(&mut *t)
        .await?;
    transaction.commit().await?;
    Ok(true)
}

/// Before this minute, every group has written its final windows. The first minute of all if a group has reported
/// nothing yet.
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

/// Makes the sums over changed minutes again, as far as they were rolled up. Nothing else rolls up until the
/// transaction ends.
pub(super) async fn renew(t: &mut PgConnection, changed: &[Minute]) -> Result<(), DatabaseError> {
    let RolledUp { hours_before, days_before } = locked(t).await?;
    let expired_before = kept_in(t).await?.minutes_since;
    for (level, before) in [(Level::Hour, hours_before), (Level::Day, days_before)] {
        let begins: BTreeSet<Minute> =
            changed.iter().filter(|minute| **minute < before).map(|minute| level.begin(*minute)).collect();
        for begin in begins {
            roll_up(t, level, begin).await?;
            if level == Level::Hour && begin < expired_before && is_kept_by_quarter(begin) {
                split(t, begin).await?;
            }
        }
    }
    Ok(())
}

/// Adds the quarters of an hour that has none.
pub(super) async fn split(t: &mut PgConnection, hour: Minute) -> Result<(), DatabaseError> {
    for begin in (hour.0..hour.0 + HOUR_MINUTES).step_by(QUARTER_MINUTES as usize) {
        let (begin, end) = (Minute(begin), Minute(begin + QUARTER_MINUTES));
        let declare = sqlx::query(Level::Hour.tables().sums).bind(to_timestamp(begin.start_ms())?);
        declare.bind(to_timestamp(end.start_ms())?).execute(&mut *t).await?;
        let mut is_last = false;
        while !is_last {
            let rows = sqlx::query(FETCH).fetch_all(&mut *t).await?;
            is_last = rows.len() < SUMS_PER_FETCH;
            let sums = rows.iter().map(sum_of).collect::<Result<Vec<AdSum>, _>>()?;
            add_ads(t, add_ads!("reports.ad_quarter"), begin, &sums).await?;
        }
        sqlx::query("CLOSE sums").execute(&mut *t).await?;
    }
    Ok(())
}

/// The sum of one combination of dimensions of an ad.
type AdSum = (ReportKey, ReportCounts);

/// Replaces the sums of an hour or a day. Memory is bounded, however many there are.
async fn roll_up(t: &mut PgConnection, level: Level, begin: Minute) -> Result<(), DatabaseError> {
    let tables = level.tables();
    let (begin_ms, end_ms) = (begin.start_ms(), Minute(begin.0 + level.minutes()).start_ms());
    for delete in tables.delete {
        sqlx::query(delete).bind(to_timestamp(begin_ms)?).execute(&mut *t).await?;
    }
    sqlx::query(tables.sums).bind(to_timestamp(begin_ms)?).bind(to_timestamp(end_ms)?).execute(&mut *t).await?;
    let mut campaign: Option<(CampaignId, ReportCounts)> = None;
    let (mut cube, mut is_last) = (Cube::default(), false);
    while !is_last {
        let rows = sqlx::query(FETCH).fetch_all(&mut *t).await?;
        is_last = rows.len() < SUMS_PER_FETCH;
        let sums = rows.iter().map(sum_of).collect::<Result<Vec<AdSum>, _>>()?;
        add_ads(t, tables.add_ads, begin, &sums).await?;
        let currencies = currencies_of(t, &sums).await?;
        let mut whole = Vec::new();
        for (key, counts) in sums {
            cube.add(&key, &counts, currencies.get(&key.campaign_id).map(String::as_str));
            match &mut campaign {
                Some((id, sum)) if *id == key.campaign_id => sum.merge(counts),
                _ => whole.extend(campaign.replace((key.campaign_id, counts))),
            }
        }
        if is_last || cube.is_full() {
            add_ads(t, tables.add_cube, begin, &cube.take()).await?;
        }
        if is_last {
            whole.extend(campaign.take());
        }
        let ids = whole.iter().map(|(id, _)| to_bigint(*id, "campaign id")).collect::<Result<Vec<i64>, _>>()?;
        let texts: Vec<&str> = whole.iter().map(|(_, counts)| counts.campaign_text.as_str()).collect();
        let counts = whole.iter().map(|(_, counts)| counts);
        let query = sqlx::query(tables.add_campaigns).bind(to_timestamp(begin_ms)?).bind(ids).bind(texts);
        let users = |counts: &ReportCounts| counts.unique_users().and_then(|users| i64::try_from(users).ok());
        let users: Vec<Option<i64>> = counts.clone().map(users).collect();
        bind_counts(query, counts)?.bind(users).execute(&mut *t).await?;
    }
    sqlx::query("CLOSE sums").execute(t).await?;
    Ok(())
}

/// A campaign that the catalogue does not have is left out.
async fn currencies_of(t: &mut PgConnection, sums: &[AdSum]) -> Result<BTreeMap<CampaignId, String>, DatabaseError> {
    let ids = sums.iter().map(|(key, _)| to_bigint(key.campaign_id, "campaign id"));
    let found: Vec<(i64, String)> =
        sqlx::query_as("SELECT campaign_id, currency::text FROM catalog.campaign WHERE campaign_id = ANY($1)")
            .bind(ids.collect::<Result<Vec<i64>, _>>()?)
            .fetch_all(t)
            .await?;
    found.into_iter().map(|(id, currency)| Ok((from_bigint(id, "campaign id")?, currency))).collect()
}

/// Each column goes as one array. A COPY sends its end apart from its rows, and for few rows that costs 40 ms: the end
/// waits until the other side acknowledges the rows.
async fn add_ads(t: &mut PgConnection, add: &'static str, begin: Minute, sums: &[AdSum]) -> Result<(), DatabaseError> {
    let ids = |id: fn(&ReportKey) -> u64| {
        sums.iter().map(|(key, _)| to_bigint(id(key), "id")).collect::<Result<Vec<i64>, _>>()
    };
    let mut query = sqlx::query(add)
        .bind(to_timestamp(begin.start_ms())?)
        .bind(ids(|key| key.campaign_id)?)
        .bind(ids(|key| key.ad_id)?);
    for place in 0..4 {
        query = query.bind(sums.iter().map(|(key, _)| key.dimensions[place].as_str()).collect::<Vec<_>>());
    }
    query = query
        .bind(sums.iter().map(|(_, counts)| counts.campaign_text.as_str()).collect::<Vec<_>>())
        .bind(sums.iter().map(|(_, counts)| counts.ad_text.as_str()).collect::<Vec<_>>());
    bind_counts(query, sums.iter().map(|(_, counts)| counts))?.execute(t).await?;
    Ok(())
}

type Insert<'q> = sqlx::query::Query<'q, sqlx::Postgres, sqlx::postgres::PgArguments>;

/// The counts, which all these tables have in this order.
fn bind_counts<'q, 'c>(
    query: Insert<'q>,
    counts: impl Iterator<Item = &'c ReportCounts> + Clone,
) -> Result<Insert<'q>, DatabaseError> {
    let numbers = |number: fn(&ReportCounts) -> u64| {
        counts.clone().map(|counts| to_bigint(number(counts), "clicks")).collect::<Result<Vec<i64>, _>>()
    };
    Ok(query
        .bind(numbers(|counts| counts.clicks)?)
        .bind(numbers(|counts| counts.invalid_clicks)?)
        .bind(counts.clone().map(|counts| counts.spend_micros).collect::<Vec<i64>>())
        .bind(counts.clone().map(|counts| counts.costs.sum_micros).collect::<Vec<i64>>())
        .bind(numbers(|counts| counts.costs.count)?)
        .bind(counts.clone().map(|counts| counts.users.stored()).collect::<Vec<_>>())
        .bind(numbers(|counts| counts.revision)?)
        .bind(numbers(|counts| counts.sophisticated_clicks)?))
}

fn sum_of(row: &PgRow) -> Result<AdSum, DatabaseError> {
    let number = |column: usize| -> Result<u64, DatabaseError> { from_bigint(row.try_get(column)?, "clicks") };
    let sketches: Vec<Option<Vec<u8>>> = row.try_get(14)?;
    let mut users = Users::default();
    for sketch in sketches {
        users.merge(&Users::of_stored(sketch.as_deref())?);
    }
    Ok((
        ReportKey {
            campaign_id: from_bigint(row.try_get(0)?, "campaign id")?,
            ad_id: from_bigint(row.try_get(1)?, "ad id")?,
            dimensions: [row.try_get(2)?, row.try_get(3)?, row.try_get(4)?, row.try_get(5)?],
            ..ReportKey::default()
        },
        ReportCounts {
            clicks: number(8)?,
            invalid_clicks: number(9)?,
            sophisticated_clicks: number(15)?,
            spend_micros: row.try_get(10)?,
            costs: CostSum { sum_micros: row.try_get(11)?, count: number(12)? },
            users,
            revision: number(13)?,
            campaign_text: row.try_get(6)?,
            ad_text: row.try_get(7)?,
            ..ReportCounts::default()
        },
    ))
}

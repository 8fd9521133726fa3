//! `reports.ad_quarter`: sums by quarter hour, so that local days in zones such as Asia/Kolkata can be reported as far
//! back as UTC days.
//!
//! Promises: an hour has all of its quarters or none. A report that needs quarters which do not exist is refused.

use crate::day::Day;
use std::collections::BTreeSet;
use std::ops::Range;

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::Minute;
use sqlx::PgConnection;

use crate::column::{to_minute, to_timestamp};
use crate::error::DatabaseError;
use crate::reports::rules::report_parts::{DAY_MINUTES, HOUR_MINUTES, QUARTER_MINUTES};

/// The hours of UTC within which a day begins in some time zone.
const SPLIT_HOURS: [u32; 12] = [2, 3, 9, 10, 11, 13, 14, 15, 17, 18, 19, 20];

/// Whether the hour that begins at `hour` has clicks and no quarters.
macro_rules! lacks_quarters {
    () => {
        "EXISTS (SELECT FROM reports.campaign_hour WHERE begins = hour AND (clicks > 0 OR invalid_clicks > 0) OFFSET 0)
         AND NOT EXISTS (SELECT FROM reports.ad_quarter WHERE begins >= hour AND begins < hour + interval '1 hour' OFFSET 0)"
    };
}

/// Whether the minute is in an hour that is kept by quarter.
pub fn is_kept_by_quarter(minute: Minute) -> bool {
    SPLIT_HOURS.contains(&(minute.0 % DAY_MINUTES / HOUR_MINUTES))
}

/// The hours that need quarters before minutes expire at this age.
pub(crate) async fn hours_to_split(t: &mut PgConnection, kept_days: u16) -> Result<Vec<Minute>, DatabaseError> {
    let hours = sqlx::query_scalar::<_, DateTime<Utc>>(concat!(
        "SELECT hour FROM (
            SELECT DISTINCT begins AS hour FROM reports.campaign_hour
            WHERE begins >= (SELECT since FROM reports.kept WHERE level = 'minutes')
                AND begins < (SELECT date_trunc('week', min(before) - $1 * interval '24 hours', 'UTC') FROM reports.rolled_up)
            OFFSET 0) hours
         WHERE (hour AT TIME ZONE 'UTC')::date NOT IN (SELECT day FROM reports.copied_day WHERE is_cold) AND ",
        lacks_quarters!()
    ));
    let hours = hours.bind(i32::from(kept_days)).fetch_all(t).await?;
    let hours = hours.into_iter().map(to_minute).collect::<Result<Vec<Minute>, _>>()?;
    Ok(hours.into_iter().filter(|hour| is_kept_by_quarter(*hour)).collect())
}

/// Whether quarter-hour sums exist for all of these quarters that had clicks.
pub(crate) async fn are_summed(
    t: &mut PgConnection,
    quarters: &[Range<Minute>],
    cold: &[Day],
) -> Result<bool, DatabaseError> {
    let mut hours = BTreeSet::new();
    for range in quarters {
        for begin in (range.start.0..range.end.0).step_by(QUARTER_MINUTES as usize) {
            hours.insert(to_timestamp(Minute(begin - begin % HOUR_MINUTES).start_ms())?);
        }
    }
    if hours.is_empty() {
        return Ok(true);
    }
    let all = concat!(
        "SELECT NOT EXISTS (SELECT FROM unnest($1::timestamptz[]) hour WHERE ",
        lacks_quarters!(),
        " AND NOT EXISTS (SELECT FROM reports.copied_day WHERE day = (hour AT TIME ZONE 'UTC')::date AND day = ANY ($2)
            AND has_quarters AND extract(hour FROM hour AT TIME ZONE 'UTC') = ANY ($3)))"
    );
    let all =
        sqlx::query_scalar(all).bind(Vec::from_iter(hours)).bind(Vec::from_iter(cold.iter().map(|day| day.date())));
    Ok(all.bind(SPLIT_HOURS.map(u32::cast_signed).to_vec()).fetch_one(t).await?)
}

/// The hours that are kept by quarter, of the day that begins at this minute.
pub(crate) fn split_hours(first: Minute) -> [Range<Minute>; 12] {
    SPLIT_HOURS.map(|hour| Minute(first.0 + hour * HOUR_MINUTES)..Minute(first.0 + (hour + 1) * HOUR_MINUTES))
}

//! With `[reports] postgres_hours`, the roll-up writes each hour's rows by ad as files, and PostgreSQL drops them later.
//!
//! All hours of a day go the same way, so a change of the setting takes effect with the next day.

use std::collections::BTreeSet;

use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use sqlx::PgConnection;

use crate::column::{to_minute, to_timestamp};
use crate::day::Day;
use crate::error::DatabaseError;
use crate::reports::files::ad_row::AdRow;
use crate::reports::files::kinds::Kind;
use crate::reports::files::reader::verify_copy;
use crate::reports::files::writer::{FileWriter, list_files};
use crate::reports::rules::report_counts::{ReportCounts, ReportKey};
use crate::reports::rules::report_parts::HOUR_MINUTES;
use crate::reports::spans::{WITHOUT_TIMEOUTS, execute, within};
use crate::reports::{Placement, ReportStore};

/// Keeps the names of these files apart from those of a whole day with the same rows.
const TAG: &str = "-hourly";
/// The pairs of an ad and its campaign that are sorted at once.
const PAIRS_MAX: usize = 1 << 22;

/// Where the sums by ad of a time go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Summing {
    ToTables,
    ToFiles,
    /// Files have the time already, and PostgreSQL may have only a part of its rows.
    Done,
}

/// For the hour that begins at `hour`, or else for the whole day.
pub(crate) async fn summing_of(
    t: &mut PgConnection,
    day: Day,
    hour: Option<Minute>,
    placement: Placement,
) -> Result<Summing, DatabaseError> {
    let state = sqlx::query_as(
        "SELECT is_cold, hours, EXISTS (SELECT FROM reports.ad_hour WHERE begins >= $2 AND begins < $2 + interval '24 hours')
         FROM (SELECT $1::date AS day) asked LEFT JOIN reports.copied_day USING (day)",
    );
    let (is_cold, hours, has_sums): (Option<bool>, Option<i32>, bool) =
        state.bind(day.date()).bind(day.start()).fetch_one(t).await?;
    let filed_before = hours.map(|hours| Minute(day.minutes().start.0 + hours.unsigned_abs() * HOUR_MINUTES));
    Ok(match (is_cold, filed_before) {
        (_, Some(before)) if hour.is_none_or(|hour| hour >= before) => Summing::ToFiles,
        (Some(true), _) => Summing::Done,
        (None, _) if placement == Placement::Files && hour.is_some() && !has_sums => Summing::ToFiles,
        _ => Summing::ToTables,
    })
}

/// The files of the hour that is being rolled up.
pub(crate) struct HourFiles<'a> {
    reports: &'a ReportStore,
    day: Day,
    hour: Minute,
    sums: FileWriter<'a>,
    ads: FileWriter<'a>,
    pairs: BTreeSet<(AdId, CampaignId)>,
}

impl<'a> HourFiles<'a> {
    pub(crate) fn new(reports: &'a ReportStore, day: Day, hour: Minute) -> Result<Self, DatabaseError> {
        let sums = FileWriter::new(reports, day, Kind::Hour, TAG)?;
        let ads = FileWriter::new(reports, day, Kind::AdCampaign, TAG)?;
        Ok(HourFiles { reports, day, hour, sums, ads, pairs: BTreeSet::new() })
    }

    /// The sums come in the order of campaigns.
    pub(crate) async fn add(&mut self, sums: &mut [(ReportKey, ReportCounts)]) -> Result<(), DatabaseError> {
        for (key, counts) in sums {
            key.begins = self.hour;
            self.sums.add_sum(key, counts).await?;
            self.pairs.insert((key.ad_id, key.campaign_id));
        }
        if self.pairs.len() >= PAIRS_MAX { self.write_pairs().await } else { Ok(()) }
    }

    async fn write_pairs(&mut self) -> Result<(), DatabaseError> {
        for (ad_id, campaign_id) in std::mem::take(&mut self.pairs) {
            self.ads.add_row(&AdRow { campaign_id, ad_id, begins: self.hour, ..AdRow::default() }).await?;
        }
        Ok(())
    }

    /// Writes the minutes too. Files answer for the hour once the transaction commits.
    pub(crate) async fn finish(mut self, t: &mut PgConnection) -> Result<(), DatabaseError> {
        self.write_pairs().await?;
        let HourFiles { reports, day, hour, sums, ads, .. } = self;
        let minutes = hour..Minute(hour.0 + HOUR_MINUTES);
        let mut files = [sums.finish().await?, ads.finish().await?].concat();
        for kind in [Kind::Minute, Kind::Overruled, Kind::Restatement] {
            files.extend(FileWriter::new(reports, day, kind, TAG)?.copy(t, &minutes).await?);
        }
        list_files(t, day, Some(hour), &files).await?;
        let hours = (minutes.end.0 - day.minutes().start.0) / HOUR_MINUTES;
        let filed = format!(
            "INSERT INTO reports.copied_day VALUES ('{day}', true, false, {hours}) ON CONFLICT (day) DO UPDATE SET hours = {hours}"
        );
        execute(t, filed).await.map(drop)
    }
}

/// Adds partitions for the hours that follow the final minutes, or the clock while no group has reported any.
/// `None`: an upgrade is not finalised, so the partitions still have weeks.
pub(crate) async fn add_partitions(t: &mut PgConnection, complete: Option<Minute>) -> Result<(), DatabaseError> {
    let Some(complete) = complete else {
        return Ok(sqlx::query("SELECT reports.add_partitions(now())").execute(t).await.map(drop)?);
    };
    let add = "SELECT reports.add_hour_partitions(present) FROM coalesce(nullif($1, 'epoch'), now() - interval '1 hour') present
        WHERE NOT EXISTS (SELECT FROM reports.minute_partition
            HAVING max(before) BETWEEN present + interval '18 hours' AND present + interval '25 hours')";
    Ok(sqlx::query(add).bind(to_timestamp(complete.start_ms())?).execute(t).await.map(drop)?)
}

/// A query for the cold days that have an hour to drop. `$3`: the hours that PostgreSQL keeps, or 0.
///
/// An hour stays until its top ads are listed, and while its day lacks a file. A dropped partition disappears from
/// every snapshot, so it also stays while a report or a backup runs that began before the hour had its files.
pub(super) const DAYS_TO_DROP: &str = "SELECT day FROM reports.cold_span span JOIN reports.copied_day copy USING (day),
        (SELECT before AS summed FROM reports.rolled_up WHERE level = 'hour') sums,
        LATERAL (SELECT date_trunc('hour', min(minute), 'UTC') AS hour FROM reports.ad_minute
            WHERE minute >= since AND minute < before) oldest
    WHERE $3 > 0 AND before > (SELECT min(minute) FROM reports.ad_minute) AND hour < summed - $3 * interval '1 hour'
        AND (hour < summed - interval '24 hours'
            OR (SELECT count(*) FROM reports.top_ads WHERE minute >= hour AND minute < hour + interval '1 hour') = 60)
        AND day NOT IN (SELECT day FROM reports.incomplete_day WHERE lacks = 'files')
        AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND usename = current_user
            AND pid <> pg_backend_pid() AND backend_type = 'client backend' AND age(backend_xmin) >= age(copy.xmin))";

/// Removes the first hour that PostgreSQL has of one of [`DAYS_TO_DROP`]. Rows in a weekly partition are deleted.
pub(super) async fn drop_first_hour(
    connection: &mut PgConnection,
    reports: &ReportStore,
    day: Day,
) -> Result<(), DatabaseError> {
    let first = "SELECT date_trunc('hour', min(minute), 'UTC') FROM reports.ad_minute WHERE minute >= $1";
    let hour = to_minute(sqlx::query_scalar(first).bind(day.start()).fetch_one(&mut *connection).await?)?;
    verify_copy(connection, reports, day, Some(hour)).await?;
    let of_hour = within(&(hour..Minute(hour.0 + HOUR_MINUTES)), "minute");
    // The statements of one query are one transaction.
    let delete = |table: &str| format!("{WITHOUT_TIMEOUTS}; DELETE FROM reports.{table} WHERE {of_hour}");
    execute(connection, delete("restatement")).await?;
    sqlx::query(
        "SELECT reports.drop_partition_from(name, $1) FROM reports.minute_partition WHERE before = $1 + interval '1 hour'",
    )
    .bind(to_timestamp(hour.start_ms())?)
    .execute(&mut *connection)
    .await?;
    execute(connection, delete("ad_minute")).await.map(drop)
}

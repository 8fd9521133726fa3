//! Reads the files of copies.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::counts::cell_counts::CostSum;
use clicktally_proto::event_time::Minute;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use sqlx::{AssertSqlSafe, PgConnection};

use super::kinds::Kind;
use super::writer::{ReportFile, key_of};
use crate::binary_copy::{Fields, copy_tuples};
use crate::column::{from_bigint, to_minute, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::day_files::{DayFile, Wanted};
use crate::error::DatabaseError;
use crate::reports::ReportStore;
use crate::reports::rules::report_counts::{ReportCounts, Users};
use crate::reports::spans::execute;

/// Number of files read concurrently. It is four times higher if all files are small.
const READS_AT_ONCE: usize = 4;
const SMALL_FILE_ROWS: i64 = 1 << 16;

/// All files that reports need.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn current_files(database: &Database) -> Result<Vec<DayFile>, DatabaseError> {
    let all = "SELECT * FROM reports.day_file WHERE replaced_at IS NULL ORDER BY file";
    let mut files: Vec<DayFile> = sqlx::query_as(all).fetch_all(database.pool()).await?;
    // A backup taken before an upgrade runs on the previous schema, which may lack this table.
    if database.has_table("reports.sum_file").await? {
        let sums = "SELECT * FROM reports.sum_file WHERE replaced_at IS NULL AND NOT is_lost ORDER BY file";
        files.extend(sqlx::query_as::<_, DayFile>(sums).fetch_all(database.pool()).await?);
    }
    Ok(files)
}

/// The current files of a day.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn files_of_day(database: &Database, day: Day) -> Result<Vec<ReportFile>, DatabaseError> {
    listed_files(&mut *database.pool().acquire().await?, day, &Kind::ALL).await
}

pub(crate) async fn remove_files(reports: &ReportStore, names: Vec<String>) -> Result<(), DatabaseError> {
    if names.is_empty() { Ok(()) } else { reports.files()?.remove(names).await }
}

/// Verifies the day's files against their hashes, before PostgreSQL deletes the rows that they hold. With `hour`, it
/// verifies only the files written for that hour.
pub(crate) async fn verify_copy(
    t: &mut PgConnection,
    reports: &ReportStore,
    day: Day,
    hour: Option<Minute>,
) -> Result<(), DatabaseError> {
    let files = sqlx::query_as(
        "SELECT * FROM reports.day_file WHERE day = $1 AND replaced_at IS NULL AND kind <> 'difference'
            AND ($2::timestamptz IS NULL OR hour = $2)",
    );
    let files = files.bind(day.date()).bind(hour.map(|hour| to_timestamp(hour.start_ms())).transpose()?);
    let (files, store): (Vec<DayFile>, _) = (files.fetch_all(t).await?, reports.files()?);
    stream::iter(files).map(Ok).try_for_each_concurrent(READS_AT_ONCE, |file| store.verify(file)).await
}

/// The current files of some kinds.
pub(crate) async fn listed_files(
    t: &mut PgConnection,
    day: Day,
    kinds: &[Kind],
) -> Result<Vec<ReportFile>, DatabaseError> {
    let files = sqlx::query_as(
        "SELECT * FROM reports.day_file WHERE day = $1 AND kind = ANY ($2) AND replaced_at IS NULL
         ORDER BY kind, hour, part, file",
    );
    Ok(files.bind(day.date()).bind(Vec::from_iter(kinds.iter().map(|kind| kind.name()))).fetch_all(t).await?)
}

/// The time spans that are read from files instead of PostgreSQL, for the cold days that overlap `minutes`, in order.
pub(crate) async fn cold_spans(
    t: &mut PgConnection,
    minutes: &Range<Minute>,
) -> Result<Vec<Range<Minute>>, DatabaseError> {
    let spans =
        sqlx::query_as("SELECT since, before FROM reports.cold_span WHERE before > $1 AND since < $2 ORDER BY day");
    let spans = spans.bind(to_timestamp(minutes.start.start_ms())?).bind(to_timestamp(minutes.end.start_ms())?);
    let spans: Vec<(DateTime<Utc>, DateTime<Utc>)> = spans.fetch_all(t).await?;
    spans.into_iter().map(|(since, before)| Ok(to_minute(since)?..to_minute(before)?)).collect()
}

/// The cold days that overlap the minutes, in order. PostgreSQL may answer for the last hours of the present day.
pub(crate) async fn cold_days(t: &mut PgConnection, minutes: &Range<Minute>) -> Result<Vec<Day>, DatabaseError> {
    let days = sqlx::query_scalar(
        "SELECT day FROM reports.copied_day
         WHERE is_cold AND day >= ($1 AT TIME ZONE 'UTC')::date AND day < $2 AT TIME ZONE 'UTC' ORDER BY day",
    );
    let days = days.bind(to_timestamp(minutes.start.start_ms())?).bind(to_timestamp(minutes.end.start_ms())?);
    let days: Vec<NaiveDate> = days.fetch_all(t).await?;
    Ok(days.into_iter().map(Day::from).collect())
}

/// Rows of some copied days.
#[derive(Debug, Clone)]
pub(crate) struct Selection {
    pub(crate) days: Vec<Day>,
    pub(crate) wanted: Wanted,
}

impl Selection {
    pub(crate) fn of_day(day: Day) -> Selection {
        Selection { days: vec![day], wanted: Wanted::default() }
    }

    /// Selects the rows of some campaigns, of one ad, or of one ad within some campaigns. `times` must be sorted.
    pub(crate) async fn of(
        t: &mut PgConnection,
        reports: &ReportStore,
        cold: &[Day],
        times: &[Range<Minute>],
        (campaigns, ad): (Option<&[u64]>, Option<u64>),
    ) -> Result<Selection, DatabaseError> {
        let is_wanted = |day: &Day| {
            let first = times.partition_point(|range| range.end.start_ms() <= day.start_ms());
            times.get(first).is_some_and(|range| range.start.start_ms() < day.end_ms())
        };
        let (days, ad) = (Vec::from_iter(cold.iter().copied().filter(is_wanted)), ad.map(u64::cast_signed));
        let mut campaigns: Option<BTreeSet<i64>> = campaigns.map(|ids| ids.iter().map(|id| id.cast_signed()).collect());
        if let Some(ad) = ad.filter(|_| campaigns.is_none()) {
            let of_ad = Wanted { first_ids: Some([ad].into()), second_id: None, times: Some(times.into()) };
            let mut pairs = Selection { days: days.clone(), wanted: of_ad }.read(t, reports, Kind::AdCampaign).await?;
            let found = campaigns.insert(BTreeSet::new());
            while let Some(tuples) = pairs.try_next().await? {
                found.extend(Fields::of_tuples(&tuples).map(|mut fields| [fields.bigint(), fields.bigint()][1]));
            }
        }
        let first_ids = campaigns.map(|ids| ids.into_iter().collect());
        Ok(Selection { days, wanted: Wanted { first_ids, second_id: ad, times: Some(times.into()) } })
    }

    /// Streams the tuples of each selected file, day by day. If a day's files are hourly, its hourly sums are returned
    /// instead of daily sums.
    pub(crate) async fn read(
        &self,
        t: &mut PgConnection,
        reports: &ReportStore,
        kind: Kind,
    ) -> Result<BoxStream<'static, Result<Vec<u8>, DatabaseError>>, DatabaseError> {
        if self.days.is_empty() {
            return Ok(stream::empty().boxed());
        }
        let list = kind.list();
        let files = sqlx::query_as(AssertSqlSafe(format!(
            "SELECT * FROM {list} WHERE day = ANY ($1) AND kind IN ($2, replace($2, 'ad_day', 'ad_hour'))
                AND (kind = $2 OR hour IS NOT NULL) AND replaced_at IS NULL
                AND ($3::bigint[] IS NULL OR ($3::bigint[])[width_bucket(last_id, $3::bigint[])] >= first_id
                    AND ($4::bigint[])[width_bucket(last_key, $4::bigint[])] >= first_key)
                AND (hour IS NULL OR $5::bigint[] IS NULL OR EXISTS (SELECT FROM unnest($5::bigint[], $6::bigint[]) span (since, before)
                    WHERE hour > to_timestamp((since - 60) * 60) AND hour < to_timestamp(before * 60)))
             ORDER BY day, hour, part",
        )));
        let ids = self.wanted.first_ids.as_deref();
        let keys = Vec::from_iter(BTreeSet::from_iter(ids.unwrap_or_default().iter().copied().map(key_of)));
        let times = |of: fn(&Range<Minute>) -> Minute| {
            self.wanted.times.as_ref().map(|times| Vec::from_iter(times.iter().map(|range| i64::from(of(range).0))))
        };
        let files = files.bind(Vec::from_iter(self.days.iter().map(|day| day.date()))).bind(kind.name());
        let files = files.bind(ids).bind(keys).bind(times(|range| range.start)).bind(times(|range| range.end));
        let files: Vec<DayFile> = files.fetch_all(t).await?;
        if files.is_empty() {
            return Ok(stream::empty().boxed());
        }
        let are_small = files.iter().all(|file| file.rows <= SMALL_FILE_ROWS);
        let (store, mut wanted) = (Arc::clone(reports.files()?), self.wanted.clone());
        // Do not filter these rows by time: each applies to the whole period of its file.
        wanted.times.take_if(|_| kind == Kind::AdCampaign);
        let read = move |file: DayFile| {
            let (store, wanted) = (Arc::clone(&store), wanted.clone());
            async move { store.read(file, wanted).await }
        };
        Ok(stream::iter(files).map(read).buffered(if are_small { 4 * READS_AT_ONCE } else { READS_AT_ONCE }).boxed())
    }
}

/// Loads the selected sums of cold days into temporary tables, which the views for BI tools show until the transaction
/// ends. Each call replaces the rows of the previous call.
pub(crate) async fn lend(
    t: &mut PgConnection,
    reports: &ReportStore,
    kind: Kind,
    selection: &Selection,
) -> Result<(), DatabaseError> {
    assert!(matches!(kind, Kind::Hour | Kind::Day), "the views have hours and days");
    for table in ["pg_temp.lent_ad_hour", "pg_temp.lent_ad_day"] {
        let empty =
            format!("CREATE TABLE IF NOT EXISTS {table} (LIKE reports.ad_hour) ON COMMIT DROP; TRUNCATE {table}");
        execute(t, format!("SET LOCAL client_min_messages = warning; {empty}")).await?;
    }
    let tuples = selection.read(t, reports, kind).await?;
    let columns = kind.column_list();
    copy_tuples(t, &format!("pg_temp.lent_{} ({columns})", kind.name()), tuples).await?;
    // A day with hourly files has loaded hourly rows, so sum them into days. Skip the current day, which the views sum
    // themselves. Costs and users stay empty, because the views do not show them by ad.
    let sum_hours = format!(
        "WITH hours AS (DELETE FROM pg_temp.lent_ad_day
            WHERE date_trunc('day', begins, 'UTC') IN (SELECT since FROM reports.cold_span WHERE is_by_hour) RETURNING *),
         moved AS (INSERT INTO pg_temp.lent_ad_hour TABLE hours)
         INSERT INTO pg_temp.lent_ad_day ({columns})
         SELECT campaign_id, ad_id, date_trunc('day', begins, 'UTC'), device_type, country, region, ad_format,
            max(campaign_text), max(ad_text), sum(clicks), sum(invalid_clicks), least(sum(spend_micros), 9223372036854775807),
            0, 0, max(revision), NULL, sum(sophisticated_clicks), 0, 0
         FROM hours WHERE begins < (SELECT before FROM catalog.shown_sums WHERE level = 'day') GROUP BY 1, 2, 3, 4, 5, 6, 7"
    );
    execute(t, sum_hours).await.map(drop)
}

/// A row of minutes, of sums or of unbilled amounts.
#[derive(Debug)]
pub(crate) struct CountsRow<'a> {
    pub(crate) campaign_id: u64,
    pub(crate) ad_id: u64,
    pub(crate) begins: Minute,
    pub(crate) dimensions: [&'a str; 4],
    pub(crate) campaign_text: &'a str,
    pub(crate) ad_text: &'a str,
    /// The row's counts, without string ids and billed amounts.
    pub(crate) counts: ReportCounts,
    pub(crate) unbilled_micros: i64,
    pub(crate) given_away_micros: i64,
    /// The window's state. Only rows of minutes have this and `unique_users`.
    pub(crate) state: &'a str,
    pub(crate) unique_users: Option<u64>,
}

impl<'a> CountsRow<'a> {
    pub(crate) fn of(mut fields: Fields<'a>, kind: Kind) -> Result<CountsRow<'a>, DatabaseError> {
        let mut row = CountsRow {
            campaign_id: fields.bigint().cast_unsigned(),
            ad_id: fields.bigint().cast_unsigned(),
            begins: fields.minute(),
            dimensions: std::array::from_fn(|_| fields.text()),
            campaign_text: fields.text(),
            ad_text: fields.text(),
            counts: if kind == Kind::Unbilled { ReportCounts::default() } else { counts_of(&mut fields)? },
            unbilled_micros: 0,
            given_away_micros: 0,
            state: "",
            unique_users: None,
        };
        match kind {
            Kind::Quarter => {}
            Kind::Minute => {
                row.state = fields.text();
                row.unique_users = fields.nullable(Fields::bigint).map(i64::cast_unsigned);
            }
            _ => [row.unbilled_micros, row.given_away_micros] = [fields.bigint(), fields.bigint()],
        }
        Ok(row)
    }
}

fn counts_of(fields: &mut Fields<'_>) -> Result<ReportCounts, DatabaseError> {
    let [clicks, invalid_clicks, spend_micros, sum_micros, cost_count, revision] = [(); 6].map(|()| fields.bigint());
    let sketch = fields.nullable(Fields::bytes);
    let number = |value| from_bigint(value, "clicks");
    Ok(ReportCounts {
        clicks: number(clicks)?,
        invalid_clicks: number(invalid_clicks)?,
        spend_micros,
        costs: CostSum { sum_micros, count: number(cost_count)? },
        revision: number(revision)?,
        users: if clicks > 0 { Users::of_stored(sketch)? } else { Users::default() },
        sophisticated_clicks: number(fields.bigint())?,
        ..ReportCounts::default()
    })
}

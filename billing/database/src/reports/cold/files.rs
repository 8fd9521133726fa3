//! Reads and writes the files of copies.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use chrono::NaiveDate;
use clicktally_proto::counts::cell_counts::CostSum;
use clicktally_proto::event_time::Minute;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use sqlx::{AssertSqlSafe, PgConnection};

use super::kinds::Kind;
use crate::binary_copy::{Fields, copy_tuples};
use crate::column::{from_bigint, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::day_files::{DayFile, DayFiles, Wanted, WrittenFile};
use crate::error::DatabaseError;
use crate::reports::report_counts::{ReportCounts, Users};

/// A file is in memory while it is written or read: some 50 MB of tuples.
const ROWS_PER_FILE: i64 = 1 << 18;
/// So many files are read at once, and four times as many if all are small.
const READS_AT_ONCE: usize = 4;
const SMALL_FILE_ROWS: i64 = ROWS_PER_FILE / 4;

/// The files of all copies.
///
/// # Errors
/// `Sql`.
pub async fn current_files(database: &Database) -> Result<Vec<DayFile>, DatabaseError> {
    let all = "SELECT * FROM reports.day_file WHERE replaced_at IS NULL ORDER BY file";
    Ok(sqlx::query_as(all).fetch_all(database.pool()).await?)
}

/// The cold days that overlap the minutes, in order.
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

    /// The rows of some campaigns, or of one ad, or of both. `times`: in order.
    pub(crate) async fn of(
        t: &mut PgConnection,
        database: &Database,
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
            let of_ad = Wanted { first_ids: Some([ad].into()), ..Wanted::default() };
            let mut pairs = Selection { days: days.clone(), wanted: of_ad }.read(t, database, Kind::AdCampaign).await?;
            let found = campaigns.insert(BTreeSet::new());
            while let Some(tuples) = pairs.try_next().await? {
                found.extend(Fields::of_tuples(&tuples).map(|mut fields| [fields.bigint(), fields.bigint()][1]));
            }
        }
        let first_ids = campaigns.map(|ids| ids.into_iter().collect());
        Ok(Selection { days, wanted: Wanted { first_ids, second_id: ad, times: Some(times.into()) } })
    }

    /// The tuples of each file, by day, and then in the order of their kind.
    pub(crate) async fn read(
        &self,
        t: &mut PgConnection,
        database: &Database,
        kind: Kind,
    ) -> Result<BoxStream<'static, Result<Vec<u8>, DatabaseError>>, DatabaseError> {
        if self.days.is_empty() {
            return Ok(stream::empty().boxed());
        }
        let files = sqlx::query_as(
            "SELECT * FROM reports.day_file WHERE day = ANY ($1) AND kind = $2 AND replaced_at IS NULL
                AND ($3::bigint[] IS NULL OR ($3::bigint[])[width_bucket(last_id, $3::bigint[])] >= first_id)
             ORDER BY day, part",
        );
        let files = files.bind(Vec::from_iter(self.days.iter().map(|day| day.date()))).bind(kind.name());
        let files: Vec<DayFile> = files.bind(self.wanted.first_ids.as_deref()).fetch_all(t).await?;
        let are_small = files.iter().all(|file| file.rows <= SMALL_FILE_ROWS);
        let (store, wanted) = (Arc::clone(database.day_files()?), self.wanted.clone());
        let read = move |file: DayFile| {
            let (store, wanted) = (Arc::clone(&store), wanted.clone());
            async move { store.read(file, wanted).await }
        };
        Ok(stream::iter(files).map(read).buffered(if are_small { 4 * READS_AT_ONCE } else { READS_AT_ONCE }).boxed())
    }
}

/// Until the transaction ends, the views for BI tools show these sums of cold days, instead of those lent before.
pub(crate) async fn lend(
    t: &mut PgConnection,
    database: &Database,
    kind: Kind,
    selection: &Selection,
) -> Result<(), DatabaseError> {
    assert!(matches!(kind, Kind::Hour | Kind::Day), "the views have hours and days");
    let table = format!("pg_temp.lent_{}", kind.name());
    let empty = format!("CREATE TABLE IF NOT EXISTS {table} (LIKE reports.ad_hour) ON COMMIT DROP; TRUNCATE {table}");
    sqlx::raw_sql(AssertSqlSafe(format!("SET LOCAL client_min_messages = warning; {empty}"))).execute(&mut *t).await?;
    let tuples = selection.read(t, database, kind).await?;
    copy_tuples(t, &format!("{table} ({})", kind.column_list()), tuples).await.map(drop)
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
    /// Without texts and billed amounts.
    pub(crate) counts: ReportCounts,
    pub(crate) unbilled_micros: i64,
    pub(crate) given_away_micros: i64,
    /// Only a minute has these two.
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

/// Cuts the sorted rows of one kind and day into files.
pub(super) struct FileWriter<'a> {
    store: &'a dyn DayFiles,
    day: Day,
    kind: Kind,
    tuples: Vec<u8>,
    rows: i64,
    /// The first and the last id of `tuples`.
    ids: (i64, i64),
    written: Vec<(WrittenFile, (i64, i64), i64)>,
}

impl<'a> FileWriter<'a> {
    pub(super) fn new(database: &'a Database, day: Day, kind: Kind) -> Result<FileWriter<'a>, DatabaseError> {
        let store = database.day_files()?.as_ref();
        Ok(FileWriter { store, day, kind, tuples: Vec::new(), rows: 0, ids: (0, 0), written: Vec::new() })
    }

    pub(super) async fn add(&mut self, tuple: &[u8]) -> Result<(), DatabaseError> {
        let id = Fields::of_tuple(tuple).bigint();
        self.ids = (if self.rows == 0 { id } else { self.ids.0 }, id);
        self.tuples.extend_from_slice(tuple);
        self.rows += 1;
        if self.rows == ROWS_PER_FILE { self.write().await } else { Ok(()) }
    }

    async fn write(&mut self) -> Result<(), DatabaseError> {
        let name = format!("{}-{:05}", self.kind.name(), self.written.len());
        let file = self.store.write(self.day, name, self.kind.columns(), std::mem::take(&mut self.tuples)).await?;
        self.written.push((file, self.ids, std::mem::take(&mut self.rows)));
        Ok(())
    }

    /// Writes the last file, and makes all of them part of the day's copy.
    pub(super) async fn finish(mut self, t: &mut PgConnection) -> Result<(), DatabaseError> {
        if self.rows > 0 {
            self.write().await?;
        }
        for (part, (file, (first_id, last_id), rows)) in (0_i32..).zip(self.written) {
            // An earlier copy may have had the same content.
            sqlx::query(
                "INSERT INTO reports.day_file VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)
                 ON CONFLICT (file) DO UPDATE SET replaced_at = NULL",
            )
            .bind(file.file)
            .bind(self.day.date())
            .bind(self.kind.name())
            .bind(part)
            .bind(first_id)
            .bind(last_id)
            .bind(rows)
            .bind(file.bytes)
            .bind(file.sha256)
            .execute(&mut *t)
            .await?;
        }
        Ok(())
    }
}

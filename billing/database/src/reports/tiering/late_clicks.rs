//! The late clicks of a day. They keep arriving in `reports.late_click`, so a cold day has them there and in files.

use futures::TryStreamExt;
use sqlx::{AssertSqlSafe, PgConnection, Postgres, Transaction};

use crate::binary_copy::Fields;
use crate::connection::Database;
use crate::day::Day;
use crate::day_files::Wanted;
use crate::error::DatabaseError;
use crate::reports::ReportStore;
use crate::reports::files::kinds::Kind;
use crate::reports::files::reader::{cold_days, listed_files};
use crate::reports::files::writer::{FileWriter, ReportFile, list_files};
use crate::reports::spans::{execute, within};

/// The position in the raw log of a valid click that arrived after its window was final. The stream's rows lack the
/// click, but the invoice includes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LateRecord {
    pub click_id: u64,
    pub shard: u64,
    pub log_offset: u64,
}

impl LateRecord {
    /// Decodes the valid late clicks in the tuples of a file.
    pub fn all_in(tuples: &[u8]) -> impl Iterator<Item = LateRecord> {
        let rows = Fields::of_tuples(tuples).map(|mut fields| [(); 7].map(|()| fields.bigint().cast_unsigned()));
        rows.filter_map(|[.., click_id, log_offset, shard, valid]| {
            (valid == 1).then_some(LateRecord { click_id, shard, log_offset })
        })
    }
}

/// A snapshot of a day's late clicks. The same click may be both in a file and in PostgreSQL.
#[derive(Debug)]
pub struct LateClicks {
    pub files: Vec<ReportFile>,
    t: Transaction<'static, Postgres>,
}

impl LateClicks {
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn of_day(database: &Database, day: Day) -> Result<LateClicks, DatabaseError> {
        let mut t = database.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
        let is_cold = !cold_days(&mut t, &day.minutes()).await?.is_empty();
        let files = if is_cold { listed_files(&mut t, day, &[Kind::LateClick]).await? } else { Vec::new() };
        let declare = format!(
            "DECLARE late CURSOR FOR SELECT click_id, shard::bigint, log_offset FROM reports.late_click WHERE valid AND {}",
            within(&day.minutes(), "event_time")
        );
        sqlx::raw_sql(AssertSqlSafe(declare)).execute(&mut *t).await?;
        Ok(LateClicks { files, t })
    }

    /// The next batch of late clicks from PostgreSQL. `None` after the last batch.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn fetch(&mut self) -> Result<Option<Vec<LateRecord>>, DatabaseError> {
        let record = |row: (i64, i64, i64)| {
            let [click_id, shard, log_offset] = <[i64; 3]>::from(row).map(i64::cast_unsigned);
            LateRecord { click_id, shard, log_offset }
        };
        let rows = sqlx::query_as("FETCH 16384 FROM late").persistent(false).fetch(&mut *self.t);
        let records: Vec<LateRecord> = rows.map_ok(record).try_collect().await?;
        Ok(Some(records).filter(|records| !records.is_empty()))
    }
}

/// The first late copy of each click of a day.
///
/// # Errors
/// `Sql`; `Archive`; `DayFileLost`.
#[clicktally_proto::boxed]
pub async fn late_records(reports: &ReportStore, day: Day) -> Result<Vec<LateRecord>, DatabaseError> {
    let mut clicks = LateClicks::of_day(reports, day).await?;
    let mut late = Vec::new();
    while let Some(records) = clicks.fetch().await? {
        late.extend(records);
    }
    for file in clicks.files {
        late.extend(LateRecord::all_in(&reports.files()?.read(file.stored, Wanted::default()).await?));
    }
    late.sort_unstable_by_key(|record| (record.click_id, record.log_offset));
    late.dedup_by_key(|record| record.click_id);
    Ok(late)
}

/// A query for the cold days whose late clicks are due to move, which is at most once an hour. `$3`: the hours that
/// PostgreSQL keeps, or 0.
pub(super) const DAYS_WITH_LATE_CLICKS: &str = "SELECT day FROM reports.cold_span span
    WHERE $3 > 0 AND EXISTS (
            SELECT FROM reports.late_click WHERE event_time >= since AND event_time < since + interval '24 hours' OFFSET 0)
        AND NOT EXISTS (SELECT FROM reports.day_file
            WHERE day = span.day AND kind = 'late_click' AND written_at > now() - interval '1 hour' OFFSET 0)";

/// Moves the late clicks of a cold day to files. The transaction sees one state, so it deletes only what it has copied.
pub(crate) async fn move_late_clicks(
    t: &mut PgConnection,
    reports: &ReportStore,
    day: Day,
) -> Result<(), DatabaseError> {
    let files = FileWriter::new(reports, day, Kind::LateClick, "")?.copy(t, &day.minutes()).await?;
    list_files(t, day, None, &files).await?;
    execute(t, format!("DELETE FROM reports.late_click WHERE {}", within(&day.minutes(), "event_time"))).await.map(drop)
}

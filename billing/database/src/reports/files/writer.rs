//! Cuts rows into files, and lists them in `reports.day_file` or `reports.sum_file`.

use std::ops::Range;

use bytes::Bytes;
use clicktally_proto::event_time::{Minute, UnixMillis};
use futures::TryStreamExt;
use futures::stream::BoxStream;
use serde::{Deserialize, Serialize};
use sqlx::{AssertSqlSafe, FromRow, PgConnection};

use super::ad_row::{AdRow, Labels};
use super::kinds::Kind;
use crate::binary_copy::{BinaryCopy, Fields, tuples_of};
use crate::column::to_timestamp;
use crate::day::Day;
use crate::day_files::{DayFile, DayFiles};
use crate::error::DatabaseError;
use crate::reports::ReportStore;
use crate::reports::rules::report_counts::{ReportCounts, ReportKey};
use crate::reports::spans::within;

/// Size limit of a file's tuples, which are held in memory while the file is written or read.
const FILE_BYTES_MAX: usize = 32 << 20;

/// The hash function behind `reports.day_file.first_key`. It is stored, so it must never change. Tasks order campaigns
/// by the same hash, so the files of a task have a narrow range of it.
pub(crate) fn key_of(id: i64) -> i64 {
    let id = id.cast_unsigned();
    ((id ^ (id >> 32)).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 1).cast_signed()
}

/// The range of a file's first column, and the range of that column's hash. Readers use them to skip files.
#[derive(Debug, Clone, Copy, FromRow, Serialize, Deserialize)]
struct Extent {
    first_id: i64,
    last_id: i64,
    first_key: i64,
    last_key: i64,
}

/// A stored file, which may not be listed yet.
#[derive(Debug, Clone, FromRow, Serialize, Deserialize)]
pub struct ReportFile {
    #[sqlx(try_from = "String")]
    pub kind: Kind,
    #[sqlx(flatten)]
    pub stored: DayFile,
    #[sqlx(flatten)]
    extent: Extent,
}

/// The rows of one kind that are not stored yet.
#[derive(Debug)]
pub struct FileRows {
    kind: Kind,
    tuples: BinaryCopy,
    rows: i64,
    extent: Extent,
}

impl FileRows {
    pub fn new(kind: Kind) -> FileRows {
        let extent = Extent { first_id: i64::MAX, last_id: i64::MIN, first_key: i64::MAX, last_key: 0 };
        let columns = i16::try_from(kind.columns().len()).expect("a kind has few columns");
        FileRows { kind, tuples: BinaryCopy::without_header(columns), rows: 0, extent }
    }

    /// Whether it is time to store the rows. `bytes_max`: the memory that the caller has for them.
    pub fn is_full(&self, bytes_max: usize) -> bool {
        self.tuples.chunk().len() >= bytes_max.min(FILE_BYTES_MAX)
    }

    fn count(&mut self, id: i64) {
        let (extent, key) = (&mut self.extent, key_of(id));
        (extent.first_id, extent.last_id) = (extent.first_id.min(id), extent.last_id.max(id));
        (extent.first_key, extent.last_key) = (extent.first_key.min(key), extent.last_key.max(key));
        self.rows += 1;
    }

    /// Starts a row. The caller must write all its fields, beginning with `id`.
    pub(crate) fn begin_row(&mut self, id: u64) -> &mut BinaryCopy {
        self.count(id.cast_signed());
        self.tuples.begin_row();
        &mut self.tuples
    }

    /// # Errors
    /// `OutOfRange`.
    pub fn add(&mut self, row: &AdRow, labels: Labels<'_>) -> Result<(), DatabaseError> {
        let kind = self.kind;
        row.put(kind, labels, self.begin_row(if kind == Kind::AdCampaign { row.ad_id } else { row.campaign_id }))
    }

    /// # Errors
    /// `OutOfRange`.
    pub fn add_restatement(
        &mut self,
        [before, after]: [&AdRow; 2],
        labels: Labels<'_>,
        cause: &str,
        at_ms: UnixMillis,
    ) -> Result<(), DatabaseError> {
        self.add(after, labels)?;
        self.tuples.int8(after.revision);
        self.tuples.text(cause);
        self.tuples.bigints([before.clicks, after.clicks, before.invalid_clicks, after.invalid_clicks]);
        self.tuples.bigints([before.spend_micros, after.spend_micros]);
        self.tuples.timestamptz(at_ms)
    }

    /// Stores the rows as one file, and forgets them. `tag` follows the kind in its name. `None`: there is no row.
    ///
    /// # Errors
    /// `Archive`.
    #[clicktally_proto::boxed]
    pub async fn store(&mut self, to: &dyn DayFiles, day: Day, tag: &str) -> Result<Option<ReportFile>, DatabaseError> {
        let stem = format!("{}/{}{tag}", self.kind.folder(day), self.kind.name());
        self.store_as(to, stem).await
    }

    /// As [`FileRows::store`], but `stem` is the file name's stem for [`DayFiles::write`].
    pub(crate) async fn store_as(
        &mut self,
        to: &dyn DayFiles,
        stem: String,
    ) -> Result<Option<ReportFile>, DatabaseError> {
        if self.rows == 0 {
            return Ok(None);
        }
        let FileRows { kind, tuples, rows, extent } = std::mem::replace(self, FileRows::new(self.kind));
        let written = to.write(stem, kind.columns(), tuples.into_bytes()).await?;
        let stored = DayFile { file: written.file, rows, bytes: written.bytes, sha256: written.sha256 };
        Ok(Some(ReportFile { kind, stored, extent }))
    }
}

/// Writes the files of one kind in this process.
pub(crate) struct FileWriter<'a> {
    store: &'a dyn DayFiles,
    day: Day,
    tag: &'a str,
    rows: FileRows,
    written: Vec<ReportFile>,
}

impl<'a> FileWriter<'a> {
    pub(crate) fn new(reports: &'a ReportStore, day: Day, kind: Kind, tag: &'a str) -> Result<Self, DatabaseError> {
        Ok(FileWriter { store: reports.files()?.as_ref(), day, tag, rows: FileRows::new(kind), written: Vec::new() })
    }

    /// Adds a row of [`sorted_tuples`].
    pub(crate) async fn add_tuple(&mut self, tuple: &[u8]) -> Result<(), DatabaseError> {
        self.rows.count(Fields::of_tuple(tuple).bigint());
        self.rows.tuples.add_tuple(tuple);
        self.store_if_full().await
    }

    /// Adds sums of an hour or a quarter hour, without billed amounts.
    pub(crate) async fn add_sums(&mut self, sums: &[(ReportKey, ReportCounts)]) -> Result<(), DatabaseError> {
        for (key, counts) in sums {
            self.add_sum(key, counts).await?;
        }
        Ok(())
    }

    async fn add_sum(&mut self, key: &ReportKey, counts: &ReportCounts) -> Result<(), DatabaseError> {
        let has_amounts = self.rows.kind != Kind::Quarter;
        let fields = self.rows.begin_row(key.campaign_id);
        fields.counts([key.campaign_id, key.ad_id])?;
        fields.timestamptz(key.begins.start_ms())?;
        key.dimensions.iter().chain([&counts.campaign_text, &counts.ad_text]).for_each(|text| fields.text(text));
        fields.counts([counts.clicks, counts.invalid_clicks])?;
        fields.bigints([counts.spend_micros, counts.costs.sum_micros]);
        fields.counts([counts.costs.count, counts.revision])?;
        fields.nullable(counts.users.stored().as_deref(), BinaryCopy::bytea);
        fields.counts([counts.sophisticated_clicks])?;
        if has_amounts {
            fields.bigints([0, 0]);
        }
        self.store_if_full().await
    }

    /// Adds a row without labels, such as a pair of an ad and its campaign.
    pub(crate) async fn add_row(&mut self, row: &AdRow) -> Result<(), DatabaseError> {
        self.rows.add(row, Labels::default())?;
        self.store_if_full().await
    }

    async fn store_if_full(&mut self) -> Result<(), DatabaseError> {
        if self.rows.is_full(FILE_BYTES_MAX) {
            self.written.extend(self.rows.store(self.store, self.day, self.tag).await?);
        }
        Ok(())
    }

    pub(crate) async fn finish(mut self) -> Result<Vec<ReportFile>, DatabaseError> {
        self.written.extend(self.rows.store(self.store, self.day, self.tag).await?);
        Ok(self.written)
    }

    /// Writes PostgreSQL's rows within `minutes`, and finishes the files.
    pub(crate) async fn copy(
        mut self,
        t: &mut PgConnection,
        minutes: &Range<Minute>,
    ) -> Result<Vec<ReportFile>, DatabaseError> {
        let kind = self.rows.kind;
        let mut tuples = sorted_tuples(t, kind, &within(minutes, kind.time())).await?;
        while let Some(tuple) = tuples.try_next().await? {
            self.add_tuple(&tuple).await?;
        }
        self.finish().await
    }
}

/// The rows of a kind that meet the condition, in the order of its files.
pub(crate) async fn sorted_tuples<'t>(
    t: &'t mut PgConnection,
    kind: Kind,
    condition: &str,
) -> Result<BoxStream<'t, Result<Bytes, DatabaseError>>, DatabaseError> {
    // These columns tell any two rows apart, so the same rows give the same files.
    let order = Vec::from_iter((1..=kind.columns().len().min(8)).map(|place| place.to_string())).join(", ");
    let copy = format!("COPY ({} WHERE {condition} ORDER BY {order}) TO STDOUT BINARY", kind.source());
    Ok(tuples_of(t.copy_out_raw(&copy).await?))
}

/// Records files as belonging to the day. Their kinds must all be listed in the same table. `hour` is set if the files
/// cover only that hour.
pub(crate) async fn list_files(
    t: &mut PgConnection,
    day: Day,
    hour: Option<Minute>,
    files: &[ReportFile],
) -> Result<(), DatabaseError> {
    let texts = |of: fn(&ReportFile) -> &str| Vec::from_iter(files.iter().map(of));
    let numbers = |of: fn(&ReportFile) -> i64| Vec::from_iter(files.iter().map(of));
    let Some(list) = files.first().map(|file| file.kind.list()) else { return Ok(()) };
    // An earlier copy may have had a file with the same content, and therefore the same name.
    sqlx::query(AssertSqlSafe(format!(
        "INSERT INTO {list} (day, hour, file, kind, sha256, rows, bytes, first_id, last_id, first_key, last_key, part)
         SELECT $1, $2, * FROM unnest($3::text[], $4::text[], $5::text[], $6::bigint[], $7::bigint[], $8::bigint[],
            $9::bigint[], $10::bigint[], $11::bigint[]) WITH ORDINALITY
         ON CONFLICT (file) DO UPDATE SET replaced_at = NULL, part = excluded.part",
    )))
    .bind(day.date())
    .bind(hour.map(|hour| to_timestamp(hour.start_ms())).transpose()?)
    .bind(texts(|file| &file.stored.file))
    .bind(texts(|file| file.kind.name()))
    .bind(texts(|file| &file.stored.sha256))
    .bind(numbers(|file| file.stored.rows))
    .bind(numbers(|file| file.stored.bytes))
    .bind(numbers(|file| file.extent.first_id))
    .bind(numbers(|file| file.extent.last_id))
    .bind(numbers(|file| file.extent.first_key))
    .bind(numbers(|file| file.extent.last_key))
    .execute(t)
    .await?;
    Ok(())
}

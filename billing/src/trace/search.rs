//! Finds the copies of a click, and the verdicts on it, in the archive.

use std::ops::Range;

use arrow::array::{Array, AsArray, BooleanArray};
use arrow::datatypes::{UInt32Type, UInt64Type};
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use clicktally_database::Database;
use clicktally_database::billing::{ArchivedStream, ManifestFile, files_between};
use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{ShardId, salt};
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use futures::{StreamExt, TryStreamExt};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ArrowPredicateFn, RowFilter};
use parquet::arrow::async_reader::ParquetRecordBatchStreamBuilder;

use crate::archive::{ArchiveStore, StoredFile};
use crate::batch::{numbers, texts};
use crate::error::BillingError;

/// A search ends when it has found so many records.
pub const FOUND_MAX: usize = 10_000;
pub(super) const READS_AT_ONCE: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Sought {
    Click(ClickId),
    /// One event is a click of its own in each campaign.
    Event {
        source: String,
        event_id: String,
    },
}

impl Sought {
    pub fn may_be_in(&self, shard: ShardId) -> bool {
        match self {
            Sought::Click(id) => shard.salt() == salt(*id),
            Sought::Event { .. } => true,
        }
    }

    pub fn is(&self, click: &Click) -> bool {
        match self {
            Sought::Click(id) => click.id() == *id,
            Sought::Event { source, event_id } => click.source == *source && click.event_id == *event_id,
        }
    }

    fn column(&self) -> &'static str {
        match self {
            Sought::Click(_) => "click_id",
            Sought::Event { .. } => "event_id",
        }
    }

    /// Which values of [`Sought::column`] match.
    fn matches(&self, rows: &RecordBatch) -> Result<BooleanArray, ArrowError> {
        let column = rows.column_by_name(self.column());
        let found: Option<BooleanArray> = match self {
            Sought::Click(sought) => column
                .and_then(|ids| ids.as_primitive_opt::<UInt64Type>())
                .map(|ids| ids.iter().map(|id| Some(id == Some(sought.0))).collect()),
            Sought::Event { event_id, .. } => column
                .and_then(|ids| ids.as_string_opt::<i32>())
                .map(|ids| ids.iter().map(|id| Some(id == Some(event_id.as_str()))).collect()),
        };
        found.ok_or_else(|| ArrowError::SchemaError(format!("an archive file has no {}", self.column())))
    }
}

/// Sorts in the order of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub partition: ShardId,
    pub generation: u32,
    pub offset: u64,
    /// Within the record.
    pub position: u32,
}

impl Place {
    pub(super) fn is_in(self, stream: ArchivedStream, files: &[ManifestFile]) -> bool {
        files.iter().any(|file| {
            (file.stream, file.shard, file.log_generation) == (stream, self.partition, self.generation)
                && (file.offset_from..file.offset_to).contains(&self.offset)
        })
    }
}

/// A click or a verdict, and where it is.
#[derive(Debug, Clone)]
pub struct Logged<T> {
    pub place: Place,
    pub arrival_ms: UnixMillis,
    /// `None`: it is not archived yet.
    pub file: Option<String>,
    pub value: T,
}

/// The copies in the files that have clicks of this span of event time.
///
/// # Errors
/// `Database`; `Store`; `Parquet`.
pub async fn archived_copies(
    database: &Database,
    store: &ArchiveStore,
    sought: &Sought,
    span: Range<UnixMillis>,
) -> Result<Vec<Logged<Click>>, BillingError> {
    let mut files = files_between(database, span, 0).await?;
    files.retain(|file| file.stream == ArchivedStream::Clicks && sought.may_be_in(file.shard));
    let mut copies = search(store, &files, sought, click_of).await?;
    copies.retain(|copy| sought.is(&copy.value));
    Ok(copies)
}

/// The verdicts on a click id in the files that have verdicts of this span of event time.
///
/// # Errors
/// `Database`; `Store`; `Parquet`.
pub async fn archived_verdicts(
    database: &Database,
    store: &ArchiveStore,
    click: ClickId,
    span: Range<UnixMillis>,
) -> Result<Vec<Logged<Verdict>>, BillingError> {
    let mut files = files_between(database, span, 0).await?;
    files.retain(|file| file.stream == ArchivedStream::Verdicts);
    search(store, &files, &Sought::Click(click), verdict_of).await
}

async fn search<T>(
    store: &ArchiveStore,
    files: &[ManifestFile],
    sought: &Sought,
    value_of: fn(&RecordBatch, usize) -> Result<T, BillingError>,
) -> Result<Vec<Logged<T>>, BillingError> {
    let mut found = Vec::new();
    let reads = futures::stream::iter(files).map(|file| search_file(store, file, sought, value_of));
    let mut reads = std::pin::pin!(reads.buffered(READS_AT_ONCE));
    while found.len() < FOUND_MAX
        && let Some(some) = reads.try_next().await?
    {
        found.extend(some);
    }
    Ok(found)
}

async fn search_file<T>(
    store: &ArchiveStore,
    file: &ManifestFile,
    sought: &Sought,
    value_of: fn(&RecordBatch, usize) -> Result<T, BillingError>,
) -> Result<Vec<Logged<T>>, BillingError> {
    let opened = ParquetRecordBatchStreamBuilder::new(StoredFile::new(store, file)).await?;
    let (key, sought) = (ProjectionMask::columns(opened.parquet_schema(), [sought.column()]), sought.clone());
    let matches = ArrowPredicateFn::new(key, move |rows: RecordBatch| sought.matches(&rows));
    let mut batches = opened.with_row_filter(RowFilter::new(vec![Box::new(matches)])).with_limit(FOUND_MAX).build()?;
    let mut found = Vec::new();
    while let Some(rows) = batches.try_next().await? {
        for row in 0..rows.num_rows() {
            let offset = number(&rows, "log_offset", row)?;
            let position = numbers::<UInt32Type>(&rows, "position")?.value(row);
            found.push(Logged {
                place: Place { partition: file.shard, generation: file.log_generation, offset, position },
                arrival_ms: number(&rows, "arrival_ms", row)?,
                file: Some(file.file.clone()),
                value: value_of(&rows, row)?,
            });
        }
    }
    Ok(found)
}

pub(super) fn number(rows: &RecordBatch, name: &'static str, row: usize) -> Result<u64, BillingError> {
    Ok(numbers::<UInt64Type>(rows, name)?.value(row))
}

/// Empty if an older file lacks the column.
pub(super) fn text(rows: &RecordBatch, name: &'static str, row: usize) -> String {
    texts(rows, name).map(|column| column.value(row).to_owned()).unwrap_or_default()
}

/// Only the fields that a lineage needs.
pub(super) fn click_of(rows: &RecordBatch, row: usize) -> Result<Click, BillingError> {
    Ok(Click {
        click_id: number(rows, "click_id", row)?,
        campaign_id: number(rows, "campaign_id", row)?,
        ad_id: number(rows, "ad_id", row)?,
        event_time_ms: number(rows, "event_time_ms", row)?,
        ingest_time_ms: number(rows, "ingest_time_ms", row)?,
        event_id: text(rows, "event_id", row),
        source: text(rows, "source", row),
        user_agent: text(rows, "user_agent", row),
        evidence: numbers::<UInt32Type>(rows, "evidence")?.value(row),
        ad_text: text(rows, "ad_text", row),
        campaign_text: text(rows, "campaign_text", row),
        ..Click::default()
    })
}

pub(super) fn verdict_of(rows: &RecordBatch, row: usize) -> Result<Verdict, BillingError> {
    // Older files lack these columns.
    let campaigns = numbers::<UInt64Type>(rows, "click_campaign_id").ok().filter(|column| column.is_valid(row));
    let shards = numbers::<UInt32Type>(rows, "click_shard").ok().filter(|column| column.is_valid(row));
    Ok(Verdict {
        click_id: number(rows, "click_id", row)?,
        event_time_ms: number(rows, "event_time_ms", row)?,
        traffic: TrafficClass::parse(&text(rows, "traffic", row)).unwrap_or(TrafficClass::Unspecified).into(),
        tier: VerdictTier::parse(&text(rows, "tier", row)).unwrap_or(VerdictTier::Unspecified).into(),
        decided_at_ms: number(rows, "decided_at_ms", row)?,
        reason: text(rows, "reason", row),
        judge: text(rows, "judge", row),
        campaign_id: campaigns.map_or(0, |column| column.value(row)),
        shard: shards.map(|column| column.value(row)),
        offset: None,
    })
}

//! The archive's part in a list of invalid clicks.
//!
//! Reads: some columns of the files that can hold a campaign's clicks of a range, or verdicts on them. Writes: nothing.
//! Promises: the work is known before a file is opened, and one row group is in memory at a time.

use std::ops::{Range, RangeInclusive};

use arrow::array::{Array, AsArray, BooleanArray};
use arrow::datatypes::{UInt32Type, UInt64Type};
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use clicktally_database::Database;
use clicktally_database::billing::{ArchivedStream, ManifestFile, files_between};
use clicktally_database::fraud::archive_size;
use clicktally_fraud::listing::{JudgedListing, Listing, LoggedCopy};
use clicktally_proto::click_log::VERDICT_PARTITIONS;
use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};
use clicktally_proto::identity::ids::{CampaignId, ClickId};
use clicktally_proto::identity::shard_key::{GroupId, SALTS, ShardId, salt};
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use futures::TryStreamExt;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ArrowPredicateFn, RowFilter};
use parquet::arrow::async_reader::ParquetRecordBatchStreamBuilder;

use crate::archive::{ArchiveStore, StoredFile};
use crate::batch::{numbers, texts};
use crate::error::BillingError;

/// One page reads at most so many rows of clicks, and as many of verdicts.
pub const ROWS_READ_MAX: u64 = 50_000_000;
/// Opening a file counts as so many rows.
const ROWS_PER_FILE: u64 = 10_000;
/// A copy or a verdict may name another time than its click. So files around the range are read too: those of the
/// widest margin that costs a tenth of the limit at most, or else of the narrowest.
const MARGINS_MS: [u64; 3] = [24 * 60 * WINDOW_MS, 60 * WINDOW_MS, WINDOW_MS];
const MARGIN_SHARE: u64 = 10;

/// What a page has to read.
#[derive(Debug, PartialEq, Eq)]
pub enum ListedFiles {
    /// Ordered by stream, shard, generation and offset.
    Files(Vec<ManifestFile>),
    /// A range with the same start and this end is small enough. `None`: not even a minute is.
    TooMany { fitting_to_ms: Option<UnixMillis> },
}

fn partitions_of(stream: ArchivedStream, group: GroupId) -> RangeInclusive<ShardId> {
    match stream {
        ArchivedStream::Clicks => ShardId::new(group, 0)..=ShardId::new(group, SALTS - 1),
        ArchivedStream::Verdicts | ArchivedStream::Conversions => ShardId(0)..=ShardId(VERDICT_PARTITIONS - 1),
    }
}

/// The margin of each stream. `None`: one of them has more than `rows_max` rows.
async fn margins(
    database: &Database,
    group: GroupId,
    span_ms: Range<UnixMillis>,
    rows_max: u64,
) -> Result<Option<Vec<(ArchivedStream, u64)>>, BillingError> {
    let mut margins = Vec::new();
    for stream in [ArchivedStream::Clicks, ArchivedStream::Verdicts] {
        let (mut chosen_ms, mut cost) = (0, 0);
        for margin_ms in MARGINS_MS {
            let wider = span_ms.start.saturating_sub(margin_ms)..span_ms.end.saturating_add(margin_ms);
            let (files, rows) = archive_size(database, stream, partitions_of(stream, group), wider).await?;
            (chosen_ms, cost) = (margin_ms, rows.saturating_add(files.saturating_mul(ROWS_PER_FILE)));
            if cost <= rows_max / MARGIN_SHARE {
                break;
            }
        }
        if cost > rows_max {
            return Ok(None);
        }
        margins.push((stream, chosen_ms));
    }
    Ok(Some(margins))
}

/// The files for the clicks of a group in a span of event time.
///
/// # Errors
/// PostgreSQL does not answer.
pub async fn listed_files(
    database: &Database,
    group: GroupId,
    span_ms: Range<UnixMillis>,
    rows_max: u64,
) -> Result<ListedFiles, BillingError> {
    if let Some(margins) = margins(database, group, span_ms.clone(), rows_max).await? {
        let mut files = Vec::new();
        for (stream, margin_ms) in margins {
            let partitions = partitions_of(stream, group);
            let near = files_between(database, span_ms.clone(), margin_ms).await?;
            files.extend(near.into_iter().filter(|file| file.stream == stream && partitions.contains(&file.shard)));
        }
        return Ok(ListedFiles::Files(files));
    }
    let mut minutes = span_ms.end.saturating_sub(span_ms.start).div_ceil(WINDOW_MS);
    while minutes > 1 {
        minutes /= 2;
        let to_ms = span_ms.start + minutes * WINDOW_MS;
        if margins(database, group, span_ms.start..to_ms, rows_max).await?.is_some() {
            return Ok(ListedFiles::TooMany { fitting_to_ms: Some(to_ms) });
        }
    }
    Ok(ListedFiles::TooMany { fitting_to_ms: None })
}

/// Shows the listing its campaign's clicks in a file.
///
/// # Errors
/// The file cannot be read, or is no file of clicks.
pub async fn read_clicks(store: &ArchiveStore, file: &ManifestFile, listing: &mut Listing) -> Result<(), BillingError> {
    let opened = ParquetRecordBatchStreamBuilder::new(StoredFile::new(store, file)).await?;
    let campaign_id = listing.campaign_id();
    let is_of_campaign = move |rows: RecordBatch| -> Result<BooleanArray, ArrowError> {
        let ids = rows.column_by_name("campaign_id").and_then(|ids| ids.as_primitive_opt::<UInt64Type>());
        let ids = ids.ok_or_else(|| ArrowError::SchemaError("a file of clicks has no campaign_id".to_owned()))?;
        Ok(ids.iter().map(|id| Some(id == Some(campaign_id))).collect())
    };
    let key = ProjectionMask::columns(opened.parquet_schema(), ["campaign_id"]);
    let filter = RowFilter::new(vec![Box::new(ArrowPredicateFn::new(key, is_of_campaign))]);
    let columns = [
        "arrival_ms",
        "click_id",
        "event_time_ms",
        "event_id",
        "source",
        "user_agent",
        "evidence",
        "campaign_text",
        "attributes",
    ];
    let columns = ProjectionMask::columns(opened.parquet_schema(), columns);
    let mut batches = opened.with_projection(columns).with_row_filter(filter).build()?;
    while let Some(rows) = batches.try_next().await? {
        see_rows(&rows, file.shard, listing)?;
        tokio::task::yield_now().await;
    }
    Ok(())
}

fn see_rows(rows: &RecordBatch, shard: ShardId, listing: &mut Listing) -> Result<(), BillingError> {
    let (ids, evidence) = (numbers::<UInt64Type>(rows, "click_id")?, numbers::<UInt32Type>(rows, "evidence")?);
    let (times, arrivals) = (numbers::<UInt64Type>(rows, "event_time_ms")?, numbers::<UInt64Type>(rows, "arrival_ms")?);
    let (events, sources, agents) = (texts(rows, "event_id")?, texts(rows, "source")?, texts(rows, "user_agent")?);
    // The oldest files lack these columns.
    let (campaigns, attributes) = (texts(rows, "campaign_text").ok(), texts(rows, "attributes").ok());
    for row in 0..rows.num_rows() {
        let copy = LoggedCopy {
            click_id: ids.value(row),
            campaign_id: listing.campaign_id(),
            campaign_text: campaigns.map_or("", |campaigns| campaigns.value(row)),
            source: sources.value(row),
            event_id: events.value(row),
            event_time_ms: times.value(row),
            arrival_ms: arrivals.value(row),
            evidence: evidence.value(row),
            user_agent: agents.value(row),
            attributes: attributes.map_or("", |attributes| attributes.value(row)),
        };
        listing.see(shard, &copy);
    }
    Ok(())
}

/// The campaign whose clicks are listed, and its group.
#[derive(Debug, Clone, Copy)]
pub struct ListedCampaign {
    pub campaign_id: CampaignId,
    pub group: GroupId,
}

impl ListedCampaign {
    /// As on the bill, a campaign or a shard that the verdict names must be the click's.
    pub fn is_judged_by(self, verdict: &Verdict) -> bool {
        let shard = ShardId::new(self.group, salt(ClickId(verdict.click_id)));
        [0, self.campaign_id].contains(&verdict.campaign_id)
            && verdict.shard.is_none_or(|named| named == u32::from(shard.0))
    }
}

/// Shows the listing the verdicts on its clicks in a file.
///
/// # Errors
/// The file cannot be read, or is no file of verdicts.
pub async fn read_verdicts(
    store: &ArchiveStore,
    file: &ManifestFile,
    campaign: ListedCampaign,
    listing: &mut JudgedListing,
) -> Result<(), BillingError> {
    let opened = ParquetRecordBatchStreamBuilder::new(StoredFile::new(store, file)).await?;
    let columns = ["click_id", "traffic", "tier", "decided_at_ms", "reason", "click_campaign_id", "click_shard"];
    let columns = ProjectionMask::columns(opened.parquet_schema(), columns);
    let mut batches = opened.with_projection(columns).build()?;
    while let Some(rows) = batches.try_next().await? {
        note_rows(&rows, campaign, listing)?;
        tokio::task::yield_now().await;
    }
    Ok(())
}

fn note_rows(rows: &RecordBatch, campaign: ListedCampaign, listing: &mut JudgedListing) -> Result<(), BillingError> {
    let (ids, times) = (numbers::<UInt64Type>(rows, "click_id")?, numbers::<UInt64Type>(rows, "decided_at_ms")?);
    let (classes, tiers, reasons) = (texts(rows, "traffic")?, texts(rows, "tier")?, texts(rows, "reason")?);
    // Older files lack these columns.
    let campaigns = numbers::<UInt64Type>(rows, "click_campaign_id").ok();
    let shards = numbers::<UInt32Type>(rows, "click_shard").ok();
    for row in 0..rows.num_rows() {
        if ids.is_null(row) || !listing.wants(ids.value(row)) {
            continue;
        }
        // A class or a tier that this build does not know counts for nothing, as on the bill.
        let known = TrafficClass::parse(classes.value(row)).zip(VerdictTier::parse(tiers.value(row)));
        let Some((class, tier)) = known else { continue };
        let verdict = Verdict {
            click_id: ids.value(row),
            traffic: class.into(),
            tier: tier.into(),
            decided_at_ms: times.value(row),
            reason: reasons.value(row).to_owned(),
            campaign_id: campaigns.filter(|column| column.is_valid(row)).map_or(0, |column| column.value(row)),
            shard: shards.filter(|column| column.is_valid(row)).map(|column| column.value(row)),
            ..Verdict::default()
        };
        if campaign.is_judged_by(&verdict) {
            listing.note(verdict);
        }
    }
    Ok(())
}

//! Reads the clicks and verdicts of a span from the archive, one file at a time and off the threads that serve.

use std::num::NonZero;
use std::ops::Range;

use arrow::array::{Array, ArrowPrimitiveType, AsArray, PrimitiveArray};
use arrow::datatypes::{UInt16Type, UInt32Type, UInt64Type};
use arrow::record_batch::RecordBatch;
use clicktally_archive_file::FileError;
use clicktally_database::Database;
use clicktally_database::billing::{ArchivedStream, ManifestFile, files_between};
use clicktally_fraud::evidence::observed;
use clicktally_fraud::sighting::{Sighting, publisher_of};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::limits::ID_MAX;
use clicktally_proto::signed_price::SignedPrice;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

use crate::archive::{ArchiveStore, require_hash, sha256_of};
use crate::batch::{BatchOptions, by_shard};
use crate::error::BillingError;
use crate::off_thread::off_thread;

const ROWS_PER_BATCH: usize = 8_192;
const CLICK_NUMBERS: [&str; 7] =
    ["click_id", "campaign_id", "ad_id", "event_time_ms", "ingest_time_ms", "log_offset", "arrival_ms"];
const CLICK_TEXTS: [&str; 6] = ["source", "attributes", "user_id", "ip_address", "user_agent", "country"];
const CLICK_OTHERS: [&str; 4] = ["shard", "home_shard", "evidence", "impression_token"];
const VERDICT_NUMBERS: [&str; 3] = ["click_id", "event_time_ms", "decided_at_ms"];
const VERDICT_OTHERS: [&str; 2] = ["click_campaign_id", "click_shard"];
const VERDICT_TEXTS: [&str; 4] = ["traffic", "tier", "reason", "judge"];

#[derive(Clone, Copy)]
pub(super) struct ArchivedClick<'a> {
    pub(super) sighting: Sighting<'a>,
    pub(super) log_generation: u32,
    pub(super) arrival_ms: UnixMillis,
    pub(super) signed_price: Option<SignedPrice>,
}

/// How a verdict names its click. As on the bill, a campaign or a shard that it names must be the click's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct NamedClick {
    pub(super) click_id: u64,
    /// 0: none is named.
    campaign_id: u64,
    shard: Option<u32>,
}

impl ArchivedClick<'_> {
    /// Every way in which a verdict on this click may name it.
    pub(super) fn names(&self) -> [NamedClick; 4] {
        let Sighting { click_id, campaign_id, shard, .. } = self.sighting;
        [(0, None), (campaign_id, None), (0, Some(shard)), (campaign_id, Some(shard))]
            .map(|(campaign_id, shard)| NamedClick { click_id, campaign_id, shard })
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct ArchivedVerdict<'a> {
    pub(super) click: NamedClick,
    pub(super) event_time_ms: UnixMillis,
    pub(super) decided_at_ms: UnixMillis,
    pub(super) traffic: TrafficClass,
    pub(super) tier: VerdictTier,
    pub(super) reason: &'a str,
    pub(super) judge: &'a str,
}

/// Is shown rows in the order of the log, copies too.
pub(super) trait Visitor: Send + 'static {
    fn see_click(&mut self, _: &ArchivedClick<'_>) {}
    fn see_verdict(&mut self, _: &ArchivedVerdict<'_>) {}
}

pub(super) struct DayFiles {
    store: ArchiveStore,
    /// Only clicks with these event times are shown.
    span: Range<UnixMillis>,
    max_ahead_ms: u64,
    pub(super) clicks: Vec<ManifestFile>,
    pub(super) verdicts: Vec<ManifestFile>,
}

impl DayFiles {
    pub(super) async fn of(
        database: &Database,
        store: &ArchiveStore,
        span: Range<UnixMillis>,
        options: &BatchOptions,
    ) -> Result<DayFiles, BillingError> {
        let mut clicks = files_between(database, span.clone(), 0).await?;
        clicks.retain(|file| file.stream == ArchivedStream::Clicks);
        // The batch obeys verdicts that are dated within its margin.
        let mut verdicts = files_between(database, span.clone(), options.margin_ms).await?;
        verdicts.retain(|file| file.stream == ArchivedStream::Verdicts);
        Ok(DayFiles { store: store.clone(), span, max_ahead_ms: options.max_ahead_ms, clicks, verdicts })
    }

    /// The files of clicks, dealt to at most so many workers. Each gets whole shards, in the order of the log.
    pub(super) fn dealt(&self, workers: NonZero<usize>) -> Vec<Vec<ManifestFile>> {
        let shards = || by_shard(&self.clicks).map(|(_, files)| files);
        let of_worker = |worker| shards().skip(worker).step_by(workers.get()).flatten().cloned().collect();
        (0..workers.get().min(shards().count())).map(of_worker).collect()
    }

    /// Compares each file with its hash, and shows its rows. Clicks that the batch sets aside are left out.
    pub(super) async fn show<V: Visitor>(&self, files: &[ManifestFile], mut visitor: V) -> Result<V, BillingError> {
        for file in files {
            let content = self.store.read(&file.file).await?;
            let (file, span, max_ahead_ms) = (file.clone(), self.span.clone(), self.max_ahead_ms);
            visitor = off_thread(move || {
                require_hash(&file, sha256_of(&content))?;
                let names = match file.stream {
                    ArchivedStream::Clicks => [&CLICK_NUMBERS[..], &CLICK_TEXTS[..], &CLICK_OTHERS[..]].concat(),
                    _ => [&VERDICT_NUMBERS[..], &VERDICT_TEXTS[..], &VERDICT_OTHERS[..]].concat(),
                };
                let reader = ParquetRecordBatchReaderBuilder::try_new(content)?;
                let columns = ProjectionMask::columns(reader.parquet_schema(), names);
                for rows in reader.with_projection(columns).with_batch_size(ROWS_PER_BATCH).build()? {
                    match file.stream {
                        ArchivedStream::Clicks => show_clicks(&rows?, &file, &span, max_ahead_ms, &mut visitor)?,
                        _ => show_verdicts(&rows?, &mut visitor)?,
                    }
                }
                Ok(visitor)
            })
            .await?;
        }
        Ok(visitor)
    }
}

fn show_clicks(
    rows: &RecordBatch,
    file: &ManifestFile,
    span: &Range<UnixMillis>,
    max_ahead_ms: u64,
    visitor: &mut impl Visitor,
) -> Result<(), FileError> {
    let number_columns = CLICK_NUMBERS.into_iter().map(|name| numbers::<UInt64Type>(rows, name));
    let number_columns = number_columns.collect::<Result<Vec<_>, _>>()?;
    // Files of earlier builds lack `attributes`.
    let text_columns = CLICK_TEXTS.map(|name| rows.column_by_name(name).and_then(|texts| texts.as_string_opt::<i32>()));
    let (shard, home_shard) = (numbers::<UInt16Type>(rows, "shard")?, numbers::<UInt16Type>(rows, "home_shard")?);
    let evidence = numbers::<UInt32Type>(rows, "evidence")?;
    let tokens = rows.column_by_name("impression_token").and_then(|tokens| tokens.as_binary_opt::<i32>());
    for row in (0..rows.num_rows()).filter(|row| number_columns[0].is_valid(*row)) {
        let [click_id, campaign_id, ad_id, event_time_ms, ingest_time_ms, offset, arrival_ms]: [u64; 7] =
            std::array::from_fn(|column| number_columns[column].value(row));
        let is_counted = shard.value(row) == home_shard.value(row)
            && event_time_ms <= arrival_ms.saturating_add(max_ahead_ms)
            && campaign_id.max(ad_id) <= ID_MAX;
        if !is_counted || !span.contains(&event_time_ms) {
            continue;
        }
        let [source, attributes, user_id, ip_address, user_agent, country] =
            text_columns.map(|column| column.map_or("", |column| column.value(row)));
        let publisher = publisher_of(attributes);
        let sighting = Sighting {
            click_id,
            event_time_ms,
            ingest_time_ms,
            campaign_id,
            ad_id,
            shard: shard.value(row).into(),
            offset,
            evidence: evidence.value(row),
            suspected: observed(attributes),
            source,
            publisher: &publisher,
            user_id,
            ip_address,
            user_agent,
            country,
        };
        let signed_price = tokens.and_then(|tokens| SignedPrice::of_token(tokens.value(row)));
        let log_generation = file.log_generation;
        visitor.see_click(&ArchivedClick { sighting, log_generation, arrival_ms, signed_price });
    }
    Ok(())
}

fn show_verdicts(rows: &RecordBatch, visitor: &mut impl Visitor) -> Result<(), FileError> {
    let number_columns = VERDICT_NUMBERS.into_iter().map(|name| numbers::<UInt64Type>(rows, name));
    let number_columns = number_columns.collect::<Result<Vec<_>, _>>()?;
    let text_columns = VERDICT_TEXTS.map(|name| rows.column_by_name(name).and_then(|all| all.as_string_opt::<i32>()));
    // Files of earlier builds lack these columns.
    let campaigns = numbers::<UInt64Type>(rows, "click_campaign_id").ok();
    let shards = numbers::<UInt32Type>(rows, "click_shard").ok();
    for row in (0..rows.num_rows()).filter(|row| number_columns[0].is_valid(*row)) {
        let [click_id, event_time_ms, decided_at_ms]: [u64; 3] =
            std::array::from_fn(|column| number_columns[column].value(row));
        let [traffic, tier, reason, judge] = text_columns.map(|column| column.map_or("", |column| column.value(row)));
        if let Some((traffic, tier)) = TrafficClass::parse(traffic).zip(VerdictTier::parse(tier)) {
            let campaign_id = campaigns.filter(|column| column.is_valid(row)).map_or(0, |column| column.value(row));
            let shard = shards.filter(|column| column.is_valid(row)).map(|column| column.value(row));
            let click = NamedClick { click_id, campaign_id, shard };
            let verdict = ArchivedVerdict { click, event_time_ms, decided_at_ms, traffic, tier, reason, judge };
            visitor.see_verdict(&verdict);
        }
    }
    Ok(())
}

fn numbers<'a, T: ArrowPrimitiveType>(
    rows: &'a RecordBatch,
    name: &'static str,
) -> Result<&'a PrimitiveArray<T>, FileError> {
    rows.column_by_name(name).and_then(|column| column.as_primitive_opt::<T>()).ok_or(FileError::Mistyped(name))
}

//! The pass over the rows.

use std::collections::BTreeMap;
use std::ops::{AddAssign, Range};
use std::sync::Arc;

use arrow::array::{Array, ArrowPrimitiveType, AsArray, PrimitiveArray};
use arrow::datatypes::{DataType, Field, Int32Type, Int64Type, Schema, UInt16Type, UInt32Type, UInt64Type};
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use clicktally_proto::counts::dimensions::{Dimension, Dimensions};
use clicktally_proto::counts::user_mark::UserMark;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::limits::ID_MAX;
use clicktally_proto::signed_price::{PRICE_TOKEN_PREFIX, SignedPrice};
use clicktally_proto::verdict::TrafficClass;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder};
use parquet::file::metadata::RowGroupMetaData;

use super::agents::Agents;
use super::cells::{CELL_BYTES, CountedCells, Minutes, RecordDetails};
use super::copies::{Copy, Finding, Identity, RECORD_BYTES, ScanMemory, Validity};
use super::identity_part::IdentityPart;
use super::labels::Labels;
use super::texts::{ArchivedText, NamedId, Texts};
use crate::copy_rules::{CopyFacts, CopyRole, CopyRules};
use crate::file_error::FileError;
use crate::touches::{Touch, user_key_of_click};
use crate::verdicts::Verdicts;

/// Rows decoded at once. Their columns stay in the processor's cache.
const ROWS_PER_BATCH: usize = 8_192;
/// The columns that are counted by; a file's other columns are not decoded.
const NUMBERS: [&str; 8] =
    ["shard", "arrival_ms", "home_shard", "click_id", "campaign_id", "ad_id", "event_time_ms", "evidence"];
const TEXTS: [&str; 8] =
    ["source", "user_agent", "device_type", "country", "region", "ad_format", "ad_text", "campaign_text"];
/// Its texts do not repeat, so it has no dictionary.
const EVENT_ID: &str = "event_id";
/// It is decoded only where it may have a price.
const TOKEN: &str = "impression_token";
/// It is decoded only for touches and reports.
const USER: &str = "user_id";
/// It is decoded only for reports.
const COST: &str = "cost_per_click_micros";
/// Places of records and counts of cells have 32 bits, and the memory is checked only after a batch of rows.
const RECORDS_MAX: usize = 1 << 31;

/// Which clicks are counted, and in how much memory.
#[derive(Debug, Clone)]
pub struct Allowed {
    /// Whole minutes of event time. Cells are made of clicks within it; all other clicks only tell which copy is first.
    pub span: Range<UnixMillis>,
    pub copies: CopyRules,
    /// Each decides about its click, whatever the rules at capture say.
    pub verdicts: Arc<Verdicts>,
    pub memory_bytes_max: usize,
}

impl Allowed {
    /// `more_bytes`: what does not follow from the number of records.
    fn require_memory(&self, records: usize, more_bytes: usize) -> Result<(), FileError> {
        // A record has a place in its minute as well.
        let needed_bytes = records.saturating_mul(RECORD_BYTES + size_of::<u32>()).saturating_add(more_bytes);
        let allowed_bytes = self.memory_bytes_max.min(RECORDS_MAX * RECORD_BYTES);
        if needed_bytes > allowed_bytes { Err(FileError::MemoryFull { needed_bytes, allowed_bytes }) } else { Ok(()) }
    }
}

/// What lies in a shard's files besides the clicks that are counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SetAside {
    pub rows_read: u64,
    /// Clicks dated too far ahead of their arrival, and clicks that cannot be counted under their ids.
    pub quarantined: u64,
    /// In a partition they do not belong to: republished to their own.
    pub misrouted: u64,
    pub malformed: u64,
}

impl AddAssign for SetAside {
    fn add_assign(&mut self, other: SetAside) {
        let SetAside { rows_read, quarantined, misrouted, malformed } = other;
        self.rows_read += rows_read;
        self.quarantined += quarantined;
        self.misrouted += misrouted;
        self.malformed += malformed;
    }
}

/// Counts the clicks of one shard, file by file. `revision_of` names the terms of a click by its campaign, event time
/// and arrival, and 0 if there are none.
pub struct ShardScan<R> {
    allowed: Allowed,
    part: IdentityPart,
    expected_records: usize,
    revision_of: R,
    memory: ScanMemory,
    minutes: Minutes,
    /// Each with a number of its own.
    sources: BTreeMap<String, u32>,
    agents: Agents,
    texts: Texts,
    aside: SetAside,
    labels: RowLabels,
    /// The click id and the user key of each record. `None`: the scan is for cells.
    users: Option<Vec<(u64, u64)>>,
    /// One for each record. `None`: the cells need none.
    details: Option<Vec<RecordDetails>>,
}

/// The judgements about the texts of the row group that is read.
#[derive(Debug, Default)]
struct RowLabels {
    sources: Labels<u32>,
    is_robot: Labels<bool>,
    /// In the order of [`Dimension::ALL`].
    dimensions: [Labels<Dimensions>; 4],
    ads: Labels<NamedId>,
    campaigns: Labels<NamedId>,
}

impl<R: Fn(CampaignId, UnixMillis, UnixMillis) -> i64> ShardScan<R> {
    /// `rows`: how many the files have together.
    ///
    /// # Errors
    /// `MemoryFull`: count a smaller part.
    pub fn new(
        allowed: Allowed,
        (part, rows): (IdentityPart, usize),
        revision_of: R,
        mut memory: ScanMemory,
    ) -> Result<ShardScan<R>, FileError> {
        let expected_records = part.share_of(rows);
        allowed.require_memory(expected_records, 0)?;
        memory.begin(expected_records);
        Ok(ShardScan {
            minutes: Minutes::new(&allowed.span),
            allowed,
            part,
            expected_records,
            revision_of,
            memory,
            sources: BTreeMap::new(),
            agents: Agents::default(),
            texts: Texts::default(),
            aside: SetAside::default(),
            labels: RowLabels::default(),
            users: None,
            details: None,
        })
    }

    /// Also counts the users and costs of each cell. Call it before the first file.
    #[must_use]
    pub fn for_reports(self) -> ShardScan<R> {
        assert!(self.memory.copies.is_empty(), "every record has its details");
        ShardScan { details: Some(Vec::with_capacity(self.expected_records)), ..self }
    }

    /// Counts the next file. Files must come in the order of the log.
    ///
    /// # Errors
    /// `MemoryFull`: count a smaller part, from the first file on. `Parquet`, `Mistyped`: this is no archive file.
    pub fn add_file(&mut self, content: &Bytes) -> Result<(), FileError> {
        let metadata = without_copies(&ArrowReaderMetadata::load(content, ArrowReaderOptions::default())?)?;
        // A batch over two row groups would need a dictionary of its own.
        for row_group in 0..metadata.metadata().num_row_groups() {
            let token = may_have_prices(metadata.metadata().row_group(row_group)).then_some(TOKEN);
            let user = (self.users.is_some() || self.details.is_some()).then_some(USER);
            let cost = self.details.is_some().then_some(COST);
            let columns = NUMBERS.into_iter().chain(TEXTS).chain([EVENT_ID]).chain(token).chain(user).chain(cost);
            let rows = ParquetRecordBatchReaderBuilder::new_with_metadata(content.clone(), metadata.clone())
                .with_projection(ProjectionMask::columns(metadata.parquet_schema(), columns))
                .with_row_groups(vec![row_group])
                .with_batch_size(ROWS_PER_BATCH)
                .build()?;
            for rows in rows {
                self.add_rows(&rows?)?;
                self.require_memory()?;
            }
        }
        Ok(())
    }

    /// Reckons with the records that are still to come, so that little is read in vain.
    fn require_memory(&self) -> Result<(), FileError> {
        let held = self.memory.copies.len();
        let records = held.max(self.expected_records);
        let details_bytes = if self.details.is_some() { size_of::<RecordDetails>() } else { 0 };
        let more_bytes = (self.memory.event_bytes().div_ceil(held.max(1)) + details_bytes).saturating_mul(records);
        self.allowed.require_memory(records, more_bytes.saturating_add(self.minutes.records_max() * CELL_BYTES))
    }

    fn add_rows(&mut self, rows: &RecordBatch) -> Result<(), FileError> {
        let (shard, home_shard) = (numbers::<UInt16Type>(rows, "shard")?, numbers::<UInt16Type>(rows, "home_shard")?);
        let [arrival_ms, click_id, campaign_id, ad_id, event_time_ms] = [
            numbers::<UInt64Type>(rows, "arrival_ms")?,
            numbers::<UInt64Type>(rows, "click_id")?,
            numbers::<UInt64Type>(rows, "campaign_id")?,
            numbers::<UInt64Type>(rows, "ad_id")?,
            numbers::<UInt64Type>(rows, "event_time_ms")?,
        ];
        let evidence = numbers::<UInt32Type>(rows, "evidence")?;
        let tokens =
            rows.column_by_name(TOKEN).map(|column| column.as_binary_opt::<i32>().ok_or(FileError::Mistyped(TOKEN)));
        let tokens = tokens.transpose()?;
        let text = |name| rows.column_by_name(name).and_then(|column| column.as_dictionary_opt::<Int32Type>());
        let event_ids = rows.column_by_name(EVENT_ID).and_then(|column| column.as_string_view_opt());
        let event_ids = event_ids.ok_or(FileError::Mistyped(EVENT_ID))?;
        let user_ids = rows.column_by_name(USER).and_then(|column| column.as_string_opt::<i32>());
        let user_id = |row| user_ids.filter(|column| column.is_valid(row)).map(|column| column.value(row));
        let costs = numbers::<Int64Type>(rows, COST).ok();
        let RowLabels { sources, is_robot, dimensions, ads, campaigns } = &mut self.labels;
        let mut sources = sources.of(text("source"), "source", |source| {
            let next = u32::try_from(self.sources.len()).unwrap_or(u32::MAX);
            *self.sources.entry(source.to_owned()).or_insert(next)
        })?;
        let mut is_robot = is_robot.of(text("user_agent"), "user_agent", |agent| self.agents.is_robot(agent))?;
        let parts = dimensions.iter_mut().zip(Dimension::ALL).map(|(labels, dimension)| {
            let name = dimension.name();
            labels.of(text(name), name, |text| Dimensions::part(dimension, text.as_bytes()))
        });
        let mut dimensions = parts.collect::<Result<Vec<_>, _>>()?;
        let mut ads = ads.of(text("ad_text"), "ad_text", NamedId::new)?;
        let mut campaigns = campaigns.of(text("campaign_text"), "campaign_text", NamedId::new)?;

        let Allowed { span, copies, verdicts, .. } = &self.allowed;
        let counts_aside = self.part.is_first();
        let mut aside = SetAside { rows_read: rows.num_rows() as u64, ..SetAside::default() };
        for row in 0..rows.num_rows() {
            if click_id.is_null(row) {
                aside.malformed += 1;
                continue;
            }
            let (campaign, ad) = (campaign_id.value(row), ad_id.value(row));
            let (time_ms, arrival_ms) = (event_time_ms.value(row), arrival_ms.value(row));
            if counts_aside {
                for (named, id) in [(ads.at(row), ad), (campaigns.at(row), campaign)] {
                    if id <= ID_MAX {
                        self.texts.note(named, id, arrival_ms);
                    }
                }
            }
            let facts = CopyFacts {
                is_in_home_shard: home_shard.value(row) == shard.value(row),
                event_time_ms: time_ms,
                arrival_ms,
                names: [(campaign, campaigns.at(row).text()), (ad, ads.at(row).text())],
            };
            if let Some(role) = copies.sets_aside_by(facts) {
                *(if role == CopyRole::Misrouted { &mut aside.misrouted } else { &mut aside.quarantined }) += 1;
                continue;
            }
            let id = click_id.value(row);
            let Some(hash) = self.part.hash_of(id) else { continue };
            let is_within = span.contains(&time_ms);
            let verdict = if verdicts.is_empty() { None } else { verdicts.of(id, campaign, ShardId(shard.value(row))) };
            let validity = match verdict {
                Some(TrafficClass::Valid) => Validity::Valid,
                Some(TrafficClass::SophisticatedInvalid) => Validity::SophisticatedInvalid,
                None if evidence.value(row) == 0 && !*is_robot.at(row) => Validity::Valid,
                _ => Validity::GeneralInvalid,
            };
            let mut copy = Copy {
                campaign_id: campaign,
                ad_id: ad,
                event_time_ms: time_ms,
                dimensions: Dimensions::NONE,
                terms_revision: 0,
                signed_price: tokens.and_then(|tokens| SignedPrice::of_token(tokens.value(row))),
                validity,
                is_judged: verdict.is_some(),
                finding: Finding::Click,
            };
            if is_within {
                copy.dimensions = dimensions.iter_mut().fold(Dimensions::NONE, |all, part| all.with(*part.at(row)));
                copy.terms_revision = (self.revision_of)(campaign, time_ms, arrival_ms);
            }
            let identity =
                Identity { click_id: id, source: *sources.at(row), event_id: event_ids.value(row).as_bytes() };
            let place = self.memory.push(hash, identity, copy);
            if let Some(users) = &mut self.users {
                users.push((id, user_key_of_click(user_id(row).unwrap_or_default(), id)));
            }
            if let Some(details) = &mut self.details {
                details.push(RecordDetails {
                    cost_micros: costs.filter(|column| column.is_valid(row)).map_or(0, |column| column.value(row)),
                    user: user_id(row).and_then(|user| UserMark::of(user.as_bytes())),
                    is_erased: user_id(row).is_none(),
                });
            }
            if is_within {
                self.minutes.push(time_ms, place);
            }
        }
        if counts_aside {
            self.aside += aside;
        }
        Ok(())
    }

    /// Nothing, unless this part is the first one.
    pub fn aside(&self) -> SetAside {
        self.aside
    }

    /// The cells of the span. The first part also has every text that names an ad or a campaign in the files.
    pub fn finish(mut self) -> (CountedCells, Vec<ArchivedText>) {
        self.memory.find_copies();
        let details = self.details.unwrap_or_default();
        (CountedCells { memory: self.memory, minutes: self.minutes, details }, self.texts.into_texts())
    }
}

/// Touches have no terms.
type NoTerms = fn(CampaignId, UnixMillis, UnixMillis) -> i64;

impl ShardScan<NoTerms> {
    /// As [`ShardScan::new`], for [`ShardScan::into_touches`].
    ///
    /// # Errors
    /// `MemoryFull`: scan a smaller part.
    pub fn of_touches(allowed: Allowed, part: (IdentityPart, usize)) -> Result<Self, FileError> {
        let no_terms: NoTerms = |_, _, _| 0;
        Ok(ShardScan { users: Some(Vec::new()), ..ShardScan::new(allowed, part, no_terms, ScanMemory::default())? })
    }

    /// The distinct valid clicks of the span whose campaigns have an advertiser, and the texts as from
    /// [`ShardScan::finish`].
    pub fn into_touches(mut self, advertisers: &BTreeMap<CampaignId, u64>) -> (Vec<Touch>, Vec<ArchivedText>) {
        self.memory.find_copies();
        let mut touches = Vec::new();
        for (copy, (click_id, user_key)) in self.memory.copies.iter().zip(self.users.unwrap_or_default()) {
            let Copy { campaign_id, ad_id, event_time_ms, validity, finding, .. } = *copy;
            if finding < Finding::Duplicate
                && validity == Validity::Valid
                && self.allowed.span.contains(&event_time_ms)
                && let Some(&advertiser_id) = advertisers.get(&campaign_id)
            {
                touches.push(Touch { advertiser_id, user_key, event_time_ms, click_id, campaign_id, ad_id });
            }
        }
        (touches, self.texts.into_texts())
    }
}

/// By the statistics of the tokens. Empty ones and those of leases sort before all that have a price.
fn may_have_prices(rows: &RowGroupMetaData) -> bool {
    let tokens = rows.columns().iter().find(|column| column.column_descr().name() == TOKEN);
    let last = tokens.and_then(|tokens| tokens.statistics()?.max_bytes_opt());
    last.is_none_or(|last| last >= PRICE_TOKEN_PREFIX.as_bytes())
}

/// Reads texts in the forms that need no copy of them. Most have a dictionary in the file already.
fn without_copies(read: &ArrowReaderMetadata) -> Result<ArrowReaderMetadata, FileError> {
    let as_read = |field: &Arc<Field>| {
        let kind = match field.name().as_str() {
            EVENT_ID => DataType::Utf8View,
            name if TEXTS.contains(&name) => DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8)),
            _ => return Arc::clone(field),
        };
        Arc::new(field.as_ref().clone().with_data_type(kind))
    };
    let fields: Vec<Arc<Field>> = read.schema().fields().iter().map(as_read).collect();
    let options = ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(fields)));
    Ok(ArrowReaderMetadata::try_new(Arc::clone(read.metadata()), options)?)
}

fn numbers<'a, T: ArrowPrimitiveType>(
    rows: &'a RecordBatch,
    name: &'static str,
) -> Result<&'a PrimitiveArray<T>, FileError> {
    rows.column_by_name(name).and_then(|column| column.as_primitive_opt::<T>()).ok_or(FileError::Mistyped(name))
}

#[cfg(test)]
mod tests {
    use clicktally_proto::click::encode::encode_record;
    use clicktally_proto::click::record::Click;
    use clicktally_proto::event_time::WINDOW_MS;
    use clicktally_proto::identity::shard_key::{Partitioner, ShardId};

    use super::*;
    use crate::{RawRecord, encode};

    const DAY_MS: u64 = 24 * 60 * WINDOW_MS;

    /// Clicks of one shard, each twice. The second copy of every tenth is dated a minute later.
    fn file() -> Bytes {
        let home = |click: &Click| Partitioner::new(1).shard(click.campaign_id, click.id()) == ShardId(0);
        let clicks = (1..40_000).map(|n| Click {
            click_id: n << 20,
            campaign_id: 1,
            ad_id: n % 7 + 1,
            event_time_ms: DAY_MS + n * 1_000,
            ..Click::default()
        });
        let first: Vec<Click> = clicks.filter(home).take(1_000).collect();
        let again = |(n, click): (usize, &Click)| {
            let later_ms = if n.is_multiple_of(10) { WINDOW_MS } else { 0 };
            Click { event_time_ms: click.event_time_ms + later_ms, ..click.clone() }
        };
        let copies: Vec<Click> = first.iter().enumerate().map(again).collect();
        let record = |(offset, click)| RawRecord { offset, arrival_ms: 3 * DAY_MS, value: encode_record(&[click]) };
        let records: Vec<RawRecord> = (0..).zip(first.into_iter().chain(copies)).map(record).collect();
        Bytes::from(encode(ShardId(0), &records, Partitioner::new(1)).unwrap().content)
    }

    /// Counts all of it, in as many parts as the memory asks for: the parts, the clicks, the duplicates, the conflicts.
    fn count(memory_bytes_max: usize) -> (u64, [u64; 4]) {
        let span = DAY_MS..2 * DAY_MS;
        let allowed = Allowed { span, copies: CopyRules::default(), verdicts: Arc::default(), memory_bytes_max };
        let (mut unread, mut parts, mut sums) = (vec![IdentityPart::default()], 0, [0; 4]);
        while let Some(part) = unread.pop() {
            let scan = ShardScan::new(allowed.clone(), (part, 2_000), |_, _, _| 1, ScanMemory::default());
            let scan = scan.and_then(|mut scan| scan.add_file(&file()).map(|()| scan));
            match scan {
                Err(FileError::MemoryFull { .. }) => unread.extend(part.halves().unwrap()),
                scan => {
                    let scan = scan.unwrap();
                    parts += 1;
                    sums[0] += scan.aside().rows_read;
                    for cell in scan.finish().0.by_minute().flatten() {
                        sums[1] += u64::from(cell.clicks);
                        sums[2] += u64::from(cell.duplicates);
                        sums[3] += u64::from(cell.conflicts);
                    }
                }
            }
        }
        (parts, sums)
    }

    #[test]
    fn a_shard_that_does_not_fit_is_counted_in_parts_with_the_same_result() {
        let counts = [2_000, 1_000, 1_000, 100];
        assert_eq!(count(1 << 30), (1, counts));
        let (parts, in_parts) = count(64 << 10);
        assert!(parts > 1);
        assert_eq!(in_parts, counts);
    }
}

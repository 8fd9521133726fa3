//! The pass over the rows of files.

use std::collections::BTreeSet;
use std::ops::AddAssign;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type, UInt16Type, UInt32Type, UInt64Type};
use arrow_array::{Array, ArrayAccessor, ArrowPrimitiveType, PrimitiveArray, RecordBatch, StringArray};
use arrow_schema::{DataType, Field, Schema};
use bytes::Bytes;
use clicktally_fraud_marks::evidence::observed;
use clicktally_proto::click::publisher::publisher_of;
use clicktally_proto::click::shared_id::unique_user;
use clicktally_proto::counts::dimensions::{Dimension, Dimensions};
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::limits::ID_MAX;
use clicktally_proto::signed_price::{PRICE_TOKEN_PREFIX, SignedPrice};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder};
use parquet::file::metadata::RowGroupMetaData;
use serde::{Deserialize, Serialize};

use super::agents::Agents;
use super::event_id::EventId;
use super::labels::Labels;
use super::packed_click::PackedClick;
use crate::copy_rules::{CopyFacts, CopyRole, CopyRules};
use crate::file_error::FileError;
use crate::records::{Outputs, Put, click_key};
use crate::rows::Place;
use crate::touches::user_key_of_click;

/// The output kind for clicks. The second part of its label is the [`day_number`].
pub const CLICKS: u8 = 0;
/// The output kind for the string ids of ads and campaigns; the second part of its label is 0. A record holds an
/// arrival time, the id, the string and the campaign's id.
pub const TEXTS: u8 = 1;

/// Rows decoded at once. Their columns stay in the processor's cache.
const ROWS_PER_BATCH: usize = 8_192;
/// The numeric columns that counting needs. Columns that are not needed are not decoded.
const NUMBERS: [&str; 10] = [
    "shard",
    "log_offset",
    "position",
    "arrival_ms",
    "home_shard",
    "click_id",
    "campaign_id",
    "ad_id",
    "event_time_ms",
    "evidence",
];
const COST: &str = "cost_per_click_micros";
/// The dictionary columns. Each distinct text in them is classified only once.
const LABELS: [&str; 5] = ["user_agent", "device_type", "country", "region", "ad_format"];
const VIEWS: [&str; 7] = ["source", "event_id", "user_id", "ip_address", "attributes", "ad_text", "campaign_text"];
/// The column of impression tokens. It is decoded only in row groups that may hold a signed price.
const TOKEN: &str = "impression_token";
/// Size limit of the cache of written string ids. Beyond it the cache is cleared, and the strings are written again.
const TEXTS_KNOWN_MAX: usize = 1 << 18;

/// The number of the UTC day that contains this time, counted from 1970.
pub fn day_number(time_ms: UnixMillis) -> u64 {
    time_ms / DAY_MS
}

/// Counts of the rows that were read, and of the rows that are not counted as clicks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAside {
    pub rows_read: u64,
    /// Clicks dated too far ahead of their arrival, and clicks that cannot be counted under their ids.
    pub quarantined: u64,
    /// Clicks in the wrong partition. They were republished to their own partition.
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

/// The columns of a file that [`ClickPacker`] needs.
///
/// # Errors
/// `Parquet` if this is not an archive file.
pub fn batches_to_pack(content: Bytes) -> Result<impl Iterator<Item = Result<RecordBatch, FileError>>, FileError> {
    let metadata = without_copies(&ArrowReaderMetadata::load(&content, ArrowReaderOptions::default())?)?;
    let row_groups = metadata.metadata().num_row_groups();
    // A batch over two row groups would need a dictionary of its own.
    let of_row_group = move |row_group: usize| {
        let token = may_have_prices(metadata.metadata().row_group(row_group)).then_some(TOKEN);
        let columns = NUMBERS.into_iter().chain(LABELS).chain(VIEWS).chain([COST]).chain(token);
        let rows = ParquetRecordBatchReaderBuilder::new_with_metadata(content.clone(), metadata.clone())
            .with_projection(ProjectionMask::columns(metadata.parquet_schema(), columns))
            .with_row_groups(vec![row_group])
            .with_batch_size(ROWS_PER_BATCH)
            .build();
        let (rows, error) = rows.map_or_else(|error| (None, Some(Err(error.into()))), |rows| (Some(rows), None));
        rows.into_iter().flatten().map(|rows| Ok(rows?)).chain(error)
    };
    Ok((0..row_groups).flat_map(of_row_group))
}

/// The texts of a click that the review for fraud uses. Some are personal data, so they are not written to any record.
#[derive(Clone, Copy)]
pub struct Sender<'a> {
    pub source: &'a str,
    pub publisher: &'a str,
    pub user_id: &'a str,
    pub ip_address: &'a str,
    pub user_agent: &'a str,
    pub country: &'a str,
    pub attributes: &'a str,
}

/// Turns rows into the records of [`CLICKS`] and [`TEXTS`].
#[derive(Debug, Default)]
pub struct ClickPacker {
    rules: CopyRules,
    pub aside: SetAside,
    /// The numbers of the days that have clicks.
    pub days: BTreeSet<u64>,
    agents: Agents,
    is_robot: Labels<bool>,
    /// The parsed values of each dimension column, in the order of [`Dimension::ALL`].
    dimensions: [Labels<Dimensions>; 4],
    /// For each campaign and id, the text that was written last, and with which arrival.
    texts: HashMap<(u64, u64), (Vec<u8>, UnixMillis), FixedState>,
}

impl ClickPacker {
    pub fn new(rules: CopyRules) -> ClickPacker {
        ClickPacker { rules, ..ClickPacker::default() }
    }

    /// Packs a batch of rows. `generation` is the generation of the file's topic.
    ///
    /// # Errors
    /// `Mistyped` if this is not a file of clicks.
    pub fn add(&mut self, rows: &RecordBatch, generation: u32, outputs: &mut Outputs) -> Result<(), FileError> {
        self.add_and_show(rows, generation, outputs, &mut |_, _| ())
    }

    /// As [`ClickPacker::add`], and hands over each click that it packs.
    ///
    /// # Errors
    /// `Mistyped` if this is not a file of clicks.
    pub fn add_and_show(
        &mut self,
        rows: &RecordBatch,
        generation: u32,
        outputs: &mut Outputs,
        see: &mut dyn FnMut(&PackedClick<'_>, &Sender<'_>),
    ) -> Result<(), FileError> {
        let (shard, home_shard) = (numbers::<UInt16Type>(rows, "shard")?, numbers::<UInt16Type>(rows, "home_shard")?);
        let wide = |name| numbers::<UInt64Type>(rows, name);
        let (offset, position) = (wide("log_offset")?, numbers::<UInt32Type>(rows, "position")?);
        let (arrivals, times) = (wide("arrival_ms")?, wide("event_time_ms")?);
        let (ids, campaigns, ads) = (wide("click_id")?, wide("campaign_id")?, wide("ad_id")?);
        let (evidence, costs) = (numbers::<UInt32Type>(rows, "evidence")?, numbers::<Int64Type>(rows, COST).ok());
        let tokens = rows.column_by_name(TOKEN).and_then(|column| column.as_binary_opt::<i32>());
        let views = VIEWS.map(|name| rows.column_by_name(name).and_then(|column| column.as_string_view_opt()));
        let labelled = |name| rows.column_by_name(name).and_then(|column| column.as_dictionary_opt::<Int32Type>());
        let mut is_robot =
            self.is_robot.of(labelled("user_agent"), "user_agent", |agent| self.agents.is_robot(agent))?;
        let parts = self.dimensions.iter_mut().zip(Dimension::ALL).map(|(labels, dimension)| {
            let name = dimension.name();
            labels.of(labelled(name), name, |text| Dimensions::part(dimension, text.as_bytes()))
        });
        let mut dimensions = parts.collect::<Result<Vec<_>, _>>()?;
        if self.texts.len() > TEXTS_KNOWN_MAX {
            self.texts.clear();
        }
        let sent = ["user_agent", "country"].map(|name| labelled(name)?.downcast_dict::<StringArray>());
        let mut user_sketch = Vec::new();
        let mut event_bytes = Vec::new();
        self.aside.rows_read += rows.num_rows() as u64;
        for row in 0..rows.num_rows() {
            if ids.is_null(row) {
                self.aside.malformed += 1;
                continue;
            }
            let texts = views.map(|view| view.filter(|view| view.is_valid(row)).map(|view| view.value(row)));
            let [source, event_id, user_id, ip_address, attributes, ad_text, campaign_text] =
                texts.map(Option::unwrap_or_default);
            let (event_time_ms, arrival_ms) = (times.value(row), arrivals.value(row));
            let names = [(campaigns.value(row), campaign_text), (ads.value(row), ad_text)];
            for (id, text) in names.into_iter().filter(|(id, text)| *id <= ID_MAX && !text.is_empty()) {
                let (known, first_ms) = self.texts.entry((campaigns.value(row), id)).or_default();
                if known != text.as_bytes() || arrival_ms < *first_ms {
                    (*known, *first_ms) = (text.into(), arrival_ms);
                    outputs.of((TEXTS, 0)).push(click_key(id), |fields| {
                        fields.number(arrival_ms);
                        fields.number(id);
                        fields.bytes(text.as_bytes());
                        fields.number(campaigns.value(row));
                    });
                }
            }
            let is_in_home_shard = home_shard.value(row) == shard.value(row);
            match self.rules.sets_aside_by(CopyFacts { is_in_home_shard, event_time_ms, arrival_ms, names }) {
                Some(CopyRole::Misrouted) => self.aside.misrouted += 1,
                Some(_) => self.aside.quarantined += 1,
                None => {
                    write_sketch(user_id, &mut user_sketch);
                    let (partition, click_id) = (ShardId(shard.value(row)), ids.value(row));
                    let publisher = &*publisher_of(attributes);
                    let click = PackedClick {
                        click_id,
                        place: Place {
                            partition,
                            generation,
                            offset: offset.value(row),
                            position: position.value(row),
                        },
                        campaign_id: names[0].0,
                        ad_id: names[1].0,
                        event_time_ms,
                        arrival_ms,
                        dimensions: dimensions.iter_mut().fold(Dimensions::NONE, |all, part| all.with(*part.at(row))),
                        signed_price: tokens.and_then(|tokens| SignedPrice::of_token(tokens.value(row))),
                        evidence: evidence.value(row),
                        is_robot: *is_robot.at(row),
                        suspected: observed(attributes),
                        is_anonymous: user_id.is_empty() && ip_address.is_empty(),
                        is_address_erased: texts[3].is_none(),
                        is_erased: texts[2].is_none(),
                        cost_micros: costs.filter(|costs| costs.is_valid(row)).map_or(0, |costs| costs.value(row)),
                        user_key: user_key_of_click(user_id, click_id),
                        user_sketch: &user_sketch,
                        source: source.as_bytes(),
                        event_id: EventId::of(event_id.as_bytes(), &mut event_bytes),
                        publisher: publisher.as_bytes(),
                        ad_text: ad_text.as_bytes(),
                    };
                    click.put(outputs.of((CLICKS, day_number(event_time_ms))));
                    let [user_agent, country] = sent
                        .map(|texts| texts.filter(|texts| texts.is_valid(row)).map_or("", |texts| texts.value(row)));
                    see(&click, &Sender { source, publisher, user_id, ip_address, user_agent, country, attributes });
                }
            }
        }
        self.days.extend(outputs.0.keys().filter(|(kind, _)| *kind == CLICKS).map(|(_, day)| day));
        Ok(())
    }
}

fn write_sketch(user_id: &str, bytes: &mut Vec<u8>) {
    let mut sketch = UserSketch::EMPTY;
    unique_user(user_id.as_bytes()).into_iter().for_each(|user| sketch.insert(user));
    bytes.clear();
    sketch.write_to(bytes);
}

/// Whether a row group may hold signed prices, by the statistics of its token column. Empty tokens and lease tokens
/// sort before all price tokens.
fn may_have_prices(rows: &RowGroupMetaData) -> bool {
    let tokens = rows.columns().iter().find(|column| column.column_descr().name() == TOKEN);
    let last = tokens.and_then(|tokens| tokens.statistics()?.max_bytes_opt());
    last.is_none_or(|last| last >= PRICE_TOKEN_PREFIX.as_bytes())
}

/// Chooses Arrow types with which texts are read without copying. Most already have a dictionary in the file.
fn without_copies(read: &ArrowReaderMetadata) -> Result<ArrowReaderMetadata, FileError> {
    let as_read = |field: &Arc<Field>| {
        let kind = match field.name().as_str() {
            name if VIEWS.contains(&name) => DataType::Utf8View,
            name if LABELS.contains(&name) => DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8)),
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
    use clicktally_proto::identity::shard_key::Partitioner;

    use super::*;
    use crate::records::Records;
    use crate::scan::{CellSums, each_click_id, put_copy};
    use crate::{RawRecord, Verdicts, encode};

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

    #[test]
    fn packed_copies_sum_to_cells_in_which_each_click_counts_once() {
        let (mut packer, mut outputs) = (ClickPacker::default(), Outputs::default());
        for rows in batches_to_pack(file()).unwrap() {
            packer.add(&rows.unwrap(), 0, &mut outputs).unwrap();
        }
        let (mut copies, mut sums) = (Records::default(), CellSums::default());
        each_click_id(outputs.of((CLICKS, 1)), &Verdicts::default(), &mut |of_id| {
            of_id.iter().for_each(|copy| put_copy(copy, false, &mut copies));
        });
        let mut sorted = copies.sorted();
        while let Some((key, copy)) = sorted.key().zip(sorted.next()) {
            let minute = crate::records::minute_of(key, clicktally_proto::event_time::Minute::of(DAY_MS));
            sums.add(crate::scan::ScannedCell::take_with(copy, minute, &|_, _, _| ()).0);
        }
        let cells = Vec::from_iter(sums.drain_sorted());
        let sum = |count: fn(&crate::scan::ScannedCell) -> u64| cells.iter().map(count).sum::<u64>();
        let counts = [sum(|cell| cell.clicks), sum(|cell| cell.duplicates), sum(|cell| cell.conflicts)];
        assert_eq!((packer.aside.rows_read, counts), (2_000, [1_000, 1_000, 100]));
    }
}

//! What a bill needs of a verdict, and how it is read from a file.

use arrow::array::{Array, ArrowPrimitiveType, AsArray, PrimitiveArray, StringArray};
use arrow::datatypes::{UInt32Type, UInt64Type};
use arrow::record_batch::RecordBatch;
use bytes::{Buf, BufMut, Bytes};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

use crate::file_error::FileError;

const COLUMNS: [&str; 7] =
    ["click_id", "event_time_ms", "traffic", "tier", "decided_at_ms", "click_campaign_id", "click_shard"];

/// A verdict that can change a bill, without its texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RankedVerdict {
    pub click_id: u64,
    pub campaign_id: Option<CampaignId>,
    pub shard: Option<u32>,
    pub event_time_ms: UnixMillis,
    pub traffic: TrafficClass,
    pub tier: VerdictTier,
    pub decided_at_ms: UnixMillis,
    /// Grows in the order of the log, and breaks ties.
    pub sequence: u64,
}

impl RankedVerdict {
    /// The size of what [`RankedVerdict::put`] writes.
    pub const BYTES: usize = 5 * 8 + 3 * 4 + 1;

    /// `None` for an observed mark: it changes no money, and hides no verdict that does.
    pub fn of(verdict: &Verdict, sequence: u64) -> Option<RankedVerdict> {
        (!verdict.is_observed() || is_broken("observed-mark-billed")).then(|| RankedVerdict {
            click_id: verdict.click_id,
            campaign_id: Some(verdict.campaign_id).filter(|id| *id != 0),
            shard: verdict.shard,
            event_time_ms: verdict.event_time_ms,
            traffic: verdict.traffic(),
            tier: verdict.tier(),
            decided_at_ms: verdict.decided_at_ms,
            sequence,
        })
    }

    /// The highest rank on a click counts.
    pub(super) fn rank(&self) -> ((VerdictTier, UnixMillis), u64) {
        if is_broken("first-verdict-stands") {
            return ((VerdictTier::Unspecified, 0), u64::MAX - self.sequence);
        }
        let is_promoted = self.tier == VerdictTier::Nightly && is_broken("nightly-billed-as-review");
        let tier = if is_promoted { VerdictTier::Review } else { self.tier };
        (Verdict::rank(tier, self.decided_at_ms), self.sequence)
    }

    /// Whether it applies to a click with its id. A campaign or a shard that it names must be the click's.
    fn applies_to(&self, campaign_id: CampaignId, shard: ShardId) -> bool {
        (self.campaign_id.is_none_or(|named| named == campaign_id) || is_broken("verdict-bills-other-campaign"))
            && self.shard.is_none_or(|named| named == u32::from(shard.0))
    }

    /// The one that counts for a click of this campaign and shard. All candidates have the click's id.
    pub fn in_force(
        candidates: impl Iterator<Item = RankedVerdict>,
        campaign_id: CampaignId,
        shard: ShardId,
    ) -> Option<RankedVerdict> {
        candidates.filter(|verdict| verdict.applies_to(campaign_id, shard)).max_by_key(RankedVerdict::rank)
    }

    /// Appends it in a form for temporary files, which may change with every build.
    pub fn put(&self, bytes: &mut Vec<u8>) {
        let campaign_id = self.campaign_id.unwrap_or(0);
        for number in [self.click_id, campaign_id, self.event_time_ms, self.decided_at_ms, self.sequence] {
            bytes.put_u64_le(number);
        }
        bytes.put_u32_le(self.shard.unwrap_or(0));
        bytes.put_u8(self.shard.is_some().into());
        bytes.put_i32_le(self.traffic.into());
        bytes.put_i32_le(self.tier.into());
    }

    /// The inverse of [`RankedVerdict::put`], for any number of verdicts.
    pub fn all_in(bytes: &[u8]) -> impl Iterator<Item = RankedVerdict> {
        bytes.chunks(RankedVerdict::BYTES).map(|mut bytes| {
            let [click_id, campaign_id, event_time_ms, decided_at_ms, sequence] = [(); 5].map(|()| bytes.get_u64_le());
            let (shard, has_shard) = (bytes.get_u32_le(), bytes.get_u8() != 0);
            RankedVerdict {
                click_id,
                campaign_id: Some(campaign_id).filter(|id| *id != 0),
                shard: has_shard.then_some(shard),
                event_time_ms,
                traffic: TrafficClass::try_from(bytes.get_i32_le()).unwrap_or(TrafficClass::Unspecified),
                tier: VerdictTier::try_from(bytes.get_i32_le()).unwrap_or(VerdictTier::Unspecified),
                decided_at_ms,
                sequence,
            }
        })
    }
}

/// The verdicts of a file, in batches. Its rows are numbered from `first_sequence`.
///
/// # Errors
/// `Parquet`, `Mistyped`: this is not a file of verdicts.
pub fn ranked_verdicts(
    content: Bytes,
    first_sequence: u64,
) -> Result<impl Iterator<Item = Result<Vec<RankedVerdict>, FileError>>, FileError> {
    let file = ParquetRecordBatchReaderBuilder::try_new(content)?;
    let columns = ProjectionMask::columns(file.parquet_schema(), COLUMNS);
    let mut sequence = first_sequence;
    Ok(file.with_projection(columns).build()?.map(move |rows| {
        let rows = rows?;
        let found = of_rows(&rows, sequence);
        sequence += rows.num_rows() as u64;
        found
    }))
}

fn of_rows(rows: &RecordBatch, first_sequence: u64) -> Result<Vec<RankedVerdict>, FileError> {
    let required = |name: &'static str| numbers::<UInt64Type>(rows, name)?.ok_or(FileError::Mistyped(name));
    let [click_id, event_time_ms, decided_at_ms] =
        [required("click_id")?, required("event_time_ms")?, required("decided_at_ms")?];
    let (traffic, tier) = (texts(rows, "traffic")?, texts(rows, "tier")?);
    let campaigns = numbers::<UInt64Type>(rows, "click_campaign_id")?;
    let shards = numbers::<UInt32Type>(rows, "click_shard")?;
    let verdict = |row: usize| {
        let verdict = Verdict {
            click_id: click_id.value(row),
            event_time_ms: event_time_ms.value(row),
            // A class or a tier that this build does not know counts for nothing.
            traffic: TrafficClass::parse(traffic.value(row))?.into(),
            tier: VerdictTier::parse(tier.value(row))?.into(),
            decided_at_ms: decided_at_ms.value(row),
            campaign_id: campaigns.filter(|column| column.is_valid(row)).map_or(0, |column| column.value(row)),
            shard: shards.filter(|column| column.is_valid(row)).map(|column| column.value(row)),
            ..Verdict::default()
        };
        RankedVerdict::of(&verdict, first_sequence + row as u64)
    };
    Ok((0..rows.num_rows()).filter(|row| click_id.is_valid(*row)).filter_map(verdict).collect())
}

/// `None`: the file has no such column.
fn numbers<'a, T: ArrowPrimitiveType>(
    rows: &'a RecordBatch,
    name: &'static str,
) -> Result<Option<&'a PrimitiveArray<T>>, FileError> {
    rows.column_by_name(name).map(|column| column.as_primitive_opt::<T>().ok_or(FileError::Mistyped(name))).transpose()
}

fn texts<'a>(rows: &'a RecordBatch, name: &'static str) -> Result<&'a StringArray, FileError> {
    rows.column_by_name(name).and_then(|column| column.as_string_opt::<i32>()).ok_or(FileError::Mistyped(name))
}

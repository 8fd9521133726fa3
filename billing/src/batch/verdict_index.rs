//! Verdicts that SQL looks up click by click. A join would compete with the query's sorts for their memory.

use std::fs::File;
use std::io::{Seek, Write};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array};
use arrow::datatypes::DataType;
use clicktally_archive_file::scan::IdentityPart;
use clicktally_archive_file::{RankedVerdict, Verdicts};
use clicktally_proto::identity::ids::{CampaignId, ClickId};
use clicktally_proto::identity::shard_key::{ShardId, salt};
use clicktally_proto::verdict::TrafficClass;
use datafusion::common::cast::{as_uint16_array, as_uint64_array};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};

/// A look-up reads about so many verdicts from the disk. Memory holds 24 bytes for them.
const VERDICTS_PER_PAGE: usize = 64;

/// The verdicts in force on the clicks of some shards.
#[derive(Debug)]
pub(super) enum VerdictIndex {
    Held(Verdicts),
    OnDisk(VerdictPages),
}

/// A temporary file. Each part of the click ids is sorted, and all verdicts with one id are in one page.
#[derive(Debug)]
pub(super) struct VerdictPages {
    file: File,
    /// The salt and the part, and their pages.
    parts: Vec<((u16, IdentityPart), Vec<Page>)>,
}

#[derive(Debug)]
struct Page {
    last_click_id: u64,
    offset: u64,
    bytes: usize,
}

impl VerdictPages {
    pub(super) fn create() -> std::io::Result<VerdictPages> {
        Ok(VerdictPages { file: tempfile::tempfile()?, parts: Vec::new() })
    }

    pub(super) fn add(&mut self, part: (u16, IdentityPart), verdicts: Verdicts) -> std::io::Result<()> {
        let (sorted, mut pages, mut bytes) = (verdicts.into_sorted(), Vec::new(), Vec::new());
        let mut ids = sorted.chunk_by(|one, next| one.click_id == next.click_id).peekable();
        while let Some(alike) = ids.next() {
            alike.iter().for_each(|verdict| verdict.put(&mut bytes));
            if bytes.len() >= VERDICTS_PER_PAGE * RankedVerdict::BYTES || ids.peek().is_none() {
                let offset = self.file.stream_position()?;
                pages.push(Page { last_click_id: alike[0].click_id, offset, bytes: bytes.len() });
                self.file.write_all(&bytes)?;
                bytes.clear();
            }
        }
        self.parts.push((part, pages));
        Ok(())
    }

    fn of(&self, click_id: u64, campaign_id: CampaignId, shard: ShardId) -> std::io::Result<Option<TrafficClass>> {
        let salt = salt(ClickId(click_id));
        let part = self.parts.iter().find(|((of_salt, part), _)| *of_salt == salt && part.holds(click_id));
        let page = part.and_then(|(_, pages)| pages.get(pages.partition_point(|page| page.last_click_id < click_id)));
        let Some(page) = page else { return Ok(None) };
        let mut bytes = vec![0; page.bytes];
        self.file.read_exact_at(&mut bytes, page.offset)?;
        let candidates = RankedVerdict::all_in(&bytes).filter(|verdict| verdict.click_id == click_id);
        Ok(RankedVerdict::in_force(candidates, campaign_id, shard).map(|verdict| verdict.traffic))
    }
}

impl VerdictIndex {
    /// `verdict_on(click_id, campaign_id, shard)`: 0 is valid, 1 invalid by rules, 2 invalid by an analysis, and null
    /// no verdict.
    pub(super) fn into_function(self) -> ScalarUDF {
        let of_rows = move |arguments: &[ColumnarValue]| Ok(ColumnarValue::Array(self.of_columns(arguments)?));
        let arguments = vec![DataType::UInt64, DataType::UInt64, DataType::UInt16];
        create_udf("verdict_on", arguments, DataType::Int64, Volatility::Immutable, Arc::new(of_rows))
    }

    fn of_columns(&self, arguments: &[ColumnarValue]) -> Result<ArrayRef, DataFusionError> {
        let arrays = ColumnarValue::values_to_arrays(arguments)?;
        let [ids, campaigns, shards] = &arrays[..] else {
            return Err(DataFusionError::Internal("verdict_on takes three columns".to_owned()));
        };
        let (ids, campaigns, shards) = (as_uint64_array(ids)?, as_uint64_array(campaigns)?, as_uint16_array(shards)?);
        let of_row = |row: usize| -> std::io::Result<Option<i64>> {
            let (id, campaign_id, shard) = (ids.value(row), campaigns.value(row), ShardId(shards.value(row)));
            let class = match self {
                VerdictIndex::Held(verdicts) => verdicts.of(id, campaign_id, shard),
                VerdictIndex::OnDisk(pages) => pages.of(id, campaign_id, shard)?,
            };
            Ok(class.map(|class| match class {
                TrafficClass::Valid => 0,
                TrafficClass::SophisticatedInvalid => 2,
                _ => 1,
            }))
        };
        Ok(Arc::new((0..ids.len()).map(of_row).collect::<std::io::Result<Int64Array>>()?))
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::verdict::{Verdict, VerdictTier};

    use super::*;

    #[test]
    fn pages_answer_as_the_table_that_they_were_made_of() {
        // Foreign ids with the salt 0. Three verdicts on each, so that an id would straddle the end of a page.
        let id = |number: u64| (1 << 63) | (number << 4);
        let mut verdicts = Verdicts::default();
        for number in (2..400).step_by(2) {
            for (campaign_id, traffic) in (1..).zip(TrafficClass::ALL) {
                let (traffic, tier) = (traffic.into(), VerdictTier::Scoring.into());
                let verdict = Verdict { click_id: id(number), campaign_id, traffic, tier, ..Verdict::default() };
                verdicts.note(RankedVerdict::of(&verdict, number + campaign_id).unwrap());
            }
        }
        let mut pages = VerdictPages::create().unwrap();
        pages.add((0, IdentityPart::default()), verdicts.clone()).unwrap();
        assert!(pages.parts[0].1.len() > 5);
        for (id, campaign_id) in (0..402).flat_map(|number| (1..=4).map(move |campaign| (id(number), campaign))) {
            assert_eq!(pages.of(id, campaign_id, ShardId(0)).unwrap(), verdicts.of(id, campaign_id, ShardId(0)));
        }
    }
}

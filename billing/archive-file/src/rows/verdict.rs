//! A row of a file of verdicts.

use arrow_array::RecordBatch;
use arrow_array::types::{UInt32Type, UInt64Type};
use clicktally_proto::verdict::{TrafficClass, VerdictTier};

use super::columns::{Numbers, Texts};
use crate::file_error::FileError;
use crate::ranked_verdict::RankedVerdict;

#[derive(Debug, Clone, Copy)]
pub struct ArchivedVerdict<'a> {
    pub ranked: RankedVerdict,
    pub reason: &'a str,
    pub judge: &'a str,
    pub click_offset: Option<u64>,
}

pub(super) struct VerdictColumns<'a> {
    click_id: Numbers<'a, UInt64Type>,
    campaign_id: Numbers<'a, UInt64Type>,
    shard: Numbers<'a, UInt32Type>,
    event_time_ms: Numbers<'a, UInt64Type>,
    decided_at_ms: Numbers<'a, UInt64Type>,
    traffic: Texts<'a>,
    tier: Texts<'a>,
    reason: Texts<'a>,
    judge: Texts<'a>,
    click_offset: Numbers<'a, UInt64Type>,
}

impl<'a> VerdictColumns<'a> {
    pub(super) fn of(rows: &'a RecordBatch) -> Result<VerdictColumns<'a>, FileError> {
        Ok(VerdictColumns {
            click_id: Numbers::required(rows, "click_id")?,
            campaign_id: Numbers::of(rows, "click_campaign_id")?,
            shard: Numbers::of(rows, "click_shard")?,
            event_time_ms: Numbers::required(rows, "event_time_ms")?,
            decided_at_ms: Numbers::required(rows, "decided_at_ms")?,
            traffic: Texts::required(rows, "traffic")?,
            tier: Texts::required(rows, "tier")?,
            reason: Texts::of(rows, "reason")?,
            judge: Texts::of(rows, "judge")?,
            click_offset: Numbers::of(rows, "click_offset")?,
        })
    }

    /// `None`: the record is malformed, or has a class or a tier that this build does not know.
    pub(super) fn at(&self, row: usize, sequence: u64) -> Option<ArchivedVerdict<'a>> {
        let ranked = RankedVerdict {
            click_id: self.click_id.get(row)?,
            campaign_id: self.campaign_id.get(row).filter(|id| *id != 0),
            shard: self.shard.get(row),
            event_time_ms: self.event_time_ms.at(row),
            traffic: TrafficClass::parse(self.traffic.at(row))?,
            tier: VerdictTier::parse(self.tier.at(row))?,
            decided_at_ms: self.decided_at_ms.at(row),
            sequence,
        };
        Some(ArchivedVerdict {
            ranked,
            reason: self.reason.at(row),
            judge: self.judge.at(row),
            click_offset: self.click_offset.get(row),
        })
    }
}

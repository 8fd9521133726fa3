//! A row of a file of clicks.

use arrow_array::RecordBatch;
use arrow_array::types::{Int64Type, UInt16Type, UInt32Type, UInt64Type};
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::shard_key::ShardId;

use super::columns::{Binaries, Numbers, Texts};
use crate::file_error::FileError;

/// One copy of a click. The other fields mean what they mean in a [`Click`].
#[derive(Clone, Copy, Default)]
pub struct ArchivedClick<'a> {
    /// The shard that counts the click.
    pub home_shard: ShardId,
    /// An erasure or an expiry has removed its user id or its address.
    pub is_erased: bool,
    pub click_id: u64,
    pub campaign_id: u64,
    pub ad_id: u64,
    pub event_time_ms: u64,
    pub ingest_time_ms: u64,
    pub cost_per_click_micros: i64,
    pub evidence: u32,
    pub impression_token: &'a [u8],
    pub event_id: &'a str,
    pub source: &'a str,
    pub user_id: &'a str,
    pub ip_address: &'a str,
    pub user_agent: &'a str,
    pub device_type: &'a str,
    pub country: &'a str,
    pub region: &'a str,
    pub ad_format: &'a str,
    pub ad_text: &'a str,
    pub campaign_text: &'a str,
    pub attributes: &'a str,
}

impl ArchivedClick<'_> {
    pub fn to_click(self) -> Click {
        Click {
            click_id: self.click_id,
            campaign_id: self.campaign_id,
            ad_id: self.ad_id,
            event_time_ms: self.event_time_ms,
            ingest_time_ms: self.ingest_time_ms,
            cost_per_click_micros: self.cost_per_click_micros,
            evidence: self.evidence,
            impression_token: self.impression_token.to_owned(),
            event_id: self.event_id.to_owned(),
            source: self.source.to_owned(),
            user_id: self.user_id.to_owned(),
            ip_address: self.ip_address.to_owned(),
            user_agent: self.user_agent.to_owned(),
            device_type: self.device_type.to_owned(),
            country: self.country.to_owned(),
            region: self.region.to_owned(),
            ad_format: self.ad_format.to_owned(),
            ad_text: self.ad_text.to_owned(),
            campaign_text: self.campaign_text.to_owned(),
            attributes: self.attributes.to_owned(),
        }
    }
}

pub(super) struct ClickColumns<'a> {
    home_shard: Numbers<'a, UInt16Type>,
    click_id: Numbers<'a, UInt64Type>,
    campaign_id: Numbers<'a, UInt64Type>,
    ad_id: Numbers<'a, UInt64Type>,
    event_time_ms: Numbers<'a, UInt64Type>,
    ingest_time_ms: Numbers<'a, UInt64Type>,
    cost_per_click_micros: Numbers<'a, Int64Type>,
    evidence: Numbers<'a, UInt32Type>,
    impression_token: Binaries<'a>,
    raw: Binaries<'a>,
    event_id: Texts<'a>,
    source: Texts<'a>,
    user_id: Texts<'a>,
    ip_address: Texts<'a>,
    user_agent: Texts<'a>,
    device_type: Texts<'a>,
    country: Texts<'a>,
    region: Texts<'a>,
    ad_format: Texts<'a>,
    ad_text: Texts<'a>,
    campaign_text: Texts<'a>,
    attributes: Texts<'a>,
}

impl<'a> ClickColumns<'a> {
    pub(super) fn of(rows: &'a RecordBatch) -> Result<ClickColumns<'a>, FileError> {
        Ok(ClickColumns {
            home_shard: Numbers::required(rows, "home_shard")?,
            click_id: Numbers::required(rows, "click_id")?,
            campaign_id: Numbers::required(rows, "campaign_id")?,
            ad_id: Numbers::required(rows, "ad_id")?,
            event_time_ms: Numbers::required(rows, "event_time_ms")?,
            ingest_time_ms: Numbers::required(rows, "ingest_time_ms")?,
            evidence: Numbers::required(rows, "evidence")?,
            cost_per_click_micros: Numbers::of(rows, "cost_per_click_micros")?,
            impression_token: Binaries::of(rows, "impression_token")?,
            raw: Binaries::of(rows, "raw")?,
            event_id: Texts::of(rows, "event_id")?,
            source: Texts::of(rows, "source")?,
            user_id: Texts::of(rows, "user_id")?,
            ip_address: Texts::of(rows, "ip_address")?,
            user_agent: Texts::of(rows, "user_agent")?,
            device_type: Texts::of(rows, "device_type")?,
            country: Texts::of(rows, "country")?,
            region: Texts::of(rows, "region")?,
            ad_format: Texts::of(rows, "ad_format")?,
            ad_text: Texts::of(rows, "ad_text")?,
            campaign_text: Texts::of(rows, "campaign_text")?,
            attributes: Texts::of(rows, "attributes")?,
        })
    }

    /// The click in a row, or the raw bytes if its record is malformed.
    pub(super) fn at(&self, row: usize) -> Result<ArchivedClick<'a>, &'a [u8]> {
        Ok(ArchivedClick {
            click_id: self.click_id.get(row).ok_or_else(|| self.raw.get(row).unwrap_or_default())?,
            home_shard: ShardId(self.home_shard.at(row)),
            is_erased: self.user_id.is_null(row) || self.ip_address.is_null(row),
            impression_token: self.impression_token.get(row).unwrap_or_default(),
            campaign_id: self.campaign_id.at(row),
            ad_id: self.ad_id.at(row),
            event_time_ms: self.event_time_ms.at(row),
            ingest_time_ms: self.ingest_time_ms.at(row),
            cost_per_click_micros: self.cost_per_click_micros.at(row),
            evidence: self.evidence.at(row),
            event_id: self.event_id.at(row),
            source: self.source.at(row),
            user_id: self.user_id.at(row),
            ip_address: self.ip_address.at(row),
            user_agent: self.user_agent.at(row),
            device_type: self.device_type.at(row),
            country: self.country.at(row),
            region: self.region.at(row),
            ad_format: self.ad_format.at(row),
            ad_text: self.ad_text.at(row),
            campaign_text: self.campaign_text.at(row),
            attributes: self.attributes.at(row),
        })
    }
}

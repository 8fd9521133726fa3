//! Counts of impressions in memory, and as the tuples of a file. Pure.

use std::collections::BTreeMap;

use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::{AdId, CampaignId};

use crate::binary_copy::Fields;
use crate::error::DatabaseError;
use crate::reports::files::{FileRows, Kind};
use crate::reports::rules::report_parts::HOUR_MINUTES;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CountKey {
    pub campaign: TextId,
    pub ad: TextId,
    /// The first minute of an hour of UTC.
    pub hour: Minute,
    /// The publisher's name; empty if there is none.
    pub publisher: String,
}

pub type Counts = BTreeMap<CountKey, u64>;

pub fn hour_of(time_ms: UnixMillis) -> Minute {
    let Minute(minute) = Minute::of(time_ms);
    Minute(minute - minute % HOUR_MINUTES)
}

/// A row of [`Kind::Impressions`].
#[derive(Debug, Clone, Copy)]
pub struct CountRow<'a> {
    pub campaign_id: CampaignId,
    pub ad_id: AdId,
    pub hour: Minute,
    /// The string ids of the campaign and, in the next field, the ad. Empty for a numeric id.
    pub campaign_text: &'a str,
    pub ad_text: &'a str,
    pub publisher: &'a str,
    /// Below zero only where an import has lowered a count.
    pub impressions: i64,
}

impl<'a> CountRow<'a> {
    pub(super) fn of(key: &'a CountKey, impressions: u64) -> CountRow<'a> {
        CountRow {
            campaign_id: key.campaign.id,
            ad_id: key.ad.id,
            hour: key.hour,
            campaign_text: &key.campaign.text,
            ad_text: &key.ad.text,
            publisher: &key.publisher,
            impressions: i64::try_from(impressions).unwrap_or(i64::MAX),
        }
    }

    pub fn all_in(tuples: &'a [u8]) -> impl Iterator<Item = CountRow<'a>> {
        Fields::of_tuples(tuples).map(|mut fields| CountRow {
            campaign_id: fields.bigint().cast_unsigned(),
            ad_id: fields.bigint().cast_unsigned(),
            hour: fields.minute(),
            campaign_text: fields.text(),
            ad_text: fields.text(),
            publisher: fields.text(),
            impressions: fields.bigint(),
        })
    }
}

pub(super) fn file_rows(counts: &Counts) -> Result<FileRows, DatabaseError> {
    let mut rows = FileRows::new(Kind::Impressions);
    for row in counts.iter().map(|(key, count)| CountRow::of(key, *count)) {
        let fields = rows.begin_row(row.campaign_id);
        fields.counts([row.campaign_id, row.ad_id])?;
        fields.timestamptz(row.hour.start_ms())?;
        [row.campaign_text, row.ad_text, row.publisher].into_iter().for_each(|text| fields.text(text));
        fields.int8(row.impressions);
    }
    Ok(rows)
}

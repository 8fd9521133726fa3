//! Encodes clicks as a record of the raw log.

use prost::Message;

use crate::click::columns::{ROWS_FIELD, write_columns};
use crate::click::record::{CLICKS_PER_RECORD_MAX, COLUMN_BYTES_MAX, Click};

/// What a click commonly takes in columns besides its texts.
const OTHER_BYTES: usize = 32;

/// Encodes clicks of one partition as the smallest suitable record: a bare `Click`, or a `ClickBatch` of columns. Where
/// the texts are too long for columns, it is a `ClickBatch` of rows.
///
/// Panics without clicks, or with more than [`CLICKS_PER_RECORD_MAX`].
pub fn encode_record(clicks: &[Click]) -> Vec<u8> {
    assert!(!clicks.is_empty() && clicks.len() <= CLICKS_PER_RECORD_MAX, "readers refuse any other number of clicks");
    if let [click] = clicks {
        return encode_single(click);
    }
    let text_bytes: usize = clicks.iter().map(Click::text_bytes).sum();
    if text_bytes > COLUMN_BYTES_MAX {
        return encode_rows(clicks);
    }
    let mut record = Vec::with_capacity(text_bytes + OTHER_BYTES * (clicks.len() + 2));
    write_columns(clicks, &mut record);
    record
}

/// The bytes of [`Click::recorded`], without a copy of every text: an id that has a text is cut out.
fn encode_single(click: &Click) -> Vec<u8> {
    let bytes = |tag: u32, id: u64| if id == 0 { 0 } else { prost::encoding::uint64::encoded_len(tag, &id) };
    // The ids are the first three fields.
    let campaign_at = bytes(1, click.click_id);
    let ad_at = campaign_at + bytes(2, click.campaign_id);
    let mut record = click.encode_to_vec();
    if !click.ad_text.is_empty() {
        record.drain(ad_at..ad_at + bytes(3, click.ad_id));
    }
    if !click.campaign_text.is_empty() {
        record.drain(campaign_at..ad_at);
    }
    debug_assert_eq!(record, click.recorded().encode_to_vec());
    record
}

/// The packed form of before there were columns. Readers still take it.
pub(crate) fn encode_rows(clicks: &[Click]) -> Vec<u8> {
    let mut record = Vec::new();
    clicks.iter().for_each(|click| prost::encoding::message::encode(ROWS_FIELD, &*click.recorded(), &mut record));
    record
}

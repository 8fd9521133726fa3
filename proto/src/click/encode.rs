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
        return click.recorded().encode_to_vec();
    }
    let text_bytes: usize = clicks.iter().map(Click::text_bytes).sum();
    if text_bytes > COLUMN_BYTES_MAX {
        return encode_rows(clicks);
    }
    let mut record = Vec::with_capacity(text_bytes + OTHER_BYTES * (clicks.len() + 2));
    write_columns(clicks, &mut record);
    record
}

/// The packed form of before there were columns. Readers still take it.
pub(crate) fn encode_rows(clicks: &[Click]) -> Vec<u8> {
    let mut record = Vec::new();
    clicks.iter().for_each(|click| prost::encoding::message::encode(ROWS_FIELD, &*click.recorded(), &mut record));
    record
}

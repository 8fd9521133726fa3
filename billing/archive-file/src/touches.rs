//! Touches: the valid clicks of a day, with only the numbers that attribution needs. The format is internal: the files
//! are derived from the archive, and are made again when they are missing.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, UInt64Array};
use arrow::datatypes::UInt64Type;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use foldhash::fast::FixedState;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::basic::Encoding;
use parquet::file::properties::WriterProperties;
use twox_hash::XxHash64;

use crate::file_error::FileError;

/// In the order of the fields of [`Touch`].
pub const TOUCH_COLUMNS: [&str; 6] = ["advertiser_id", "user_key", "event_time_ms", "click_id", "campaign_id", "ad_id"];
pub const TOUCHES_FOLDER: &str = "touches";
const ROWS_PER_BATCH: usize = 8_192;

/// Touches sort into paths: by advertiser and user, then by time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Touch {
    pub advertiser_id: u64,
    /// Pseudonymous: see [`user_key`].
    pub user_key: u64,
    pub event_time_ms: u64,
    pub click_id: u64,
    pub campaign_id: u64,
    pub ad_id: u64,
}

/// A hash of a user id. It also decides which users are in the sample, so it never changes.
pub fn user_key(user_id: &str) -> u64 {
    XxHash64::oneshot(1, user_id.as_bytes())
}

/// A click without a user id is a user of its own.
pub(crate) fn user_key_of_click(user_id: &str, click_id: u64) -> u64 {
    if user_id.is_empty() { XxHash64::oneshot(2, &click_id.to_le_bytes()) } else { user_key(user_id) }
}

/// Bit-packed and not compressed: each file is read on 31 nights, and hashes do not compress.
///
/// # Errors
/// `Parquet`.
pub fn encode_touches(touches: &[Touch]) -> Result<Vec<u8>, FileError> {
    let columns = TOUCH_COLUMNS.into_iter().enumerate().map(|(place, name)| {
        let values = touches.iter().map(|touch| {
            [touch.advertiser_id, touch.user_key, touch.event_time_ms, touch.click_id, touch.campaign_id, touch.ad_id]
                [place]
        });
        (name, Arc::new(UInt64Array::from_iter_values(values)) as ArrayRef, false)
    });
    let rows = RecordBatch::try_from_iter_with_nullable(columns)?;
    let properties = WriterProperties::builder()
        .set_column_dictionary_enabled("user_key".into(), false)
        .set_column_dictionary_enabled("click_id".into(), false)
        .set_column_dictionary_enabled("event_time_ms".into(), false)
        .set_column_encoding("event_time_ms".into(), Encoding::DELTA_BINARY_PACKED);
    let mut writer = ArrowWriter::try_new(Vec::new(), rows.schema(), Some(properties.build()))?;
    writer.write(&rows)?;
    Ok(writer.into_inner()?)
}

/// Which touches to read: those that meet any of the three conditions.
#[derive(Debug, Clone, Default)]
pub struct TouchSearch {
    pub user_keys: HashSet<u64, FixedState>,
    pub click_ids: HashSet<u64, FixedState>,
    /// A sample of users: the keys below this one.
    pub user_keys_below: u64,
}

impl TouchSearch {
    /// # Errors
    /// `Parquet`, `Mistyped`: this is no file of touches.
    pub fn find_in(&self, content: Bytes) -> Result<Vec<Touch>, FileError> {
        let mut found = Vec::new();
        for rows in ParquetRecordBatchReaderBuilder::try_new(content)?.with_batch_size(ROWS_PER_BATCH).build()? {
            let rows = rows?;
            let mut columns: [&[u64]; 6] = [&[]; 6];
            for (column, name) in columns.iter_mut().zip(TOUCH_COLUMNS) {
                let numbers = rows.column_by_name(name).and_then(|numbers| numbers.as_primitive_opt::<UInt64Type>());
                *column = &numbers.ok_or(FileError::Mistyped(name))?.values()[..];
            }
            let [advertisers, users, times, clicks, campaigns, ads] = columns;
            for (row, (&user_key, &click_id)) in users.iter().zip(clicks).enumerate() {
                if user_key < self.user_keys_below
                    || self.user_keys.contains(&user_key)
                    || self.click_ids.contains(&click_id)
                {
                    found.push(Touch {
                        advertiser_id: advertisers[row],
                        user_key,
                        event_time_ms: times[row],
                        click_id,
                        campaign_id: campaigns[row],
                        ad_id: ads[row],
                    });
                }
            }
        }
        Ok(found)
    }
}

/// Whether a file of the archive holds touches.
pub fn is_file_of_touches(name: &str) -> bool {
    name.split('/').next() == Some(TOUCHES_FOLDER) && name.ends_with(".parquet")
}

/// How many touches of a file belong to these users. A search for text misses them, because they hold a hash.
///
/// # Errors
/// `Parquet`; `Mistyped`.
pub fn touches_of_users(content: Bytes, user_ids: &[String]) -> Result<u64, FileError> {
    let user_keys = user_ids.iter().map(|user_id| user_key(user_id)).collect();
    Ok(TouchSearch { user_keys, ..TouchSearch::default() }.find_in(content)?.len() as u64)
}

//! Touches: the valid clicks of a day, with only the numbers that attribution needs. The format is internal: the files
//! are derived from the archive, and are made again when they are missing.
//!
//! A file holds each user's hash encrypted with the installation's key. Reading decrypts it, so neither the sample nor
//! any other result depends on that key.

use std::collections::HashSet;
use std::hash::Hasher;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::UInt64Type;
use arrow_array::{ArrayRef, RecordBatch, UInt64Array};
use bytes::Bytes;
use clicktally_privacy::SubjectKey;
use clicktally_proto::click::shared_id::is_placeholder;
use foldhash::fast::FixedState;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::basic::Encoding;
use parquet::file::properties::WriterProperties;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;
use twox_hash::XxHash64;

use crate::file_error::FileError;

/// The columns of a file of touches, in the order of the fields of [`Touch`].
pub const TOUCH_COLUMNS: [&str; 6] = ["advertiser_id", "user_key", "event_time_ms", "click_id", "campaign_id", "ad_id"];
pub const TOUCHES_FOLDER: &str = "touches";
const ROWS_PER_BATCH: usize = 8_192;
/// Four rounds make a strong pseudorandom permutation (Luby and Rackoff, 1988).
const FEISTEL_ROUNDS: [u8; 4] = [0, 1, 2, 3];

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

/// The user key of a click. A click without a user id, or with a placeholder, counts as a separate user.
pub(crate) fn user_key_of_click(user_id: &str, click_id: u64) -> u64 {
    if is_placeholder(user_id.as_bytes()) { XxHash64::oneshot(2, &click_id.to_le_bytes()) } else { user_key(user_id) }
}

/// Encrypts the keys of users: a Feistel network over SipHash.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(from = "[u8; 16]", into = "[u8; 16]")]
pub struct UserCipher(pub SubjectKey);

impl From<[u8; 16]> for UserCipher {
    fn from(key: [u8; 16]) -> UserCipher {
        UserCipher(SubjectKey(key))
    }
}

impl From<UserCipher> for [u8; 16] {
    fn from(cipher: UserCipher) -> [u8; 16] {
        cipher.0.0
    }
}

impl UserCipher {
    pub fn encrypt(&self, user_key: u64) -> u64 {
        self.permute(user_key, FEISTEL_ROUNDS.into_iter())
    }

    fn decrypt(&self, stored: u64) -> u64 {
        self.permute(stored, FEISTEL_ROUNDS.into_iter().rev())
    }

    fn permute(&self, block: u64, rounds: impl Iterator<Item = u8>) -> u64 {
        let round = |block: u64, round: u8| {
            let mut hasher = SipHasher24::new_with_key(&self.0.0);
            // Domain separation: the hashes of privacy subjects use the same key, but begin with other letters.
            hasher.write(&[b't', round]);
            hasher.write(&block.to_le_bytes()[..4]);
            block.rotate_left(32) ^ (hasher.finish() >> 32)
        };
        rounds.fold(block, round).rotate_left(32)
    }
}

/// Encodes touches as Parquet, bit-packed but not compressed: each file is read on 31 nights, and hashes do not
/// compress. The user keys must already be encrypted.
///
/// # Errors
/// `Parquet`.
pub fn encode_touches(touches: &[Touch]) -> Result<Vec<u8>, FileError> {
    let columns = TOUCH_COLUMNS.into_iter().enumerate().map(|(place, name)| {
        let values = touches.iter().map(|touch| {
            let Touch { advertiser_id, user_key, event_time_ms, click_id, campaign_id, ad_id } = *touch;
            [advertiser_id, user_key, event_time_ms, click_id, campaign_id, ad_id][place]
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
    pub cipher: UserCipher,
    /// The wanted user keys, encrypted so that only matching rows need decrypting.
    pub stored_user_keys: HashSet<u64, FixedState>,
    pub click_ids: HashSet<u64, FixedState>,
    /// A sample of users: the keys below this one.
    pub user_keys_below: u64,
}

impl TouchSearch {
    /// # Errors
    /// `Parquet` or `Mistyped` if this is not a file of touches.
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
            for (row, (&stored, &click_id)) in users.iter().zip(clicks).enumerate() {
                if (self.user_keys_below > 0 && self.cipher.decrypt(stored) < self.user_keys_below)
                    || self.stored_user_keys.contains(&stored)
                    || self.click_ids.contains(&click_id)
                {
                    found.push(Touch {
                        advertiser_id: advertisers[row],
                        user_key: self.cipher.decrypt(stored),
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
/// Files of earlier releases, which are not encrypted, are searched too.
///
/// # Errors
/// `Parquet`; `Mistyped`.
pub fn touches_of_users(content: Bytes, user_ids: &[String], cipher: UserCipher) -> Result<u64, FileError> {
    let user_keys = user_ids.iter().map(|user_id| user_key(user_id));
    let stored_user_keys = user_keys.flat_map(|key| [cipher.encrypt(key), key]).collect();
    Ok(TouchSearch { cipher, stored_user_keys, ..TouchSearch::default() }.find_in(content)?.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_found_only_with_the_key_and_the_sample_does_not_depend_on_it() {
        let touch = |click_id: u64| {
            let user_key = user_key(&format!("user-{click_id}"));
            Touch { advertiser_id: 1, user_key, event_time_ms: 2, click_id, campaign_id: 3, ad_id: 4 }
        };
        let mut touches: Vec<Touch> = (0..100).map(touch).collect();
        let cipher = UserCipher(SubjectKey([7; 16]));
        let stored = touches.iter().map(|touch| Touch { user_key: cipher.encrypt(touch.user_key), ..*touch });
        let file = Bytes::from(encode_touches(&Vec::from_iter(stored)).unwrap());
        let found = |cipher| touches_of_users(file.clone(), &["user-42".to_owned()], cipher).unwrap();
        assert_eq!([cipher, UserCipher::default()].map(found), [1, 0]);
        let sample = TouchSearch { cipher, user_keys_below: u64::MAX / 3, ..TouchSearch::default() };
        touches.retain(|touch| touch.user_key < u64::MAX / 3);
        assert_eq!(sample.find_in(file).unwrap(), touches);
    }

    #[test]
    fn clicks_that_share_a_placeholder_are_different_users() {
        let is_one_user = |user_id| user_key_of_click(user_id, 1) == user_key_of_click(user_id, 2);
        assert_eq!(["ann", "${USER_ID}"].map(is_one_user), [true, false]);
    }
}

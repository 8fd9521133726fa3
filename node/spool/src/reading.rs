//! Reads a file of a spool from outside its node.

use crate::frames::decode;

/// The records of the raw log that can be read from the file.
pub fn records_of(file: &[u8]) -> Vec<Vec<u8>> {
    decode(file).records.into_iter().map(|record| record.value).collect()
}

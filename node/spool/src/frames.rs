//! Records as bytes of a file. Pure.
//!
//! Each is `length u32 LE ‖ !length u32 LE ‖ frame of the codec`. The second length tells a write that was cut off,
//! which was never acknowledged, from a damaged length. It also lets a reader find the next record behind damage.

use clicktally_proto::click_log::{OutRecord, RAW_CLICKS};
use clicktally_proto::codec::{self, CodecError};
use serde_bytes::{ByteBuf, Bytes};

const HEADER_BYTES: usize = 8;

pub(crate) fn encode(records: &[OutRecord]) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::new();
    for OutRecord { topic, partition, key, value } in records {
        assert_eq!(*topic, RAW_CLICKS, "only clicks wait in the spool");
        let frame = codec::encode(&(partition, Bytes::new(key), Bytes::new(value)))?;
        let length = u32::try_from(frame.len()).map_err(|_| CodecError::TooLong(frame.len()))?;
        bytes.extend(length.to_le_bytes());
        bytes.extend((!length).to_le_bytes());
        bytes.extend(frame);
    }
    Ok(bytes)
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Decoded {
    pub(crate) records: Vec<OutRecord>,
    /// Some bytes are no record, and no cut-off end either. They may have been acknowledged.
    pub(crate) is_damaged: bool,
}

/// Every record that can be read, in order.
pub(crate) fn decode(mut bytes: &[u8]) -> Decoded {
    let mut decoded = Decoded::default();
    while let Some((&[a, b, c, d, ref check @ ..], rest)) = bytes.split_first_chunk::<HEADER_BYTES>() {
        let length = u32::from_le_bytes([a, b, c, d]);
        let is_header = *check == (!length).to_le_bytes();
        match rest.split_at_checked(length as usize) {
            Some((frame, behind)) if is_header => {
                if let Ok((partition, key, value)) = codec::decode::<(_, ByteBuf, ByteBuf)>(frame) {
                    let (key, value) = (key.into_vec(), value.into_vec());
                    decoded.records.push(OutRecord { topic: RAW_CLICKS, partition, key, value });
                    bytes = behind;
                    continue;
                }
            }
            // Inside a damaged record, bytes may only look like a header.
            None if is_header && !decoded.is_damaged => break,
            _ => {}
        }
        decoded.is_damaged = true;
        bytes = &bytes[1..];
    }
    decoded
}

//! Checksums inside a Parquet file, so that a reader can check the ranges that it fetches. Pure.
//!
//! The seal lies between the last row group and the footer, where other readers of Parquet do not look:
//!
//! ```text
//! row groups | CRC-32C of each block: u32 | bytes before the seal: u64 | CRC-32C of the seal and the footer: u32 | MAGIC
//! footer | bytes of the footer: u32 | "PAR1"
//! ```

use std::ops::Range;

use bytes::Bytes;

const BLOCK_BYTES: usize = 8 << 10;
const MAGIC: &[u8; 4] = b"CTS1";
/// The length of the footer, and Parquet's magic.
const END_BYTES: usize = 8;

/// Divides the end of a file where its footer begins.
fn split_footer(tail: &[u8]) -> Option<(&[u8], &[u8])> {
    let length = u32::from_le_bytes(*tail.last_chunk::<END_BYTES>()?.first_chunk()?) as usize;
    tail.split_at_checked(tail.len().checked_sub(length + END_BYTES)?)
}

pub(super) fn sealed(file: &[u8]) -> Vec<u8> {
    let (rows, footer) = split_footer(file).expect("a Parquet file ends with its footer");
    let mut seal = Vec::from_iter(rows.chunks(BLOCK_BYTES).flat_map(|block| crc32c::crc32c(block).to_le_bytes()));
    seal.extend((rows.len() as u64).to_le_bytes());
    let sum = crc32c::crc32c_append(crc32c::crc32c(&seal), footer);
    [rows, &seal, &sum.to_le_bytes(), MAGIC, footer].concat()
}

pub(super) struct Seal {
    sums: Vec<u32>,
    rows_bytes: u64,
    /// Parquet's metadata.
    pub(super) footer: Bytes,
}

impl Seal {
    /// `None`: the file was written before there were seals, is damaged, or has a longer end than this `tail`.
    pub(super) fn in_tail(tail: &Bytes) -> Option<Seal> {
        let (before, footer) = split_footer(tail)?;
        let (seal, sum) = before.strip_suffix(MAGIC)?.split_last_chunk()?;
        let (sums, rows_bytes) = seal.split_last_chunk()?;
        let rows_bytes = u64::from_le_bytes(*rows_bytes);
        let start =
            sums.len().checked_sub(size_of::<u32>() * usize::try_from(rows_bytes).ok()?.div_ceil(BLOCK_BYTES))?;
        (crc32c::crc32c_append(crc32c::crc32c(&seal[start..]), footer) == u32::from_le_bytes(*sum)).then(|| Seal {
            sums: sums[start..].as_chunks().0.iter().copied().map(u32::from_le_bytes).collect(),
            rows_bytes,
            footer: tail.slice_ref(&footer[..footer.len() - END_BYTES]),
        })
    }

    /// The whole blocks that hold a range.
    pub(super) fn blocks_around(&self, range: &Range<u64>) -> Range<u64> {
        let block = BLOCK_BYTES as u64;
        range.start / block * block..range.end.next_multiple_of(block).min(self.rows_bytes)
    }

    /// Cuts a range out of its [`Seal::blocks_around`]. `None`: they are damaged.
    pub(super) fn checked(&self, range: &Range<u64>, blocks: &Bytes) -> Option<Bytes> {
        let around = self.blocks_around(range);
        let sums = self.sums.get(around.start as usize / BLOCK_BYTES..(around.end as usize).div_ceil(BLOCK_BYTES))?;
        let within = (range.start - around.start) as usize..(range.end - around.start) as usize;
        let is_whole =
            within.end <= blocks.len() && blocks.chunks(BLOCK_BYTES).map(crc32c::crc32c).eq(sums.iter().copied());
        is_whole.then(|| blocks.slice(within))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS_BYTES: usize = 2 * BLOCK_BYTES + 100;

    fn read(file: &Bytes, range: Range<u64>) -> Option<(Bytes, Bytes)> {
        let seal = Seal::in_tail(&file.slice(ROWS_BYTES - 7..))?;
        let blocks = seal.blocks_around(&range);
        Some((seal.checked(&range, &file.slice(blocks.start as usize..blocks.end as usize))?, seal.footer))
    }

    #[test]
    fn no_flipped_bit_changes_what_is_read_and_an_unsealed_file_has_no_seal() {
        let rows = Vec::from_iter((0..ROWS_BYTES).map(|byte| (byte % 251) as u8));
        let unsealed = Bytes::from([&rows[..], b"footer", &6_u32.to_le_bytes(), b"PAR1"].concat());
        assert!(Seal::in_tail(&unsealed).is_none());

        let (file, wanted) = (sealed(&unsealed), BLOCK_BYTES as u64 + 5..ROWS_BYTES as u64);
        let right = read(&file.clone().into(), wanted.clone()).unwrap();
        assert_eq!((&right.0[..], &right.1[..]), (&rows[BLOCK_BYTES + 5..], &b"footer"[..]));
        for byte in (0..ROWS_BYTES).step_by(97).chain(ROWS_BYTES..file.len()) {
            let mut damaged = file.clone();
            damaged[byte] ^= 1 << (byte % 8);
            let expected = (byte < BLOCK_BYTES).then(|| right.clone());
            assert_eq!(read(&damaged.into(), wanted.clone()), expected, "byte {byte}");
        }
    }
}

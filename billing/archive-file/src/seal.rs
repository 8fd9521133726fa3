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
/// The size of the seal's fixed part, which follows the blocks' checksums.
const SEAL_END_BYTES: u64 = 16;

/// Divides the end of a file where its footer begins.
fn split_footer(tail: &[u8]) -> Option<(&[u8], &[u8])> {
    let length = u32::from_le_bytes(*tail.last_chunk::<END_BYTES>()?.first_chunk()?) as usize;
    tail.split_at_checked(tail.len().checked_sub(length + END_BYTES)?)
}

/// Adds a seal to a Parquet file.
pub fn sealed(mut file: Vec<u8>) -> Vec<u8> {
    let (rows, footer) = split_footer(&file).expect("a Parquet file ends with its footer");
    let mut seal = Vec::from_iter(rows.chunks(BLOCK_BYTES).flat_map(|block| crc32c::crc32c(block).to_le_bytes()));
    seal.extend((rows.len() as u64).to_le_bytes());
    seal.extend(crc32c::crc32c_append(crc32c::crc32c(&seal), footer).to_le_bytes());
    seal.extend(MAGIC);
    let rows_bytes = rows.len();
    file.reserve_exact(seal.len());
    file.splice(rows_bytes..rows_bytes, seal);
    file
}

/// The verified tail of a file: its block checksums and its footer.
pub struct Seal {
    sums: Vec<u32>,
    rows_bytes: u64,
    /// The seal and the footer.
    tail: Bytes,
}

impl Seal {
    /// The number of final bytes that are sure to include the seal, computed from the file's `end`. `None` if the end
    /// is damaged.
    pub fn tail_bytes(end: &[u8], file_bytes: u64) -> Option<u64> {
        let footer_bytes =
            u64::from(u32::from_le_bytes(*end.last_chunk::<END_BYTES>()?.first_chunk()?)) + END_BYTES as u64;
        let sums = file_bytes.checked_sub(footer_bytes)?.div_ceil(BLOCK_BYTES as u64);
        Some((footer_bytes + sums * size_of::<u32>() as u64 + SEAL_END_BYTES).min(file_bytes))
    }

    /// Whether the file was written with a seal, which may be damaged.
    pub fn is_in(tail: &[u8]) -> bool {
        split_footer(tail).is_some_and(|(before, _)| before.ends_with(MAGIC))
    }

    /// Parses and verifies the seal. `None` if the file has no seal, is damaged, or needs a longer `tail`.
    pub fn in_tail(tail: &Bytes) -> Option<Seal> {
        let (before, footer) = split_footer(tail)?;
        let (seal, sum) = before.strip_suffix(MAGIC)?.split_last_chunk()?;
        let (sums, rows_bytes) = seal.split_last_chunk()?;
        let rows_bytes = u64::from_le_bytes(*rows_bytes);
        let start =
            sums.len().checked_sub(size_of::<u32>() * usize::try_from(rows_bytes).ok()?.div_ceil(BLOCK_BYTES))?;
        (crc32c::crc32c_append(crc32c::crc32c(&seal[start..]), footer) == u32::from_le_bytes(*sum)).then(|| Seal {
            sums: sums[start..].as_chunks().0.iter().copied().map(u32::from_le_bytes).collect(),
            rows_bytes,
            tail: tail.slice(start..),
        })
    }

    /// The whole blocks that a range needs. They are empty if it lies in the tail.
    pub fn blocks_around(&self, range: &Range<u64>) -> Range<u64> {
        let block = BLOCK_BYTES as u64;
        if range.start >= self.rows_bytes {
            return self.rows_bytes..self.rows_bytes;
        }
        range.start / block * block..range.end.next_multiple_of(block).min(self.rows_bytes)
    }

    /// Cuts a range out of its [`Seal::blocks_around`] and the tail. `None`: the blocks are damaged.
    pub fn checked(&self, range: &Range<u64>, blocks: &Bytes) -> Option<Bytes> {
        let around = self.blocks_around(range);
        let sums = self.sums.iter().skip(around.start as usize / BLOCK_BYTES);
        let is_whole = blocks.len() as u64 == around.end - around.start
            && blocks.chunks(BLOCK_BYTES).zip(sums).all(|(block, sum)| crc32c::crc32c(block) == *sum);
        let within = (range.start - around.start) as usize..(range.end - around.start) as usize;
        let content =
            if within.end <= blocks.len() { blocks.clone() } else { [&blocks[..], &self.tail].concat().into() };
        (is_whole && within.end <= content.len()).then(|| content.slice(within))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS_BYTES: usize = 2 * BLOCK_BYTES + 100;

    fn read(file: &Bytes, range: Range<u64>) -> Option<Bytes> {
        let tail_bytes = Seal::tail_bytes(&file[file.len() - END_BYTES..], file.len() as u64)?;
        let seal = Seal::in_tail(&file.slice(file.len() - tail_bytes as usize..))?;
        let blocks = seal.blocks_around(&range);
        seal.checked(&range, &file.slice(blocks.start as usize..blocks.end as usize))
    }

    #[test]
    fn no_flipped_bit_changes_what_is_read_and_an_unsealed_file_has_no_seal() {
        let rows = Vec::from_iter((0..ROWS_BYTES).map(|byte| (byte % 251) as u8));
        let unsealed = [&rows[..], b"footer", &6_u32.to_le_bytes(), b"PAR1"].concat();
        assert!(!Seal::is_in(&unsealed));

        let file = Bytes::from(sealed(unsealed));
        assert!(Seal::is_in(&file) && file.starts_with(&rows) && file.ends_with(b"footer\x06\0\0\0PAR1"));
        for range in [3..9, ROWS_BYTES - 1..ROWS_BYTES + 1, file.len() - 8..file.len()] {
            assert_eq!(read(&file, range.start as u64..range.end as u64), Some(file.slice(range)));
        }
        let (wanted, right) = (BLOCK_BYTES as u64 + 5..file.len() as u64, file.slice(BLOCK_BYTES + 5..));
        for byte in (0..ROWS_BYTES).step_by(97).chain(ROWS_BYTES..file.len()) {
            let mut damaged = file.to_vec();
            damaged[byte] ^= 1 << (byte % 8);
            let expected = (byte < BLOCK_BYTES).then(|| right.clone());
            assert_eq!(read(&damaged.into(), wanted.clone()), expected, "byte {byte}");
        }
    }
}

//! Blocks of bytes in a temporary file, written in any order and read by their key. Every call blocks.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom, Write};

use tempfile::SpooledTempFile;

use crate::error::BillingError;

/// Fewer bytes need no file.
const HELD_BYTES_MAX: usize = 4 << 20;

/// The file has no name, so it ends with the process.
pub(crate) struct BlockFile<K> {
    file: SpooledTempFile,
    blocks: BTreeMap<K, Vec<Block>>,
}

struct Block {
    offset: u64,
    bytes: usize,
    checksum: u32,
}

impl<K> Default for BlockFile<K> {
    fn default() -> BlockFile<K> {
        BlockFile { file: SpooledTempFile::new(HELD_BYTES_MAX), blocks: BTreeMap::new() }
    }
}

impl<K: Ord + Copy> BlockFile<K> {
    pub(crate) fn add(&mut self, key: K, content: &[u8]) -> Result<(), BillingError> {
        let offset = self.file.seek(SeekFrom::End(0)).map_err(BillingError::TemporaryFile)?;
        self.file.write_all(content).map_err(BillingError::TemporaryFile)?;
        let block = Block { offset, bytes: content.len(), checksum: crc32c::crc32c(content) };
        self.blocks.entry(key).or_default().push(block);
        Ok(())
    }

    /// Each key in order, with the bytes of its blocks.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (K, usize)> {
        self.blocks.iter().map(|(key, blocks)| (*key, blocks.iter().map(|block| block.bytes).sum()))
    }

    pub(crate) fn read(&mut self, key: K) -> impl Iterator<Item = Result<Vec<u8>, BillingError>> {
        let blocks = self.blocks.get(&key).into_iter().flatten();
        blocks.map(|block| block.read(&mut self.file).map_err(BillingError::TemporaryFile))
    }
}

impl Block {
    fn read(&self, file: &mut SpooledTempFile) -> io::Result<Vec<u8>> {
        let mut content = vec![0; self.bytes];
        file.seek(SeekFrom::Start(self.offset))?;
        file.read_exact(&mut content)?;
        if crc32c::crc32c(&content) != self.checksum {
            return Err(io::Error::other("it has changed since it was written"));
        }
        Ok(content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_come_back_from_the_disk_by_key_unless_they_have_changed() {
        let (mut blocks, large) = (BlockFile::default(), vec![7; HELD_BYTES_MAX]);
        for (key, content) in [(2, &b"first"[..]), (1, &large), (2, b"second")] {
            blocks.add(key, content).unwrap();
        }
        assert!(blocks.file.is_rolled());
        assert_eq!(blocks.sizes().collect::<Vec<_>>(), [(1, HELD_BYTES_MAX), (2, 11)]);
        assert_eq!(blocks.read(2).flat_map(Result::unwrap).collect::<Vec<u8>>(), b"firstsecond");
        blocks.file.rewind().unwrap();
        blocks.file.write_all(b"F").unwrap();
        assert_eq!(blocks.read(2).map(|block| block.is_ok()).collect::<Vec<_>>(), [false, true]);
    }
}

//! Temporary files for data that exceeds its memory budget. They are unnamed, so they disappear with the process. Every
//! call blocks.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use crate::error::ArchiveError;

/// Up to this many bytes stay in memory, without a file.
const HELD_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
struct Spill {
    folder: PathBuf,
    /// The first blocks.
    held: Vec<u8>,
    /// The remaining blocks. Offset 0 of the file follows the end of `held`.
    file: Option<File>,
    end: u64,
}

#[derive(Debug, Clone, Copy)]
struct Block {
    offset: u64,
    bytes: u32,
    checksum: u32,
}

impl Spill {
    fn new(folder: PathBuf) -> Spill {
        Spill { folder, held: Vec::new(), file: None, end: 0 }
    }

    fn append(&mut self, content: &[u8]) -> Result<Block, ArchiveError> {
        let bytes = u32::try_from(content.len()).map_err(|_| ArchiveError::Overflow("a spilled block"))?;
        let block = Block { offset: self.end, bytes, checksum: crc32c::crc32c(content) };
        self.write(content).map_err(|source| self.failed(source))?;
        self.end += u64::from(bytes);
        Ok(block)
    }

    fn write(&mut self, content: &[u8]) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None if self.held.len() + content.len() <= HELD_BYTES_MAX => {
                self.held.extend_from_slice(content);
                return Ok(());
            }
            None => self.file.insert(tempfile::tempfile_in(&self.folder)?),
        };
        file.write_all_at(content, self.end - self.held.len() as u64)
    }

    fn read(&self, block: &Block) -> Result<Vec<u8>, ArchiveError> {
        let mut content = vec![0; block.bytes as usize];
        match self.file.as_ref().zip(block.offset.checked_sub(self.held.len() as u64)) {
            Some((file, offset)) => file.read_exact_at(&mut content, offset).map_err(|source| self.failed(source))?,
            None => content.copy_from_slice(&self.held[block.offset as usize..][..block.bytes as usize]),
        }
        if crc32c::crc32c(&content) != block.checksum {
            return Err(self.failed(io::Error::other("it has changed since it was written")));
        }
        Ok(content)
    }

    fn failed(&self, source: io::Error) -> ArchiveError {
        ArchiveError::TemporaryFile { folder: self.folder.clone(), source }
    }
}

/// Blocks of bytes, written in any order and read by their key. Every method fails with `TemporaryFile`.
#[derive(Debug)]
pub struct BlockFile<K> {
    spill: Spill,
    blocks: BTreeMap<K, Vec<Block>>,
}

impl<K: Ord + Copy> Default for BlockFile<K> {
    fn default() -> BlockFile<K> {
        BlockFile::in_folder(std::env::temp_dir())
    }
}

impl<K: Ord + Copy> BlockFile<K> {
    pub fn in_folder(folder: PathBuf) -> BlockFile<K> {
        BlockFile { spill: Spill::new(folder), blocks: BTreeMap::new() }
    }

    pub fn add(&mut self, key: K, content: &[u8]) -> Result<(), ArchiveError> {
        let block = self.spill.append(content)?;
        self.blocks.entry(key).or_default().push(block);
        Ok(())
    }

    pub fn read(&self, key: K) -> impl Iterator<Item = Result<Vec<u8>, ArchiveError>> {
        self.blocks.get(&key).into_iter().flatten().map(|block| self.spill.read(block))
    }
}

/// Sorted records in pages. Memory holds the last key of each page, so a look-up reads one page. Every method fails with
/// `TemporaryFile`.
#[derive(Debug)]
pub struct PageFile<K> {
    spill: Spill,
    pages: Vec<(K, Block)>,
}

impl<K: Ord> PageFile<K> {
    /// The memory that the index needs for each page.
    pub const PAGE_INDEX_BYTES: usize = size_of::<(K, Block)>();

    pub fn in_folder(folder: PathBuf) -> PageFile<K> {
        PageFile { spill: Spill::new(folder), pages: Vec::new() }
    }

    pub fn add(&mut self, last_key: K, page: &[u8]) -> Result<(), ArchiveError> {
        assert!(self.pages.last().is_none_or(|(before, _)| *before <= last_key), "pages come in order");
        self.pages.push((last_key, self.spill.append(page)?));
        Ok(())
    }

    /// The first page that can hold the key. It is empty if there is none.
    pub fn page_of(&self, key: &K) -> Result<Vec<u8>, ArchiveError> {
        let page = self.pages.get(self.pages.partition_point(|(last_key, _)| last_key < key));
        page.map_or(Ok(Vec::new()), |(_, block)| self.spill.read(block))
    }
}

//! The bytes of a file, decompressed.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{FileExt, MetadataExt};

use super::head::HEAD_BYTES_MAX;
use super::listing::ListedFile;
use super::marks::WINDOW_BYTES;
use super::opening::Opening;
use crate::foreign_log::Compression;

pub(super) const PIECE_BYTES: usize = 64 << 10;
/// Bytes at the end of the opening by which a truncation is noticed.
const SAMPLE_BYTES_MAX: usize = 2 << 10;

/// Reads forward only, and keeps the newest bytes.
pub(super) struct Content {
    file: File,
    decompressed: Option<Box<dyn Read + Send + Sync>>,
    /// Bytes before the next one that is read.
    offset: u64,
    /// The bytes just before `offset`.
    kept: Vec<u8>,
}

impl Content {
    /// Fails as if the file were gone if its name leads to another one by now.
    pub(super) fn open(listed: &ListedFile) -> io::Result<Content> {
        let file = File::open(&listed.path)?;
        if file.metadata()?.ino() != listed.state.inode {
            return Err(ErrorKind::NotFound.into());
        }
        let mut magic = [0; 4];
        let length = file.read_at(&mut magic, 0)?;
        let decompressed = match Compression::of(&magic[..length]) {
            Some(compression) => Some(compression.reader(file.try_clone()?)?),
            None => None,
        };
        Ok(Content { file, decompressed, offset: 0, kept: Vec::new() })
    }

    pub(super) fn is_compressed(&self) -> bool {
        self.decompressed.is_some()
    }

    pub(super) fn file(&self) -> &File {
        &self.file
    }

    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// The next bytes, none at the end. They are kept until [`Content::forget_before`].
    pub(super) fn read(&mut self, bytes_max: u64) -> io::Result<&[u8]> {
        let start = self.kept.len();
        self.kept.resize(start + at_most(bytes_max, PIECE_BYTES), 0);
        let read = match &mut self.decompressed {
            Some(decompressed) => decompressed.read(&mut self.kept[start..]),
            None => self.file.read_at(&mut self.kept[start..], self.offset),
        };
        self.kept.truncate(start + read.as_ref().map_or(0, |length| *length));
        self.offset += read? as u64;
        Ok(&self.kept[start..])
    }

    /// Like [`Content::read`], but keeps only a window, and ends without an error where a compressed file is cut off.
    pub(super) fn scan(&mut self, bytes_max: u64) -> io::Result<&[u8]> {
        self.forget_before(self.offset);
        match self.read(bytes_max) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(&[]),
            read => read,
        }
    }

    /// Goes on to the offset, which then has its window. False if the content ends before it.
    pub(super) fn skip_to(&mut self, offset: u64) -> io::Result<bool> {
        let window_start = offset.saturating_sub(WINDOW_BYTES as u64);
        if !self.is_compressed() && window_start > self.offset {
            self.offset = window_start;
            self.kept.clear();
        }
        while self.offset < offset {
            if self.scan(offset - self.offset)?.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Keeps the window of this offset and all behind it.
    pub(super) fn forget_before(&mut self, offset: u64) {
        self.kept.drain(..self.index_of(offset).saturating_sub(WINDOW_BYTES));
    }

    pub(super) fn window(&self, offset: u64) -> &[u8] {
        let end = self.index_of(offset);
        &self.kept[end.saturating_sub(WINDOW_BYTES)..end]
    }

    /// What was read from this offset on.
    pub(super) fn since(&self, offset: u64) -> &[u8] {
        &self.kept[self.index_of(offset)..]
    }

    fn index_of(&self, offset: u64) -> usize {
        self.kept.len() - at_most(self.offset.saturating_sub(offset), self.kept.len())
    }

    /// True if the file, which is not compressed, has these bytes before the offset now.
    pub(super) fn still_has(&self, bytes: &[u8], offset: u64) -> io::Result<bool> {
        let mut found = vec![0; bytes.len()];
        match self.file.read_exact_at(&mut found, offset - bytes.len() as u64) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
            read => read.map(|()| found == bytes),
        }
    }
}

fn at_most(length: u64, length_max: usize) -> usize {
    usize::try_from(length).map_or(length_max, |length| length.min(length_max))
}

/// What the first bytes of a file tell.
#[derive(Debug, Clone)]
pub(super) struct Beginning {
    pub(super) is_compressed: bool,
    /// It has no bytes but NULs.
    pub(super) is_empty: bool,
    pub(super) head: Vec<u8>,
    pub(super) opening_hash: String,
    pub(super) is_opening_complete: bool,
    pub(super) opening_end: u64,
    /// The bytes just before `opening_end`.
    pub(super) sample: Vec<u8>,
}

impl Beginning {
    pub(super) fn of(listed: &ListedFile) -> io::Result<Beginning> {
        let mut content = Content::open(listed)?;
        let (mut head, mut text, mut hole_bytes) = (Vec::new(), Vec::new(), 0);
        let mut opening = Opening::of(&text);
        while !opening.is_complete || head.len() < HEAD_BYTES_MAX {
            let piece = content.scan(u64::MAX)?;
            if piece.is_empty() {
                break;
            }
            head.extend_from_slice(&piece[..piece.len().min(HEAD_BYTES_MAX - head.len())]);
            // A writer that does not append goes on at its old offset after a truncation, which leaves a hole of NULs.
            let hole = if text.is_empty() { piece.iter().take_while(|byte| **byte == 0).count() } else { 0 };
            hole_bytes += hole as u64;
            text.extend_from_slice(&piece[hole..]);
            opening = Opening::of(&text);
        }
        Ok(Beginning {
            is_compressed: content.is_compressed(),
            is_empty: text.is_empty(),
            head,
            opening_hash: opening.hash(),
            is_opening_complete: opening.is_complete,
            opening_end: hole_bytes + opening.end as u64,
            sample: text[opening.end.saturating_sub(SAMPLE_BYTES_MAX)..opening.end].to_vec(),
        })
    }

    /// The hash of the opening, once it cannot change.
    pub(super) fn opening(&self) -> Option<String> {
        self.is_opening_complete.then(|| self.opening_hash.clone())
    }
}

//! Opens what a user names: a file, a pipe or `-`, plain or compressed. The content decides, never the name's ending.

use std::fs::File;
use std::io::{self, Cursor, Read, Seek};
use std::path::Path;

use anyhow::{Context, bail};
use clicktally_foreign_logs::rows::{RowCutter, RowEnd};
use flate2::read::MultiGzDecoder;
use sha2::{Digest, Sha256};

const PIECE_BYTES: usize = 64 << 10;
/// The first bytes, which tell what a file holds.
const BEGINNING_BYTES: u64 = 4 << 10;

/// Files that are not text: the offset of their signature, the signature, and what to do.
const NOT_TEXT: [(usize, &[u8], &str); 9] = [
    (0, b"PK\x03\x04", "a workbook or a zip archive: save the sheet as CSV, or unpack the archive"),
    (0, b"\xd0\xcf\x11\xe0\xa1\xb1", "an Excel workbook: save the sheet as CSV"),
    (0, b"\xff\xfe\0\0", "UTF-32: save it as UTF-8"),
    (0, b"\xfd7zXZ\0", "compressed with xz: unpack it with xzcat; gzip and zstd need no unpacking"),
    (4, b"1AY&SY", "compressed with bzip2: unpack it with bzcat; gzip and zstd need no unpacking"),
    (0, b"\x1f\x8b", "compressed twice: unpack it once"),
    (0, b"PAR1\x15", "a Parquet file: export it as CSV"),
    (257, b"ustar\0", "a tar archive: unpack it"),
    (257, b"ustar  \0", "a tar archive: unpack it"),
];

type Bytes = Box<dyn Read + Send + Sync>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    Gzip,
    Zstd,
}

impl Compression {
    /// By the first four bytes of a file.
    pub fn of(beginning: &[u8]) -> Option<Compression> {
        match beginning {
            [0x1f, 0x8b, ..] => Some(Compression::Gzip),
            // The second is a skippable frame, with which pzstd begins.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Some(Compression::Zstd),
            _ => None,
        }
    }

    /// Reads all members or frames. A file that is cut short gives `UnexpectedEof`.
    pub fn reader(self, packed: impl Read + Send + Sync + 'static) -> io::Result<Box<dyn Read + Send + Sync>> {
        match self {
            Compression::Gzip => Ok(Box::new(MultiGzDecoder::new(packed))),
            Compression::Zstd => Ok(Box::new(zstd::stream::read::Decoder::new(packed)?)),
        }
    }
}

/// The decompressed bytes of a file or a pipe.
pub struct Input {
    name: String,
    compression: Option<Compression>,
    beginning: Vec<u8>,
    bytes: Bytes,
    piece: Vec<u8>,
}

impl Input {
    /// `-` is standard input.
    ///
    /// # Errors
    /// The file cannot be read, or is of a kind that is not text.
    pub fn open(path: &Path) -> anyhow::Result<Input> {
        Input::of(name_of(path), open_raw(path)?)
    }

    fn of(name: String, raw: Bytes) -> anyhow::Result<Input> {
        let (mut beginning, mut bytes) = peek(raw).with_context(|| cannot_read(&name, None))?;
        let compression = Compression::of(&beginning);
        if let Some(packed) = compression {
            (beginning, bytes) =
                packed.reader(bytes).and_then(peek).with_context(|| cannot_read(&name, compression))?;
        }
        for (offset, signature, kind) in NOT_TEXT {
            if beginning.get(offset..).is_some_and(|rest| rest.starts_with(signature)) {
                bail!("{name} is {kind}");
            }
        }
        Ok(Input { name, compression, beginning, bytes, piece: vec![0; PIECE_BYTES] })
    }

    /// For messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The first kilobytes, without a byte order mark, and converted if they are UTF-16.
    pub fn first_text(&self) -> Vec<u8> {
        text_of(&self.beginning)
    }

    /// Like [`Input::first_text`], for all of it.
    ///
    /// # Errors
    /// It cannot be read, or has more than `bytes_max` bytes.
    pub fn whole_text(self, bytes_max: usize) -> anyhow::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let read = self.bytes.take(bytes_max as u64 + 1).read_to_end(&mut bytes);
        if read.with_context(|| cannot_read(&self.name, self.compression))? > bytes_max {
            bail!("{} is larger than {} MiB: split it", self.name, bytes_max >> 20);
        }
        Ok(text_of(&bytes))
    }

    /// The next bytes; none at the end.
    pub(crate) fn next_piece(&mut self) -> anyhow::Result<&[u8]> {
        let length = self.bytes.read(&mut self.piece).with_context(|| cannot_read(&self.name, self.compression))?;
        Ok(&self.piece[..length])
    }
}

fn text_of(bytes: &[u8]) -> Vec<u8> {
    let mut cutter = RowCutter::of_saved_file(RowEnd::Line);
    cutter.push(bytes);
    cutter.end();
    cutter.waiting_text().to_vec()
}

/// A file that gives the same bytes each time it is read, even if it is a pipe or still grows.
pub struct Rereadable {
    name: String,
    file: File,
    length: u64,
}

impl Rereadable {
    /// Copies a pipe to a nameless temporary file.
    ///
    /// # Errors
    /// The file cannot be read, or the copy cannot be written.
    pub fn open(path: &Path) -> anyhow::Result<Rereadable> {
        let name = name_of(path);
        let file = if is_standard_input(path) || (!path.is_file() && !path.is_dir()) {
            let mut raw = open_raw(path)?;
            let copy = tempfile::tempfile().and_then(|mut copy| io::copy(&mut raw, &mut copy).map(|_| copy));
            copy.with_context(|| format!("cannot copy {name} to a temporary file; TMPDIR names the folder"))?
        } else {
            File::open(path).with_context(|| cannot_read(&name, None))?
        };
        let length = file.metadata().with_context(|| cannot_read(&name, None))?.len();
        Ok(Rereadable { name, file, length })
    }

    /// For messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Begins at the first byte. Inputs share one position, so use one at a time.
    ///
    /// # Errors
    /// As [`Input::open`].
    pub fn input(&self) -> anyhow::Result<Input> {
        let file = self.file.try_clone().and_then(|mut file| file.rewind().map(|()| file));
        let file = file.with_context(|| cannot_read(&self.name, None))?;
        Input::of(self.name.clone(), Box::new(file.take(self.length)))
    }

    /// At least the first `bytes_min` decompressed bytes, or all of a shorter file.
    ///
    /// # Errors
    /// As [`Input::open`].
    pub fn beginning(&self, bytes_min: usize) -> anyhow::Result<Vec<u8>> {
        let (mut input, mut beginning) = (self.input()?, Vec::new());
        while beginning.len() < bytes_min {
            match input.next_piece()? {
                [] => break,
                piece => beginning.extend_from_slice(piece),
            }
        }
        Ok(beginning)
    }

    /// The hash of the decompressed bytes, so that a log is the same one after logrotate has compressed it.
    ///
    /// # Errors
    /// As [`Input::open`], or the compressed data is damaged.
    pub fn sha256(&self) -> anyhow::Result<String> {
        let (mut input, mut hasher) = (self.input()?, Sha256::new());
        loop {
            match input.next_piece()? {
                [] => return Ok(hex::encode(hasher.finalize())),
                piece => hasher.update(piece),
            }
        }
    }
}

fn is_standard_input(path: &Path) -> bool {
    path.as_os_str() == "-"
}

fn name_of(path: &Path) -> String {
    if is_standard_input(path) { "standard input".to_owned() } else { path.display().to_string() }
}

fn open_raw(path: &Path) -> anyhow::Result<Bytes> {
    if is_standard_input(path) {
        return Ok(Box::new(io::stdin()));
    }
    Ok(Box::new(File::open(path).with_context(|| cannot_read(&name_of(path), None))?))
}

/// Returns the first bytes, and a reader that still begins with them.
fn peek(mut bytes: Bytes) -> io::Result<(Vec<u8>, Bytes)> {
    let mut beginning = Vec::new();
    Read::take(&mut bytes, BEGINNING_BYTES).read_to_end(&mut beginning)?;
    let whole: Bytes = Box::new(Cursor::new(beginning.clone()).chain(bytes));
    Ok((beginning, whole))
}

fn cannot_read(name: &str, compression: Option<Compression>) -> String {
    match compression {
        None => format!("cannot read {name}"),
        Some(Compression::Gzip) => format!("cannot read {name}, whose gzip data may be damaged or cut short"),
        Some(Compression::Zstd) => format!("cannot read {name}, whose zstd data may be damaged or cut short"),
    }
}

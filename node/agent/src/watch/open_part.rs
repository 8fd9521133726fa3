//! A part of a log that is held open, and its rows.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

use clicktally_foreign_logs::log_place::LogPlace;
use clicktally_foreign_logs::log_reader::{LogFault, LogReader, LogRules};
use flate2::read::MultiGzDecoder;

use super::batch::Batch;
use super::head::{HEAD_BYTES_MAX, Head};
use super::listing::ListedFile;
use super::log_names::is_gzip;
use super::part_rule::{Change, change};

const PIECE_BYTES: usize = 64 << 10;

/// Why a part is read no further.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PartEnd {
    /// It was truncated. So many bytes were there before that were not read.
    Replaced { unread_bytes: u64 },
    /// Its last row was read.
    Read,
    /// Nothing more of it can be read.
    Faulty(String),
}

enum Source {
    Plain(File),
    Gzip(Box<MultiGzDecoder<BufReader<File>>>),
}

pub(super) struct OpenPart {
    pub(super) id: String,
    /// The path that its log has while it is written.
    pub(super) log: String,
    source: Source,
    reader: LogReader,
    /// Bytes that the reader was given, with those before its first place.
    read_to: u64,
    /// The largest size seen.
    size: u64,
    piece: Vec<u8>,
    /// True if nothing will follow the last byte that is there: the last row needs no line end.
    is_final: bool,
    has_ended: bool,
    pub(super) end: Option<PartEnd>,
    /// Since when everything that is there was read, by the monotonic clock.
    idle_since: Option<Duration>,
}

impl OpenPart {
    /// Goes on at a place that was reached before. `log`: the path that the log has while it is written.
    ///
    /// # Errors
    /// The file cannot be read, or is another one by now.
    pub(super) fn open(
        id: &str,
        log: &Path,
        file: &ListedFile,
        place: LogPlace,
        rules: &LogRules,
    ) -> io::Result<OpenPart> {
        let mut rules = rules.clone();
        rules.clicks.run_id = id.to_owned();
        let mut reader = LogReader::new(rules).map_err(io::Error::other)?;
        let is_gzip = is_gzip(&file.path);
        let file = open_listed(file)?;
        let mut piece = vec![0; PIECE_BYTES];
        let mut end = None;
        if place.offset > 0 && reader.needs_header() {
            let mut beginning = Source::open(file.try_clone()?, is_gzip, 0)?;
            end = read_header(&mut beginning, &mut reader, &mut piece)?.map(|fault| PartEnd::Faulty(fault.to_string()));
        }
        reader.go_on_at(place);
        Ok(OpenPart {
            id: id.to_owned(),
            log: log.display().to_string(),
            source: Source::open(file, is_gzip, place.offset)?,
            reader,
            read_to: place.offset,
            size: place.offset,
            piece,
            is_final: is_gzip,
            has_ended: false,
            end,
            idle_since: None,
        })
    }

    /// Everything before it was taken.
    pub(super) fn place(&self) -> LogPlace {
        self.reader.place()
    }

    /// True if no name leads to the file any longer. Its space is free once it is closed.
    pub(super) fn is_deleted(&self) -> bool {
        matches!(&self.source, Source::Plain(file) if file.metadata().is_ok_and(|found| found.nlink() == 0))
    }

    pub(super) fn is_gzip(&self) -> bool {
        matches!(self.source, Source::Gzip(_))
    }

    /// True if nothing was added for so long.
    pub(super) fn is_quiet(&self, now: Duration, length: Duration) -> bool {
        let Source::Plain(file) = &self.source else { return false };
        self.idle_since.is_some_and(|since| now.saturating_sub(since) >= length)
            && file.metadata().is_ok_and(|found| found.len() == self.read_to)
    }

    /// Ends the part behind the last byte that is there.
    pub(super) fn expect_no_more(&mut self) {
        self.is_final = true;
    }

    /// Moves rows into the batch until it is full or there are none. `head` grows with the file.
    pub(super) fn take_rows(&mut self, head: &mut Head, batch: &mut Batch, now: Duration) {
        while self.end.is_none() && !batch.is_full() {
            match self.reader.next_row() {
                Ok(Some(row)) => batch.push(&self.log, row, self.reader.newest_bytes()),
                Ok(None) if self.has_ended => self.end = Some(PartEnd::Read),
                Ok(None) => match self.read_more(head) {
                    Ok(true) => self.idle_since = None,
                    Ok(false) if self.end.is_some() => {}
                    Ok(false) if self.is_final => {
                        self.has_ended = true;
                        self.reader.end();
                    }
                    Ok(false) => {
                        self.idle_since.get_or_insert(now);
                        return;
                    }
                    Err(error) => self.end = Some(PartEnd::Faulty(error.to_string())),
                },
                Err(fault) => self.end = Some(PartEnd::Faulty(fault.to_string())),
            }
        }
    }

    /// False if there is nothing new.
    fn read_more(&mut self, head: &mut Head) -> io::Result<bool> {
        let length = match &mut self.source {
            Source::Plain(file) => {
                let length = file.read(&mut self.piece)?;
                let size = file.metadata()?.len();
                let beginning = read_beginning(file)?;
                if change(self.read_to, size, head.begins(&beginning)) == Change::Replaced {
                    let unread_bytes = self.size.saturating_sub(self.reader.place().offset);
                    self.end = Some(PartEnd::Replaced { unread_bytes });
                    return Ok(false);
                }
                self.size = size;
                if !head.is_full() {
                    *head = Head::of(&beginning);
                }
                length
            }
            Source::Gzip(decoder) => decoder.read(&mut self.piece)?,
        };
        self.reader.push(&self.piece[..length]);
        self.read_to += length as u64;
        Ok(length > 0)
    }
}

impl Source {
    /// Its first byte is the one at `offset` of the decompressed log.
    fn open(mut file: File, is_gzip: bool, offset: u64) -> io::Result<Source> {
        if !is_gzip {
            file.seek(SeekFrom::Start(offset))?;
            return Ok(Source::Plain(file));
        }
        file.seek(SeekFrom::Start(0))?;
        let mut decoder = Box::new(MultiGzDecoder::new(BufReader::new(file)));
        io::copy(&mut decoder.by_ref().take(offset), &mut io::sink())?;
        Ok(Source::Gzip(decoder))
    }

    fn read(&mut self, piece: &mut [u8]) -> io::Result<usize> {
        match self {
            Source::Plain(file) => file.read(piece),
            Source::Gzip(decoder) => decoder.read(piece),
        }
    }
}

/// Reads the names of the columns. Returns what is wrong with them.
fn read_header(source: &mut Source, reader: &mut LogReader, piece: &mut [u8]) -> io::Result<Option<LogFault>> {
    while reader.needs_header() {
        let length = source.read(piece)?;
        if length == 0 {
            break;
        }
        reader.push(&piece[..length]);
        if let Err(fault) = reader.next_row() {
            return Ok(Some(fault));
        }
    }
    Ok(None)
}

fn read_beginning(file: &File) -> io::Result<Vec<u8>> {
    let mut beginning = vec![0; HEAD_BYTES_MAX];
    let mut length = 0;
    while length < HEAD_BYTES_MAX {
        match file.read_at(&mut beginning[length..], length as u64)? {
            0 => break,
            more => length += more,
        }
    }
    beginning.truncate(length);
    Ok(beginning)
}

/// Fails as if the file were gone if its name leads to another one by now.
fn open_listed(listed: &ListedFile) -> io::Result<File> {
    let file = File::open(&listed.path)?;
    if file.metadata()?.ino() == listed.state.inode { Ok(file) } else { Err(io::ErrorKind::NotFound.into()) }
}

/// The first bytes of a file, decompressed. A file that is still being compressed gives those that are there.
pub(super) fn beginning_of(listed: &ListedFile) -> io::Result<Vec<u8>> {
    let file = open_listed(listed)?;
    if !is_gzip(&listed.path) {
        return read_beginning(&file);
    }
    let mut beginning = Vec::new();
    let read = MultiGzDecoder::new(BufReader::new(file)).take(HEAD_BYTES_MAX as u64).read_to_end(&mut beginning);
    match read {
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
        _ => Ok(beginning),
    }
}

//! A part of a log that is held open, and its rows.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use clicktally_foreign_logs::log_place::LogPlace;
use clicktally_foreign_logs::log_reader::{LogReader, LogRow, LogRules};
use clicktally_proto::event_time::UnixMillis;

use super::batch::Batch;
use super::comparison::begins_alike;
use super::content::{Beginning, Content};
use super::listing::{FileState, ListedFile};
use super::positions::{LogPart, run_id_of};

/// Why a part is read no further.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PartEnd {
    /// It was truncated. So many bytes were there before that were not read.
    Replaced { unread_bytes: u64 },
    /// Its last row was read, and no other is expected.
    Read,
    /// It is opened again when it has grown.
    Closed,
    /// Its last line has no line end, and may be incomplete.
    Unfinished,
    /// Nothing more of it can be read.
    Faulty(String),
}

/// What becomes of a last line without a line end. A writer with a buffer stops anywhere in a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LastLine {
    Await,
    /// It is taken if it ends with a closing brace or quote, and is not faulty.
    TakeIfClosed,
    /// It is taken if it is not faulty.
    TakeIfValid,
    /// Nothing will follow it.
    Take,
}

pub(super) struct OpenPart {
    pub(super) id: String,
    /// The path that its log has while it is written.
    pub(super) log: String,
    /// When it was opened.
    pub(super) state: FileState,
    content: Content,
    beginning: Beginning,
    reader: LogReader,
    /// Everything before it was taken.
    place: LogPlace,
    /// As in [`LogPart`], up to `place`.
    pub(super) newest_click_ms: UnixMillis,
    replaces_until_ms: UnixMillis,
    /// The largest size seen.
    size: u64,
    pub(super) last_line: LastLine,
    has_ended: bool,
    pub(super) end: Option<PartEnd>,
    /// Since when everything that is there was read, by the monotonic clock.
    idle_since: Option<Duration>,
}

impl OpenPart {
    /// Goes on at the part's place. `None` if the file has other content by now.
    ///
    /// # Errors
    /// The file cannot be read, or its header does not fit the rules.
    pub(super) fn open(id: &str, part: &LogPart, file: &ListedFile, rules: &LogRules) -> io::Result<Option<OpenPart>> {
        let (beginning, mut content, place) = (Beginning::of(file)?, Content::open(file)?, part.place);
        if !(begins_alike(part, &beginning)
            && content.skip_to(place.offset)?
            && part.marks.fits(place, content.window(place.offset)))
        {
            return Ok(None);
        }
        let mut rules = rules.clone();
        rules.clicks.run_id = run_id_of(id).to_owned();
        let mut reader = LogReader::new(rules).map_err(io::Error::other)?;
        if place.offset > 0 {
            read_context(file, place.offset, &mut reader)?;
            reader.go_on_at(place);
        }
        Ok(Some(OpenPart {
            id: id.to_owned(),
            log: part.log.display().to_string(),
            state: file.state,
            last_line: if content.is_compressed() { LastLine::Take } else { LastLine::Await },
            content,
            beginning,
            reader,
            place,
            newest_click_ms: part.newest_click_ms,
            replaces_until_ms: part.replaces_until_ms,
            size: place.offset,
            has_ended: false,
            end: None,
            idle_since: None,
        }))
    }

    /// Everything before it was taken.
    pub(super) fn place(&self) -> LogPlace {
        self.place
    }

    /// The window of its place.
    pub(super) fn window(&self) -> &[u8] {
        self.content.window(self.place.offset)
    }

    /// True if no name leads to the file any longer. Its space is free once it is closed.
    pub(super) fn is_deleted(&self) -> bool {
        self.content.file().metadata().is_ok_and(|found| found.nlink() == 0)
    }

    /// True if nothing was added for so long.
    pub(super) fn is_quiet(&self, now: Duration, length: Duration) -> bool {
        self.idle_since.is_some_and(|since| now.saturating_sub(since) >= length)
            && self.content.file().metadata().is_ok_and(|found| found.len() == self.content.offset())
    }

    /// The last byte that was read and is in no row yet, apart from blanks and NULs.
    pub(super) fn last_pending_byte(&self) -> Option<u8> {
        self.content.since(self.place.offset).iter().copied().rfind(|byte| *byte != 0 && !byte.is_ascii_whitespace())
    }

    /// Bytes of it that were read, also those that are in no row yet.
    pub(super) fn read_bytes(&self) -> u64 {
        self.content.offset()
    }

    /// Ends the part for now. Call it when it has no more rows.
    pub(super) fn close(&mut self) {
        self.end = Some(if self.last_pending_byte().is_some() { PartEnd::Unfinished } else { PartEnd::Closed });
    }

    /// Moves rows into the batch until it is full or there are none.
    pub(super) fn take_rows(&mut self, batch: &mut Batch, now: Duration) {
        while self.end.is_none() && !batch.is_full() {
            match self.reader.next_row() {
                Ok(Some(row)) if self.is_torn(&row) => self.end = Some(PartEnd::Unfinished),
                Ok(Some(row)) => {
                    self.take_row(row, batch);
                    self.place = self.reader.place();
                }
                Ok(None) if self.has_ended && self.last_line == LastLine::Take => {
                    self.place = LogPlace { offset: self.content.offset(), ..self.reader.place() };
                    self.end = Some(PartEnd::Read);
                }
                Ok(None) if self.has_ended => {
                    if self.is_at_line_end() {
                        self.place = LogPlace { offset: self.content.offset(), ..self.reader.place() };
                    }
                    self.close();
                }
                Ok(None) => {
                    // Until a header fits, the lines may be rows that other options can read.
                    if !self.reader.needs_header() || self.last_pending_byte().is_none() {
                        self.place = self.reader.place();
                    }
                    match self.read_more() {
                        Ok(true) => self.idle_since = None,
                        Ok(false) if self.end.is_some() || self.finish() => {}
                        Ok(false) => {
                            self.idle_since.get_or_insert(now);
                            return;
                        }
                        Err(error) => self.end = Some(PartEnd::Faulty(error.to_string())),
                    }
                }
                Err(fault) => self.end = Some(PartEnd::Faulty(fault.to_string())),
            }
        }
    }

    fn take_row(&mut self, row: LogRow, batch: &mut Batch) {
        if let LogRow::Click(click) = &row {
            self.newest_click_ms = self.newest_click_ms.max(click.time_ms);
            // An edited line has another generated id, so the cluster would count it again.
            if click.time_ms < self.replaces_until_ms && !click.has_own_event_id {
                return batch.push_rewritten(&self.log, click);
            }
        }
        batch.push(&self.log, row, self.reader.newest_bytes());
    }

    /// Decides on what is left at the end of the file. False if more bytes are awaited.
    fn finish(&mut self) -> bool {
        let lacks_header = self.reader.needs_header() && self.is_at_line_end();
        match (self.last_line, self.last_pending_byte()) {
            (LastLine::Await, _) | (LastLine::TakeIfClosed | LastLine::TakeIfValid, None) => return false,
            (LastLine::TakeIfClosed, Some(last)) if !lacks_header && !matches!(last, b'}' | b'"') => self.close(),
            _ => {
                self.has_ended = true;
                self.reader.end();
            }
        }
        true
    }

    fn is_at_line_end(&self) -> bool {
        matches!(self.content.since(self.place.offset), [.., b'\n' | b'\r'] | [.., b'\n', 0])
    }

    /// True for a faulty last row whose rest may still be written.
    fn is_torn(&self, row: &LogRow) -> bool {
        self.has_ended
            && self.last_line != LastLine::Take
            && matches!(row, LogRow::Skipped { reason, .. } if reason.is_fault())
            && !self.reader.newest_bytes().ends_with(b"\n")
    }

    /// False if there is nothing new.
    fn read_more(&mut self) -> io::Result<bool> {
        self.content.forget_before(self.place.offset);
        let before = self.content.offset();
        self.content.read(u64::MAX)?;
        if !self.content.is_compressed() {
            // Checked after the read, so that a truncation in between is noticed.
            let Beginning { sample, opening_end, .. } = &self.beginning;
            if !(self.content.still_has(self.content.window(before), before)?
                && self.content.still_has(sample, *opening_end)?)
            {
                self.end = Some(PartEnd::Replaced { unread_bytes: self.size.saturating_sub(self.place.offset) });
                return Ok(false);
            }
            self.size = self.size.max(self.content.file().metadata()?.len());
        }
        self.reader.push(self.content.since(before));
        Ok(self.content.offset() > before)
    }
}

/// Shows the reader what it needs of the bytes before this offset: the format, the encoding and the columns, and then
/// the last requests, because the next one may follow a redirect among them.
fn read_context(file: &ListedFile, offset: u64, reader: &mut LogReader) -> io::Result<()> {
    let mut content = Content::open(file)?;
    while content.offset() < offset {
        let look_back_offset = offset.saturating_sub(reader.look_back_bytes());
        if !reader.needs_header() && content.offset() < look_back_offset {
            if look_back_offset == offset || !content.skip_to(look_back_offset)? {
                break;
            }
            reader.go_on_at(LogPlace { offset: look_back_offset, is_inside_line: true, ..LogPlace::START });
        }
        let piece = content.scan(offset - content.offset())?;
        if piece.is_empty() {
            break;
        }
        reader.push(piece);
        // `--once` may have sent a last line that had no line end.
        if content.offset() == offset && reader.look_back_bytes() > 0 {
            reader.end();
        }
        while reader.next_row().map_err(io::Error::other)?.is_some() {}
    }
    Ok(())
}

//! Text as editors and spreadsheets save it, with LF, CRLF or CR. A byte order mark or an option names its encoding, which is
//! never guessed.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use encoding_rs::{Decoder, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use thiserror::Error;

/// The longest byte order mark.
const MARK_BYTES_MAX: usize = 3;

/// The encoding of a file that has no byte order mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TextEncoding(&'static Encoding);

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("write the name of an encoding, such as windows-1252, iso-8859-2, shift_jis or utf-16le")]
pub struct UnknownEncoding;

impl TextEncoding {
    /// The event id that a click is stored under. It depends only on the id's bytes in `row`, so that naming an encoding
    /// makes no click a new one. A byte that is not UTF-8 stands for its character in Windows-1252.
    pub(crate) fn event_id(self, decoded: String, row: &[u8]) -> String {
        let (raw, ..) = self.0.encode(&decoded);
        if *raw == *decoded.as_bytes() || memchr::memmem::find(row, &raw).is_none() {
            return decoded;
        }
        let chunks = raw.utf8_chunks();
        chunks
            .flat_map(|chunk| [chunk.valid().into(), WINDOWS_1252.decode_without_bom_handling(chunk.invalid()).0])
            .collect()
    }
}

impl Default for TextEncoding {
    fn default() -> TextEncoding {
        TextEncoding(UTF_8)
    }
}

impl FromStr for TextEncoding {
    type Err = UnknownEncoding;

    /// Rows are cut before they are decoded, so an encoding must keep the bytes of ASCII, or be UTF-16.
    fn from_str(name: &str) -> Result<TextEncoding, UnknownEncoding> {
        let named = Encoding::for_label(name.as_bytes());
        named.filter(|named| named.is_ascii_compatible() || is_utf16(named)).map(TextEncoding).ok_or(UnknownEncoding)
    }
}

impl fmt::Display for TextEncoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.name())
    }
}

fn is_utf16(encoding: &'static Encoding) -> bool {
    [UTF_16LE, UTF_16BE].contains(&encoding)
}

/// Replaces what is not UTF-8 in a line of JSON. A visitor can put any byte into a log, and it must cost only its own field.
pub(crate) fn utf8(bytes: &[u8]) -> Cow<'_, [u8]> {
    match String::from_utf8_lossy(bytes) {
        Cow::Borrowed(_) => Cow::Borrowed(bytes),
        Cow::Owned(text) => Cow::Owned(text.into_bytes()),
    }
}

/// True for what a spreadsheet writes when a formula fails, such as `#N/A`, `#DIV/0!` or the German `#NV` and `#WERT!`.
pub fn is_error_value(text: &str) -> bool {
    let Some(name) = text.strip_prefix('#') else { return false };
    let is_capitals = |word: &str| word.len() > 2 && word.chars().all(|c| c.is_uppercase() || "/0".contains(c));
    matches!(name, "N/A" | "NV" | "N/D" | "N/B") || name.strip_suffix(['!', '?']).is_some_and(is_capitals)
}

/// The first line end of a file decides for all of it. In a file with LF, a single CR is a value's own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LineEnd {
    /// So many CRs are held back, because an LF may follow them.
    Unknown {
        held: usize,
    },
    Feed,
    Return,
}

/// Converts UTF-16 to UTF-8, and CR line ends to LF. Other files pass unchanged, and are decoded row by row, because
/// places and event ids derive from their bytes.
pub(crate) struct TextDecoder {
    pub(crate) named: TextEncoding,
    /// `None` while `first` is too short.
    encoding: Option<&'static Encoding>,
    first: Vec<u8>,
    utf16: Option<Decoder>,
    line_end: LineEnd,
}

impl TextDecoder {
    pub(crate) fn new() -> TextDecoder {
        TextDecoder {
            named: TextEncoding::default(),
            encoding: None,
            first: Vec::new(),
            utf16: None,
            line_end: LineEnd::Unknown { held: 0 },
        }
    }

    /// True once the encoding and the line end are known.
    pub(crate) fn knows_form(&self) -> bool {
        !matches!(self.line_end, LineEnd::Unknown { .. })
    }

    /// The next bytes come from a later place of the same file. What is not known yet is taken to be the named encoding, and LF.
    pub(crate) fn jump(&mut self) {
        self.first.clear();
        self.begin(self.encoding.unwrap_or(self.named.0));
        if !self.knows_form() {
            self.line_end = LineEnd::Feed;
        }
    }

    /// Appends the text of the next bytes to `text`.
    pub(crate) fn push(&mut self, bytes: &[u8], is_last: bool, text: &mut Vec<u8>) {
        let Some(encoding) = self.encoding else {
            self.first.extend_from_slice(bytes);
            if self.first.len() >= MARK_BYTES_MAX || is_last {
                let first = std::mem::take(&mut self.first);
                self.begin(Encoding::for_bom(&first).map_or(self.named.0, |(marked, _)| marked));
                self.push(&first, is_last, text);
            }
            return;
        };
        let start = text.len();
        if let LineEnd::Unknown { held } = self.line_end {
            text.resize(start + held, b'\r');
        }
        if let Some(decoder) = &mut self.utf16 {
            let end = text.len();
            text.resize(end + decoder.max_utf8_buffer_length(bytes.len()).unwrap_or_default(), 0);
            let (_, _, written, _) = decoder.decode_to_utf8(bytes, &mut text[end..], is_last);
            text.truncate(end + written);
        } else {
            text.extend_from_slice(bytes);
        }
        if is_last {
            // A decoder must not be used after its last bytes.
            self.begin(encoding);
        }
        self.end_lines(text, start, is_last);
    }

    /// The row in UTF-8. A row that is not valid in its encoding stays as it is.
    pub(crate) fn decoded(&self, row: &[u8]) -> Vec<u8> {
        let encoding = self.encoding.filter(|encoding| *encoding != UTF_8 && !is_utf16(encoding));
        let text = encoding.and_then(|encoding| encoding.decode_without_bom_handling_and_without_replacement(row));
        text.map_or_else(|| row.to_vec(), |text| text.into_owned().into_bytes())
    }

    /// How many bytes of the file this text came from.
    pub(crate) fn bytes_in_file(&self, text: &[u8]) -> u64 {
        if self.utf16.is_none() {
            return text.len() as u64;
        }
        let width = |byte: &u8| match byte {
            0x80..=0xbf => 0_u64,
            0xf0..=0xff => 4,
            _ => 2,
        };
        text.iter().map(width).sum()
    }

    fn begin(&mut self, encoding: &'static Encoding) {
        self.encoding = Some(encoding);
        self.utf16 = is_utf16(encoding).then(|| encoding.new_decoder_without_bom_handling());
    }

    fn end_lines(&mut self, text: &mut Vec<u8>, start: usize, is_last: bool) {
        if !self.knows_form() {
            let new = &text[start..];
            let rest = &new[memchr::memchr2(b'\r', b'\n', new).unwrap_or(new.len())..];
            self.line_end = match rest {
                [] | [b'\r'] | [b'\r', b'\r'] if !is_last => LineEnd::Unknown { held: rest.len() },
                // Programs that write CRLF to a text file of Windows produce CR CR LF.
                [] | [b'\n', ..] | [b'\r', b'\n', ..] | [b'\r', b'\r', b'\n', ..] => LineEnd::Feed,
                _ => LineEnd::Return,
            };
        }
        match self.line_end {
            LineEnd::Unknown { held } => text.truncate(text.len() - held),
            LineEnd::Return => text[start..].iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n'),
            LineEnd::Feed => {}
        }
    }
}

impl fmt::Debug for TextDecoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TextDecoder({:?}, {:?})", self.encoding, self.line_end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_id_depends_on_its_bytes_and_not_on_the_named_encoding() {
        let id = |encoding: &str, decoded: &str, row: &[u8]| {
            encoding.parse::<TextEncoding>().unwrap().event_id(decoded.to_owned(), row)
        };
        assert_eq!(id("windows-1250", "Dvořák", b"1,Dvo\xf8\xe1k"), "Dvoøák");
        assert_eq!(id("windows-1252", "Dvoøák", b"1,Dvo\xf8\xe1k"), "Dvoøák");
        assert_eq!(id("windows-1252", "ZoÃ«", b"1,Zo\xc3\xab"), "Zoë");
        assert_eq!(id("windows-1250", "Dvořák", b"/c?event_id=Dvo%C5%99%C3%A1k"), "Dvořák");
    }
}

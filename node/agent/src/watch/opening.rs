//! The first line of a file that has a time. It tells the parts of a log apart, and the event ids of their lines
//! derive from it.
//!
//! Headers, titles and comments are the same in each part, however long they are, so they are passed over. The rule
//! depends on no format, option or encoding. It must never change: a file that is read again has to get the same ids.

use sha2::{Digest, Sha256};

/// The opening is searched for in so many bytes. That is twice the longest row.
pub const BEGINNING_BYTES_MAX: usize = 512 << 10;
/// After so many lines without a time, those lines are the opening.
const LINES_MAX: usize = 50;
/// Seconds since the epoch have at least so many digits, from the year 2000 on.
const EPOCH_DIGITS_MIN: usize = 9;
/// Bytes of a hash that name a part.
const ID_BYTES: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Opening {
    text: Vec<u8>,
    /// Bytes of the beginning up to its end.
    pub end: usize,
    /// False while further bytes could change it.
    pub is_complete: bool,
}

impl Opening {
    /// `beginning`: the first bytes of a file, decompressed.
    pub fn of(beginning: &[u8]) -> Opening {
        let beginning = &beginning[..beginning.len().min(BEGINNING_BYTES_MAX)];
        let is_full = beginning.len() == BEGINNING_BYTES_MAX;
        let (mut start, mut lines) = (0, 0);
        for line in beginning.split(|byte| matches!(byte, b'\n' | b'\r')) {
            let (text, end) = (printable(line), start + line.len());
            let is_complete = end < beginning.len() || is_full;
            if has_time(&text) {
                return Opening { text, end, is_complete };
            }
            lines += usize::from(text.first().is_some_and(|first| *first != b'#'));
            if lines == LINES_MAX {
                return Opening { text: printable(&beginning[..end]), end, is_complete };
            }
            start = end + 1;
        }
        Opening { text: printable(beginning), end: beginning.len(), is_complete: is_full }
    }

    /// What the positions keep. The line itself has the address of a person.
    pub fn hash(&self) -> String {
        hex::encode(&Sha256::digest(&self.text)[..ID_BYTES])
    }
}

/// What the event ids of a file's lines derive from, when the watcher of this name reads it.
pub fn run_id(watcher: &str, beginning: &[u8]) -> String {
    part_id(watcher, &Opening::of(beginning).hash(), 0)
}

/// `attempt` tells parts apart that have the same opening and are no copies of each other.
pub fn part_id(watcher: &str, opening_hash: &str, attempt: u32) -> String {
    let mut hasher = Sha256::new();
    hasher.update((watcher.len() as u64).to_le_bytes());
    hasher.update(watcher.as_bytes());
    hasher.update(attempt.to_le_bytes());
    hasher.update(opening_hash.as_bytes());
    hex::encode(&hasher.finalize()[..ID_BYTES])
}

/// True for a line that is no comment and has a time of day or a number as long as a Unix time.
pub fn has_time(line: &[u8]) -> bool {
    let is_time_of_day = |four: &[u8]| matches!(four, [b'0'..=b'9', b':', b'0'..=b'9', b'0'..=b'9']);
    let is_epoch = |word: &[u8]| word.len() >= EPOCH_DIGITS_MIN && word.iter().all(u8::is_ascii_digit);
    !line.starts_with(b"#")
        && (line.windows(4).any(is_time_of_day)
            || line.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_').any(is_epoch))
}

/// Leaves out what depends on the encoding: a byte order mark, the zero bytes of UTF-16, and all that is not ASCII.
fn printable(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().copied().filter(|byte| matches!(byte, b'\t' | b' '..=b'~')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_of_a_part_depends_on_the_watcher_and_the_first_line_with_a_time_alone() {
        let id = run_id("web-1", b"1790000000,7\n");
        assert_eq!(id, "361b1648e1fa93a3154d76db6cce78f9", "another build repeats the same ids");
        let header = format!("#Date: 2026-12-20 10:00:00\n\nts,{}\n", "field_123456789,".repeat(500));
        let utf16: Vec<u8> = "\u{feff}ts,ad\r\n1790000000,7\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let after_hole = [vec![0; 9], b"1790000000,7".to_vec()].concat();
        for same in [format!("{header}1790000000,7\n1790000001,8\n").into_bytes(), utf16, after_hole] {
            assert_eq!(run_id("web-1", &same), id);
        }
        assert_ne!(run_id("web-2", b"1790000000,7\n"), id);
        assert_ne!(run_id("web-1", format!("{header}1790000000,8\n").as_bytes()), id);
    }

    #[test]
    fn an_opening_is_complete_with_its_line_end_or_after_many_lines_without_a_time() {
        let is_complete = |text: &str| Opening::of(text.as_bytes()).is_complete;
        assert!(!is_complete("") && !is_complete("ts,ad\n") && !is_complete("ts,ad\n10:00:00,7"));
        assert!(is_complete("ts,ad\n10:00:00,7\n") && is_complete("10:00:00,7\r"));
        assert!(is_complete(&"noise\n".repeat(LINES_MAX)) && is_complete(&"x".repeat(BEGINNING_BYTES_MAX)));
    }
}

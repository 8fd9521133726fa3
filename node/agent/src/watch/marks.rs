//! Hashes of what was read of a part. They show how far another file has the same content.

use clicktally_foreign_logs::log_place::LogPlace;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::opening::has_time;

/// The window of a place: so many bytes before it, or all if there are fewer.
pub const WINDOW_BYTES: usize = 16 << 10;
/// Lines before the newest place that are searched for in an edited file.
const LAST_LINES_MAX: usize = 8;
/// So many different lines in a row are no coincidence. A double click around a rotation repeats one.
const CONVINCING_LINES_MIN: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    /// Behind the hashed bytes.
    place: LogPlace,
    hash: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks {
    /// In the order of their places, and sparser with their distance from the newest: one for each power of two.
    windows: Vec<Mark>,
    last_lines: Vec<Mark>,
}

impl Marks {
    /// Records the newest place with its window.
    pub fn note(&mut self, place: LogPlace, window: &[u8]) {
        self.windows.retain(|mark| mark.place.offset < place.offset);
        self.windows.push(Mark { place, hash: hash_of(window) });
        self.windows.dedup_by_key(|mark| (place.offset - mark.place.offset).checked_ilog2());
        self.last_lines.clear();
        let (mut offset, mut line) = (place.offset, place.line);
        for text in window.split_inclusive(|byte| *byte == b'\n').rev() {
            let is_ended = text.ends_with(b"\n");
            // A line of UTF-16 does not end at this byte.
            if is_ended && !text.contains(&0) && has_time(text) {
                let place = LogPlace { offset, line, ..LogPlace::START };
                self.last_lines.insert(0, Mark { place, hash: hash_of(text.trim_ascii_end()) });
            }
            if self.last_lines.len() == LAST_LINES_MAX {
                break;
            }
            (offset, line) = (offset - text.len() as u64, line.saturating_sub(u64::from(is_ended)));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.windows.is_empty()
    }

    /// The places that have a window, in their order.
    pub fn places(&self) -> impl Iterator<Item = LogPlace> {
        self.windows.iter().map(|mark| mark.place)
    }

    /// True if the part had this window at the place. A previous release recorded no windows: its place fits if a line
    /// ends there.
    pub fn fits(&self, place: LogPlace, window: &[u8]) -> bool {
        match self.windows.iter().find(|mark| mark.place.offset == place.offset) {
            Some(mark) => mark.hash == hash_of(window),
            None => place.offset == 0 || place.is_inside_line || window.ends_with(b"\n"),
        }
    }

    /// Those that also hold for a file that is the same up to this offset.
    pub fn until(&self, offset: u64) -> Marks {
        let kept = |marks: &[Mark]| marks.iter().copied().filter(|mark| mark.place.offset <= offset).collect();
        Marks { windows: kept(&self.windows), last_lines: kept(&self.last_lines) }
    }

    /// Keeps the positions of a finished part short.
    pub fn keep_newest_window(&mut self) {
        self.windows.drain(..self.windows.len().saturating_sub(1));
    }

    /// True if the last lines are one line, or its repeats.
    pub fn is_repetitive(&self) -> bool {
        self.last_lines.first().is_some_and(|first| self.last_lines.iter().all(|line| line.hash == first.hash))
    }

    /// Starts a search for the last lines, in a file that is the same up to this offset.
    pub fn search_from(&self, offset: u64) -> LineSearch {
        let lines = self.last_lines.iter().copied().filter(|line| line.place.offset > offset).collect();
        LineSearch { lines, passed: 0, end: offset, in_a_row: 0, in_a_row_max: 0 }
    }
}

pub fn hash_of(bytes: &[u8]) -> u64 {
    let mut first = [0; 8];
    first.copy_from_slice(&Sha256::digest(bytes)[..8]);
    u64::from_le_bytes(first)
}

/// Finds the last lines of a part in a file where they may have moved, and where some of them may be missing.
#[derive(Debug)]
pub struct LineSearch {
    lines: Vec<Mark>,
    /// Those of `lines` up to the newest that was found.
    passed: usize,
    /// The offset behind that line in the searched file.
    end: u64,
    /// Different lines that were found with no other line between them.
    in_a_row: usize,
    in_a_row_max: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundLine {
    /// Where to go on in the searched file. It has the line number of the part, so that following lines keep their ids.
    pub place: LogPlace,
    pub has_moved: bool,
    /// No line that was read of the part follows it.
    pub is_last: bool,
    /// Enough lines were found to rule out a coincidence.
    pub is_convincing: bool,
}

impl LineSearch {
    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Takes the next line of the file: its hash without the line end, and the offset behind it.
    pub fn see(&mut self, hash: u64, end: u64) {
        let (passed, ahead) = self.lines.split_at(self.passed);
        let is_repeat = self.in_a_row > 0 && passed.last().is_some_and(|line| line.hash == hash);
        match ahead.iter().position(|line| line.hash == hash) {
            Some(missing) => self.passed += missing + 1,
            // Equal lines may reach back further than the recorded ones.
            None if is_repeat => {}
            None => {
                self.in_a_row = 0;
                return;
            }
        }
        self.end = end;
        self.in_a_row += usize::from(!is_repeat);
        self.in_a_row_max = self.in_a_row_max.max(self.in_a_row);
    }

    pub fn found(&self) -> Option<FoundLine> {
        let line = self.lines[..self.passed].last()?;
        let mut hashes: Vec<u64> = self.lines.iter().map(|line| line.hash).collect();
        hashes.dedup();
        // In a log with few fields, a few different lines recur all the time.
        let is_varied = hashes.iter().enumerate().all(|(index, hash)| !hashes[..index].contains(hash));
        Some(FoundLine {
            place: LogPlace { offset: self.end, ..line.place },
            has_moved: self.end != line.place.offset,
            is_last: self.passed == self.lines.len(),
            is_convincing: is_varied && self.in_a_row_max >= CONVINCING_LINES_MIN,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(offset: u64, line: u64) -> LogPlace {
        LogPlace { offset, line, ..LogPlace::START }
    }

    /// Each letter is a line of 7 bytes.
    fn search(part: &str, file: &str) -> Option<(u64, u64, bool)> {
        let text: String = part.chars().map(|letter| format!("0:00 {letter}\n")).collect();
        let mut marks = Marks::default();
        marks.note(place(text.len() as u64, part.len() as u64 + 1), text.as_bytes());
        let mut search = marks.search_from(0);
        for (letter, line) in file.chars().zip(1..) {
            search.see(hash_of(format!("0:00 {letter}").as_bytes()), 7 * line);
        }
        search.found().map(|found| (found.place.offset / 7, found.place.line, found.is_convincing))
    }

    #[test]
    fn the_last_lines_are_found_where_they_have_moved_and_keep_their_numbers() {
        assert_eq!(search("abcdefghijkl", "acdefghijklxy"), Some((11, 13, true)), "an early line is deleted");
        assert_eq!(search("abcdef", "defxy"), Some((3, 7, true)), "the first lines are cut off");
        assert_eq!(search("abcdef", "abdexy"), Some((4, 6, true)), "the last line is deleted");
        assert_eq!(search("aaaaaaaaaaaa", "aaaaaaaaaaax"), Some((11, 13, false)));
        assert_eq!(search("abcdef", "fxy"), Some((1, 7, false)), "a double click around a rotation");
        assert_eq!(search("abcabc", "abcx"), Some((3, 4, false)), "these lines recur");
        assert_eq!(search("abcdef", "xyz"), None);
    }

    #[test]
    fn few_windows_are_kept_and_one_is_never_far_before_any_place() {
        let mut marks = Marks::default();
        (1..=5_000).for_each(|step| marks.note(place(100 * step, step), b"x"));
        let offsets: Vec<u64> = marks.places().map(|place| place.offset).collect();
        assert!(offsets.len() < 20 && offsets.last() == Some(&500_000), "{offsets:?}");
        for distance in [100, 1_000, 10_000, 100_000] {
            let before = offsets.iter().rfind(|offset| **offset <= 500_000 - distance).unwrap();
            assert!(500_000 - before <= 8 * distance, "{distance} in {offsets:?}");
        }
    }
}

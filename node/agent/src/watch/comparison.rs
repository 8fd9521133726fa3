//! How far a file has the content of known parts.

use std::io;

use clicktally_foreign_logs::log_place::LogPlace;
use clicktally_foreign_logs::rows::ROW_BYTES_MAX;

use super::content::{Beginning, Content};
use super::listing::ListedFile;
use super::marks::{FoundLine, LineSearch, hash_of};
use super::positions::LogPart;

/// What a file shares with a part.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shared {
    /// The furthest place of the part at which the file has the same window.
    pub(super) place: LogPlace,
    /// It has another window at a later place.
    pub(super) differs: bool,
}

/// True if the file may have the part's content. Without a recorded opening, a long header may be all that is alike.
pub(super) fn begins_alike(part: &LogPart, beginning: &Beginning) -> bool {
    match &part.opening {
        Some(opening) => *opening == beginning.opening_hash,
        None => part.head.begins(&beginning.head),
    }
}

/// True if they are alike in more than a header.
pub(super) fn opens_alike(part: &LogPart, beginning: &Beginning) -> bool {
    begins_alike(part, beginning) && (part.opening.is_some() || part.head.reaches(beginning.opening_end))
}

/// One result for each part. It reads a compressed file once.
pub(super) fn compare(file: &ListedFile, parts: &[&LogPart]) -> io::Result<Vec<Shared>> {
    let mut places = Vec::new();
    for (index, part) in parts.iter().enumerate() {
        places.extend(part.marks.places().chain([part.place]).map(|place| (place, index)));
    }
    places.sort_by_key(|(place, _)| place.offset);
    let mut shared = vec![Shared { place: LogPlace::START, differs: false }; parts.len()];
    let mut content = Content::open(file)?;
    for (place, index) in places {
        if !content.skip_to(place.offset)? {
            break;
        }
        if parts[index].marks.fits(place, content.window(place.offset)) {
            shared[index] = Shared { place, differs: false };
        } else {
            shared[index].differs = true;
        }
    }
    Ok(shared)
}

/// Searches the file from this offset on for the last lines of the parts. One result for each part.
pub(super) fn find_last_lines(
    file: &ListedFile,
    offset: u64,
    parts: &[&LogPart],
) -> io::Result<Vec<Option<FoundLine>>> {
    let mut searches: Vec<LineSearch> = parts.iter().map(|part| part.marks.search_from(offset)).collect();
    let mut content = Content::open(file)?;
    let mut has_more = !searches.iter().all(LineSearch::is_empty) && content.skip_to(offset)?;
    let (mut line, mut end) = (Vec::new(), offset);
    while has_more {
        let piece = content.scan(u64::MAX)?;
        has_more = !piece.is_empty();
        for text in piece.split_inclusive(|byte| *byte == b'\n') {
            end += text.len() as u64;
            if line.len() < ROW_BYTES_MAX {
                line.extend_from_slice(text);
            }
            if text.ends_with(b"\n") {
                let hash = hash_of(line.trim_ascii_end());
                searches.iter_mut().for_each(|search| search.see(hash, end));
                line.clear();
            }
        }
    }
    Ok(searches.iter().map(LineSearch::found).collect())
}

//! Where the content of a new file comes from: which known part it is a copy of, and where its new lines begin.

use std::io;

use clicktally_foreign_logs::log_place::LogPlace;

use super::comparison::{Shared, begins_alike, compare, find_last_lines, opens_alike};
use super::content::Beginning;
use super::listing::ListedFile;
use super::log_names::Role;
use super::marks::Marks;
use super::part_rule::Relative;
use super::positions::LogPart;

/// A part with what the present look has found of it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Known<'a> {
    pub(super) id: &'a str,
    pub(super) part: &'a LogPart,
    pub(super) has_file: bool,
    /// That of its file, if it is listed.
    pub(super) role: Option<Role>,
}

impl Known<'_> {
    /// True if the file may be a copy of it.
    pub(super) fn is_related(&self, beginning: &Beginning) -> bool {
        let is_missing = !self.has_file && !self.part.is_whole;
        !self.part.is_history
            && (opens_alike(self.part, beginning) || (is_missing && begins_alike(self.part, beginning)))
    }
}

/// How a file goes on from a known part.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) id: String,
    pub(super) place: LogPlace,
    pub(super) marks: Marks,
    /// Parts without a file, of which this one has all that was read.
    pub(super) supersedes: Vec<String>,
    /// What may be counted wrongly. It completes a sentence that begins with the file's name.
    pub(super) doubt: Option<&'static str>,
}

const EDITED: &str = "was edited. The watcher goes on behind the last line that it had read: a line that was added or \
                      changed before that one is not sent";
pub(super) const DIFFERS: &str = "begins as a file that was read before, but differs from it, and is read again. If it \
                                  replaces that file, clicks older than the newest one read are set aside";
const COPY: &str = "begins with the lines of another file, and is taken for its copy: the equal lines are counted once";
const HEADER_ONLY: &str = "is taken for a file that a previous release was reading, but only their headers can be \
                           compared: its first lines are skipped";

/// The related parts, compared with a file.
pub(super) struct Relatives<'a> {
    compared: Vec<(Known<'a>, Shared)>,
}

impl<'a> Relatives<'a> {
    pub(super) fn compare(file: &ListedFile, related: Vec<Known<'a>>) -> io::Result<Relatives<'a>> {
        let parts: Vec<&LogPart> = related.iter().map(|known| known.part).collect();
        let shared = if parts.is_empty() { Vec::new() } else { compare(file, &parts)? };
        Ok(Relatives { compared: related.into_iter().zip(shared).collect() })
    }

    fn nearest(&self) -> Option<(Known<'a>, Shared)> {
        // An earlier copy of a log fits whole, although the log was read further and then edited behind that copy's end.
        let is_outdated = |(known, shared): &(Known<'_>, Shared)| {
            let is_edited_later = |(other, of_other): &(Known<'_>, Shared)| {
                of_other.differs
                    && !other.has_file
                    && !other.part.is_whole
                    && other.part.place.offset > shared.place.offset
            };
            is_superseded(known, shared) && known.part.is_whole && self.compared.iter().any(is_edited_later)
        };
        let rank = |(known, shared): &(Known<'_>, Shared)| {
            (is_superseded(known, shared), shared.place.offset, !known.has_file, known.part.place.offset)
        };
        self.compared.iter().copied().filter(|relative| !is_outdated(relative)).max_by_key(rank)
    }

    pub(super) fn relative(&self) -> Option<Relative> {
        self.nearest().map(|(known, shared)| Relative {
            is_continued: shared.place == known.part.place,
            has_file: known.has_file,
            is_repetitive_rotation: known.part.was_named
                && known.role == Some(Role::Rotation)
                && known.part.marks.is_repetitive(),
        })
    }

    /// `None` without a related part.
    pub(super) fn origin(&self, file: &ListedFile, beginning: &Beginning) -> io::Result<Option<Origin>> {
        let Some((known, shared)) = self.nearest() else { return Ok(None) };
        let part = known.part;
        let superseded = self.compared.iter().filter(|(known, shared)| is_superseded(known, shared));
        let mut origin = Origin {
            id: known.id.to_owned(),
            place: shared.place,
            marks: part.marks.until(shared.place.offset),
            supersedes: superseded.map(|(known, _)| known.id.to_owned()).collect(),
            doubt: None,
        };
        if shared.place == part.place {
            if part.marks.is_empty() && part.place.offset > 0 && !opens_alike(part, beginning) {
                origin.doubt = Some(HEADER_ONLY);
            } else if file.role == Role::Named && known.has_file {
                origin.doubt = Some(COPY);
            }
            return Ok(Some(origin));
        }
        let found = find_last_lines(file, shared.place.offset, &[part])?.pop().flatten();
        if let Some(found) = found {
            origin.place = found.place;
            origin.supersedes.extend((found.is_last && !known.has_file).then(|| known.id.to_owned()));
        }
        origin.doubt = match found {
            Some(found) if found.has_moved || shared.differs => Some(EDITED),
            None if shared.differs => Some(DIFFERS),
            // Without its last lines, a shorter file may as well lack some in the middle.
            None if file.role == Role::Named => Some(DIFFERS),
            Some(_) if file.role == Role::Named && known.has_file => Some(COPY),
            // A rotation's copy, which was made before the last lines were written.
            _ => None,
        };
        Ok(Some(origin))
    }
}

fn is_superseded(known: &Known<'_>, shared: &Shared) -> bool {
    !known.has_file && shared.place == known.part.place
}

/// Finds out whether a file with an unknown opening is a part of its log whose first lines were cut off.
pub(super) fn origin_of_trimmed(file: &ListedFile, known: &[Known<'_>]) -> io::Result<Option<Origin>> {
    let is_recent = |known: &&Known<'_>| known.part.log == file.log && !(known.part.is_whole && known.has_file);
    let recent: Vec<&Known<'_>> = known.iter().filter(is_recent).collect();
    let parts: Vec<&LogPart> = recent.iter().map(|known| known.part).collect();
    let found = find_last_lines(file, 0, &parts)?.into_iter().zip(recent);
    let convincing = found.filter_map(|(found, known)| Some((found.filter(|found| found.is_convincing)?, known)));
    Ok(convincing.max_by_key(|(found, known)| (found.place.offset, !known.has_file)).map(|(found, known)| Origin {
        id: known.id.to_owned(),
        place: found.place,
        marks: Marks::default(),
        supersedes: (found.is_last && !known.has_file).then(|| known.id.to_owned()).into_iter().collect(),
        doubt: Some(EDITED),
    }))
}

//! The life of a file: what becomes of it, given what PostgreSQL knows and what the store holds. Pure.
//!
//! ```text
//! written ─▶ Listed ─▶ Merged ─▶ forgotten ─▶ deleted        rewritten by an erasure, or rebuilt:
//!               ├────▶ Expired ──────────────▶ deleted        the row keeps its state, and its previous
//!               ◀────▶ GivenUp                                version is deleted
//! ```
//!
//! PostgreSQL and the store may have been restored to different times, and either may have lost something. But a file
//! has every record between its offsets. So any stored files that cover the offsets of a row can replace its file:
//! other versions of it, its parts or a merged file. The same holds for Kafka. Hence two rules:
//!
//! 1. A row whose file is missing is rebuilt from what covers it. Only offsets that nothing covers are given up.
//! 2. A file is deleted only if no row names it, and every row that shares an offset with it has its own file.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use clicktally_database::billing::known_files::{HOLE_SHA256, KnownFile, Life};
use clicktally_proto::fault::is_broken;

use super::file_name::{FileName, stem_of};

/// The component that appends files to a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Writer {
    /// The archiver continues at the end of the manifest, so a file beyond that end may get its row at any moment.
    #[default]
    Archiver,
    /// Different imports may have used the same offsets, so only another version of the same file can replace a missing
    /// file.
    Importer,
    /// Nothing appends: the topic is of an earlier generation, the cluster is being restored, or the files belong to
    /// committed reviews.
    None,
}

/// All that is known of one partition.
#[derive(Debug, Default)]
pub struct PartitionFiles {
    /// The files that PostgreSQL has rows for. The parts of merged files come first.
    pub known: Vec<KnownFile>,
    /// The files in the object store, by name.
    pub stored: BTreeMap<String, FileName>,
    /// Stored files that are not what their rows or names say. They count as missing.
    pub damaged: BTreeSet<String>,
    /// Stored files from which a row could not be rebuilt.
    pub unusable: BTreeSet<String>,
    /// The offsets that Kafka has.
    pub in_log: Range<u64>,
    /// Rows at whose offsets Kafka has other records, as after an unclean election.
    pub not_in_log: BTreeSet<usize>,
    pub writer: Writer,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    File(String),
    Log,
    Nowhere,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Piece {
    pub offsets: Range<u64>,
    pub source: Source,
}

/// One step of a repair. A row is identified by its index in [`PartitionFiles::known`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Drop the row of a missing part of a merged file. No run has read the part, so it is not needed.
    Forget(usize),
    /// The row gets a file with all its records.
    Rebuild(usize, Vec<Piece>),
    /// Each piece gets a row in the place of this one.
    Split(usize, Vec<Piece>),
    GiveUp(usize),
    /// Each piece gets a row at the end of the manifest.
    Append(Vec<Piece>),
}

impl Step {
    pub fn pieces(&self) -> &[Piece] {
        match self {
            Step::Rebuild(_, pieces) | Step::Split(_, pieces) | Step::Append(pieces) => pieces,
            Step::Forget(_) | Step::GiveUp(_) => &[],
        }
    }

    /// Whether the step gives up records, which needs an operator's decision.
    pub fn loses_records(&self) -> bool {
        matches!(self, Step::GiveUp(_)) || self.pieces().iter().any(|piece| piece.source == Source::Nowhere)
    }
}

/// A stored file that no row needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unnamed {
    /// It may be deleted.
    Orphan,
    /// It may be deleted while no import runs.
    OfImport,
    /// The file has offsets that the manifest lacks, and no writer will add them. No erasure reaches it.
    Leftover,
    /// The file's offsets are still to be archived, or the manifest's file for them is missing.
    Kept,
}

pub fn offsets_of(known: &KnownFile) -> Range<u64> {
    known.file.offset_from..known.file.offset_to
}

impl PartitionFiles {
    /// Plans the steps that restore a file for every row, and a row for every stored record.
    pub fn steps(&self) -> Vec<Step> {
        let sources = Sources::of(self);
        let mut steps =
            Vec::from_iter(self.known.iter().enumerate().filter_map(|(row, known)| self.step(row, known, &sources)));
        // An archiver cannot continue where Kafka has deleted the next record.
        if self.writer == Writer::None || (self.writer == Writer::Archiver && self.end() < self.in_log.start) {
            let mut beyond = sources.cover(self.end()..sources.end(), &self.in_log);
            // Stop at the first offset that must come from Kafka, because the archiver resumes there.
            beyond.truncate(beyond.iter().take_while(|piece| piece.source != Source::Log).count());
            steps.extend((!beyond.is_empty()).then_some(Step::Append(beyond)));
        }
        steps
    }

    fn step(&self, row: usize, known: &KnownFile, sources: &Sources<'_>) -> Option<Step> {
        match known.life {
            Life::Expired => return None,
            Life::Listed | Life::Merged { .. } if self.has(known) => return None,
            Life::Merged { is_billed: false } => return Some(Step::Forget(row)),
            Life::Listed | Life::Merged { is_billed: true } | Life::GivenUp => {}
        }
        let pieces = match sources.version_of(known) {
            Some(version) => vec![Piece { offsets: offsets_of(known), source: Source::File(version.to_owned()) }],
            None if self.writer == Writer::Importer => Vec::new(),
            None if self.not_in_log.contains(&row) => sources.cover(offsets_of(known), &(0..0)),
            None => sources.cover(offsets_of(known), &self.in_log),
        };
        let found = pieces.iter().filter(|piece| piece.source != Source::Nowhere).count();
        if found > 0 && found == pieces.len() && known.file.sha256 != HOLE_SHA256 {
            Some(Step::Rebuild(row, pieces))
        } else if found > 0 && known.is_in_manifest {
            Some(Step::Split(row, pieces))
        } else {
            (known.life != Life::GivenUp).then_some(Step::GiveUp(row))
        }
    }

    pub fn unnamed(&self) -> Vec<(&str, Unnamed)> {
        let is_needed = |known: &&KnownFile| matches!(known.life, Life::Listed | Life::Merged { .. });
        let named: BTreeSet<&str> = self.known.iter().filter(is_needed).map(|known| known.file.file.as_str()).collect();
        let is_missing = |known: &&KnownFile| {
            matches!(known.life, Life::Listed | Life::Merged { is_billed: true }) && !self.has(known)
        };
        let missing = Vec::from_iter(self.known.iter().filter(is_missing));
        let given_up =
            Vec::from_iter(self.known.iter().filter(|known| known.life == Life::GivenUp && known.is_in_manifest));
        let end = self.end();
        let fate = |offsets: &Range<u64>| {
            let shares =
                |known: &&KnownFile| known.file.offset_from < offsets.end && offsets.start < known.file.offset_to;
            match self.writer {
                _ if missing.iter().any(shares) => Unnamed::Kept,
                _ if given_up.iter().any(shares) => Unnamed::Leftover,
                _ if offsets.end <= end => Unnamed::Orphan,
                Writer::Archiver => Unnamed::Kept,
                Writer::Importer => Unnamed::OfImport,
                Writer::None => Unnamed::Leftover,
            }
        };
        let unnamed = self.stored.iter().filter(|(file, _)| !named.contains(file.as_str()));
        unnamed.map(|(file, name)| (file.as_str(), fate(&name.offsets))).collect()
    }

    pub fn has(&self, known: &KnownFile) -> bool {
        self.stored.contains_key(&known.file.file) && !self.damaged.contains(&known.file.file)
    }

    /// Whether the steps may depend on what Kafka has.
    pub fn may_need_log(&self) -> bool {
        let end = self.end();
        self.known.iter().any(|known| known.life != Life::Expired && !self.has(known))
            || self.stored.values().any(|name| name.offsets.end > end)
    }

    /// Where the manifest ends.
    pub fn end(&self) -> u64 {
        self.known.iter().map(|known| known.file.offset_to).max().unwrap_or(0)
    }
}

/// What rows can be rebuilt from.
struct Sources<'a> {
    /// The usable files, sorted by first offset, then by end offset, then by version.
    files: Vec<(&'a str, &'a Range<u64>)>,
    /// For each position in `files`, the index of the file with the highest end offset up to that position.
    furthest: Vec<usize>,
}

impl<'a> Sources<'a> {
    fn of(partition: &'a PartitionFiles) -> Sources<'a> {
        let is_usable = |file: &str| !partition.damaged.contains(file) && !partition.unusable.contains(file);
        let stored = partition.stored.iter().map(|(file, name)| (file.as_str(), &name.offsets));
        let mut files = Vec::from_iter(stored.filter(|(file, _)| is_usable(file)));
        if is_broken("older-version-ignored") {
            let known = BTreeMap::from_iter(partition.known.iter().filter_map(|known| stem_of(&known.file.file)));
            files.retain(|(file, _)| stem_of(file).is_some_and(|(stem, version)| known.get(stem) <= Some(&version)));
        }
        files.sort_by_key(|(file, offsets)| (offsets.start, offsets.end, stem_of(file).map(|(_, version)| version)));
        let mut furthest: Vec<usize> = Vec::new();
        for (place, (_, offsets)) in files.iter().enumerate() {
            furthest.push(furthest.last().copied().filter(|other| files[*other].1.end > offsets.end).unwrap_or(place));
        }
        Sources { files, furthest }
    }

    fn end(&self) -> u64 {
        self.furthest.last().map_or(0, |place| self.files[*place].1.end)
    }

    /// The files that begin at this offset or before it.
    fn up_to(&self, offset: u64) -> &[(&'a str, &'a Range<u64>)] {
        &self.files[..self.files.partition_point(|(_, offsets)| offsets.start <= offset)]
    }

    /// The newest usable version of the row's file.
    fn version_of(&self, known: &KnownFile) -> Option<&'a str> {
        let (from, stem) = (known.file.offset_from, stem_of(&known.file.file)?.0);
        let alike = self.up_to(from).iter().rev().take_while(|(_, offsets)| offsets.start == from);
        alike.map(|(file, _)| *file).find(|file| stem_of(file).is_some_and(|(other, _)| other == stem))
    }

    /// Finds a source for each part of `offsets`. Files are preferred to Kafka, and a file that begins at the needed
    /// offset is preferred because it needs no cutting.
    fn cover(&self, offsets: Range<u64>, in_log: &Range<u64>) -> Vec<Piece> {
        let (mut pieces, mut due) = (Vec::new(), offsets.start);
        while due < offsets.end {
            let before = self.up_to(due);
            let beginning = before.last().filter(|(_, offsets)| offsets.start == due);
            let furthest = before.len().checked_sub(1).map(|last| &self.files[self.furthest[last]]);
            let next_file = self.files.get(before.len()).map_or(u64::MAX, |(_, offsets)| offsets.start);
            let (source, end) = match beginning.or(furthest).filter(|(_, offsets)| offsets.end > due) {
                Some((file, offsets)) => (Source::File((*file).to_owned()), offsets.end),
                None if in_log.contains(&due) => (Source::Log, next_file.min(in_log.end)),
                None if due < in_log.start && !in_log.is_empty() => (Source::Nowhere, next_file.min(in_log.start)),
                None => (Source::Nowhere, next_file),
            };
            pieces.push(Piece { offsets: due..end.min(offsets.end), source });
            due = end;
        }
        pieces
    }
}

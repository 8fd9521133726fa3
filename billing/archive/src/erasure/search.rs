//! The stage that finds the files which may hold some people. It also brings their index up to date.
//!
//! The name of an index under `people/` is derived from the files that it covers. So a listing shows which indexes are
//! out of date.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use clicktally_archive_file::people_index::{FileId, Header, PeopleIndex};
use clicktally_archive_file::{SubjectCount, marks_of};
use clicktally_database::Day;
use clicktally_database::billing::ManifestFile;
use clicktally_database::billing::rewrites::RewritableFile;
use clicktally_privacy::matched::Tally;
use clicktally_privacy::{SubjectHash, SubjectKey, Subjects};
use clicktally_proto::next_move::NextMove;
use ring::digest;
use serde::{Deserialize, Serialize};

use crate::error::ArchiveError;
use crate::store::sha256_of;
use crate::work::{Context, Task};

pub(super) const FOLDER: &str = "people";
/// Version of the index. Increment it when a record gets other marks, or the format changes.
const VERSION: u8 = 1;
/// Maximum number of rows per index, which then takes about 20 MB.
const ROWS_PER_CHUNK: u64 = 4_000_000;

/// The input that all tasks of an erasure share.
pub(super) type SharedSubjects = (SubjectKey, Vec<SubjectHash>);

pub(super) struct ErasureTarget {
    pub(super) subjects: std::sync::Arc<Subjects>,
    /// The subjects' marks, sorted.
    marks: Vec<u64>,
}

pub(super) fn erasure_target((key, hashes): SharedSubjects) -> ErasureTarget {
    let marks = BTreeSet::from_iter(hashes.iter().map(SubjectHash::mark)).into_iter().collect();
    ErasureTarget { subjects: Subjects::new(key, hashes).into(), marks }
}

fn id_of(key: SubjectKey, file: &ManifestFile) -> FileId {
    let hash = digest::digest(&digest::SHA256, &[&[VERSION][..], &key.0, file.sha256.as_bytes()].concat());
    std::array::from_fn(|at| hash.as_ref()[at])
}

/// Files of one partition and one day of arrival, which share an index.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Chunk {
    pub(super) day: Day,
    pub(super) place: String,
    /// The files, each with whether a merged file has its rows too.
    files: Vec<(ManifestFile, bool)>,
    /// The name of the index of exactly these files.
    pub(super) object: String,
    /// The stored index to start from: `object` if it exists, or else an earlier index of this place.
    pub(super) stored: Option<String>,
}

impl Chunk {
    /// Groups the files into chunks. `objects` lists the stored indexes.
    pub(super) fn all(key: SubjectKey, mut files: Vec<RewritableFile>, objects: &[String]) -> Vec<Chunk> {
        let origin = |file: &ManifestFile| (file.hour.date_naive(), file.stream, file.log_generation, file.shard);
        files.sort_by_key(|stored| (origin(&stored.file), stored.file.offset_from, stored.is_replaced));
        let (mut groups, mut rows) = (Vec::<Vec<(ManifestFile, bool)>>::new(), 0);
        for RewritableFile { file, is_replaced, .. } in files {
            rows += file.rows;
            match groups.last_mut().filter(|group| origin(&group[0].0) == origin(&file) && rows <= ROWS_PER_CHUNK) {
                Some(group) => group.push((file, is_replaced)),
                None => {
                    rows = file.rows;
                    groups.push(vec![(file, is_replaced)]);
                }
            }
        }
        let mut by_place: BTreeMap<&str, Vec<&String>> = BTreeMap::new();
        objects.iter().for_each(|name| by_place.entry(name.split('.').next().unwrap_or(name)).or_default().push(name));
        let mut numbers = BTreeMap::new();
        let chunk = |files: Vec<(ManifestFile, bool)>| {
            let origin @ (day, stream, generation, shard) = origin(&files[0].0);
            let number = *numbers.entry(origin).and_modify(|number| *number += 1).or_insert(0);
            let place = format!("{}-{generation}-{}-{number}", stream.as_str(), shard.0);
            let ids = Vec::from_iter(files.iter().flat_map(|(file, _)| id_of(key, file)));
            let stem = format!("{FOLDER}/day={day}/{place}");
            let object = format!("{stem}.{}.index", &sha256_of(&ids)[..16]);
            let stored =
                by_place.get(stem.as_str()).and_then(|names| names.iter().max_by_key(|name| ***name == object));
            Chunk { day: day.into(), place, files, stored: stored.map(|name| (*name).clone()), object }
        };
        groups.into_iter().map(chunk).collect()
    }

    pub(super) fn is_indexed(&self) -> bool {
        self.stored.as_ref() == Some(&self.object)
    }
}

/// The task that searches one chunk. Its only input is [`SharedSubjects`].
#[derive(Serialize, Deserialize)]
pub(super) struct Search {
    pub(super) chunk: Chunk,
    /// Whether the task also reads the matching files, and counts the subjects' records.
    pub(super) counts: bool,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Found {
    /// The files that may hold a subject, including those that could not be indexed.
    pub(super) files: Vec<String>,
    pub(super) tally: Tally,
}

/// `None`: the file is missing or damaged. The rewrite reports that.
fn readable<T>(read: Result<T, ArchiveError>) -> Result<Option<T>, ArchiveError> {
    match read {
        Err(error) if error.next_move() == NextMove::Retry => Err(error),
        read => Ok(read.ok()),
    }
}

type ReadRanges<'a> = &'a mut dyn FnMut(&[Range<usize>]) -> Result<Option<Vec<Bytes>>, ArchiveError>;

/// The files that may have one of the marks. `None`: the index is gone or damaged.
fn look_up(ids: &[FileId], marks: &[u64], read: ReadRanges<'_>) -> Result<Option<BTreeSet<FileId>>, ArchiveError> {
    let header = read(std::slice::from_ref(&(0..Header::bytes_for(ids.len()))))?;
    let Some(header) = header.and_then(|bytes| Header::read(&bytes[0])) else { return Ok(None) };
    let (ranges, marks): (Vec<_>, Vec<_>) = header.sections_for(marks).into_iter().unzip();
    let Some(sections) = read(&ranges)? else { return Ok(None) };
    let found: Option<Vec<_>> =
        sections.iter().zip(marks).map(|(section, marks)| header.matches(section, marks)).collect();
    let unindexed = ids.iter().copied().filter(|id| !header.has(id));
    Ok(found.map(|found| found.into_iter().flatten().chain(unindexed).collect()))
}

impl Search {
    /// Reads only the files that the stored index lacks.
    fn renew_index(&self, context: &mut Context<'_>, key: SubjectKey, ids: &[FileId]) -> Result<Bytes, ArchiveError> {
        let Chunk { files, object, stored, .. } = &self.chunk;
        let stored = stored.as_deref().map(|name| context.read_file(name)).transpose()?.flatten();
        let empty = || PeopleIndex::new(files.len(), files.iter().map(|(file, _)| file.rows).sum());
        let mut index = stored.and_then(|object| PeopleIndex::read(&object, ids)).unwrap_or_else(empty);
        for ((file, _), id) in files.iter().zip(ids) {
            if !index.has(id) {
                readable(context.each_file(std::slice::from_ref(file), &mut |_, _, content| {
                    index.add(*id, &marks_of(&content, key)?);
                    Ok(())
                }))?;
            }
        }
        let content = index.write();
        context.put_file(object, content.clone())?;
        Ok(content.into())
    }
}

impl Task for Search {
    const STAGE: &'static str = "people";
    const IS_KEPT: bool = false;
    type Output = Found;

    fn run(self, context: &mut Context<'_>) -> Result<Found, ArchiveError> {
        let (target, Chunk { files, object, .. }) = (context.shared(0, erasure_target)?, &self.chunk);
        let key = target.subjects.key();
        let ids = Vec::from_iter(files.iter().map(|(file, _)| id_of(key, file)));
        let mut matches = None;
        if self.chunk.is_indexed() {
            matches = look_up(&ids, &target.marks, &mut |ranges| context.read_ranges(object, ranges))?;
        }
        if matches.is_none() {
            let index = self.renew_index(context, key, &ids)?;
            let slice = |range: &Range<usize>| index.slice(range.start..range.end.min(index.len()));
            matches = look_up(&ids, &target.marks, &mut |ranges| Ok(Some(ranges.iter().map(slice).collect())))?;
        }
        let (matches, mut found, mut count) =
            (matches.expect("it was just written"), Found::default(), SubjectCount::default());
        for ((file, is_replaced), _) in files.iter().zip(&ids).filter(|(_, id)| matches.contains(*id)) {
            found.files.push(file.file.clone());
            if self.counts && !is_replaced {
                let content = context.read_file(&file.file)?;
                let added = content.map(|content| count.add_file(&content, &target.subjects));
                if !matches!(added, Some(Ok(()))) {
                    tracing::warn!(
                        file = file.file,
                        "the records of this file are not counted: it is missing or damaged"
                    );
                }
            }
        }
        Ok(Found { tally: count.tally, ..found })
    }
}

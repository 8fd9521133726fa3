//! Brings an older manifest up to the archive's files. The archiver has written more files since, and the compactor
//! has merged and deleted some. Erasures have rewritten others.
//!
//! Reads: the listing of the archive, and each file that the manifest lacks. Writes: the manifest. Promises: a shard's
//! files follow each other from offset 0. A file's name tells its offsets, and it has every record of them, so any such
//! chain holds the same records. A repeat changes nothing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, NaiveDateTime, Utc};
use clicktally_archive_file::rows::{Fields, Filter, Origin, Rows, Selection};
use clicktally_database::billing::expired_files::expired_files;
use clicktally_database::billing::{ArchivedStream, IMPORTS, NewFile, all_files};
use clicktally_database::restoration::{name_generation, relink_files};
use clicktally_database::{Database, Day, LockSession};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;

use super::buffer::place_in_log;
use super::successors::{follow_successors, record_files, stem_of};
use crate::error::ArchiveError;
use crate::store::{ArchiveStore, sha256_of};

/// A stream, a generation of its topic, and a partition.
type Partition = (ArchivedStream, u32, ShardId);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Relinked {
    pub added_files: usize,
    /// Files of the manifest that are gone, and whose records no other file has.
    pub missing: Vec<String>,
    /// Files that cannot enter the manifest, because the file before them is gone.
    pub behind_gaps: Vec<String>,
    /// Files of imports that PostgreSQL does not know. Their names do not tell whether they count.
    pub unknown_imports: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    Listed,
    /// In the archive, and not in the manifest.
    Unlisted,
    /// In the manifest, and not in the archive.
    Gone,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Span {
    file: String,
    from: u64,
    to: u64,
    hour: DateTime<Utc>,
    standing: Standing,
}

/// `session` holds the compactor's lock, and no archiver runs. `first_log`: the raw topic that the cluster began with.
///
/// # Errors
/// `Database`; `Store`; `Parquet`.
#[clicktally_proto::boxed]
pub async fn relink(
    database: &Database,
    session: &mut LockSession,
    store: &ArchiveStore,
    first_log: LogId,
) -> Result<Relinked, ArchiveError> {
    let mut relinked = Relinked::default();
    name_generation(database, ArchivedStream::Clicks, 0, first_log).await?;
    follow_successors(database, session, store).await?;
    for (partition, mut spans) in spans_by_partition(database, store).await? {
        let (stream, generation, _) = partition;
        if generation == IMPORTS {
            relinked.unknown_imports += spans.iter().filter(|span| span.standing == Standing::Unlisted).count();
            spans.retain(|span| span.standing != Standing::Unlisted);
        } else {
            // The id of a topic that came after the backup is lost. A made-up one keeps later topics apart from it.
            name_generation(database, stream, generation, LogId(u128::from(generation).to_be_bytes())).await?;
        }
        let chain = longest_chain(&spans);
        let mut added = Vec::new();
        for span in &chain {
            match span.standing {
                Standing::Listed => {}
                Standing::Unlisted => added.push(describe(store, partition, span).await?),
                Standing::Gone => relinked.missing.push(span.file.clone()),
            }
        }
        let mut replaced = Vec::new();
        for span in &spans {
            match chain.get(chain.partition_point(|link| link.to <= span.from)) {
                None => relinked.behind_gaps.push(span.file.clone()),
                Some(link) if link.file != span.file && span.standing != Standing::Unlisted => {
                    replaced.push((span.file.as_str(), link.file.as_str()));
                }
                Some(_) => {}
            }
        }
        if !added.is_empty() {
            relink_files(session, &replaced, &added).await?;
            relinked.added_files += added.len();
        }
    }
    Ok(relinked)
}

async fn spans_by_partition(
    database: &Database,
    store: &ArchiveStore,
) -> Result<BTreeMap<Partition, Vec<Span>>, ArchiveError> {
    let mut stored = record_files(store).await?;
    let expired = expired_files(database).await?;
    let mut spans: BTreeMap<Partition, Vec<Span>> = BTreeMap::new();
    for file in all_files(database).await? {
        let standing =
            if stored.remove(&file.file) || expired.contains(&file.file) { Standing::Listed } else { Standing::Gone };
        let span = Span { file: file.file, from: file.offset_from, to: file.offset_to, hour: file.hour, standing };
        spans.entry((file.stream, file.log_generation, file.shard)).or_default().push(span);
    }
    for (partition, span) in stored.into_iter().filter_map(unlisted) {
        spans.entry(partition).or_default().push(span);
    }
    Ok(spans)
}

/// `None`: no archiver writes such a name.
fn unlisted(file: String) -> Option<(Partition, Span)> {
    let (stream, generation, shard, from) = place_in_log(&file)?;
    let to: u64 = stem_of(&file)?.0.rsplit_once('-')?.1.parse().ok().filter(|to| *to > from)?;
    let hour = file.split('/').find_map(|part| part.strip_prefix("hour="))?;
    let hour = NaiveDateTime::parse_from_str(&format!("{hour}:00"), "%Y-%m-%dT%H:%M").ok()?.and_utc();
    Some(((stream, generation, shard), Span { file, from, to, hour, standing: Standing::Unlisted }))
}

/// How far a chain reaches, how few of its files are gone, and how few are unlisted. More is better, in this order.
type Merit = (u64, Reverse<usize>, Reverse<usize>);

/// The best chain of files from offset 0.
fn longest_chain(spans: &[Span]) -> Vec<&Span> {
    let mut latest_first: Vec<&Span> = spans.iter().collect();
    latest_first.sort_by_key(|span| Reverse(span.from));
    let mut best_from: BTreeMap<u64, (Merit, &Span)> = BTreeMap::new();
    for span in latest_first {
        let (end, Reverse(gone), Reverse(new)) =
            best_from.get(&span.to).map_or((span.to, Reverse(0), Reverse(0)), |(merit, _)| *merit);
        let count = |standing| usize::from(span.standing == standing);
        let merit = (end, Reverse(gone + count(Standing::Gone)), Reverse(new + count(Standing::Unlisted)));
        if best_from.get(&span.from).is_none_or(|(best, _)| merit > *best) {
            best_from.insert(span.from, (merit, span));
        }
    }
    let at = |offset: u64| best_from.get(&offset).map(|(_, span)| *span);
    std::iter::successors(at(0), |span| at(span.to)).collect()
}

/// The row that the archiver wrote for the file. A malformed record has no event time.
async fn describe(store: &ArchiveStore, partition: Partition, span: &Span) -> Result<NewFile, ArchiveError> {
    let content = store.read(&span.file).await?;
    let (bytes, sha256) = (content.len() as u64, sha256_of(&content));
    let (mut rows, mut malformed_rows, mut days) = (0, 0, BTreeSet::new());
    let mut event_times_ms: Option<(u64, u64)> = None;
    for batch in (Selection { filter: Filter::All, fields: Fields::Ids }).of_file(content)? {
        for time in Rows::new(Origin::default(), batch?).event_times()? {
            rows += 1;
            let Some(time) = time else {
                malformed_rows += 1;
                continue;
            };
            let (earliest, latest) = event_times_ms.unwrap_or((time, time));
            event_times_ms = Some((earliest.min(time), latest.max(time)));
            days.extend(Day::of(time));
        }
    }
    let (stream, log_generation, shard) = partition;
    Ok(NewFile {
        file: span.file.clone(),
        stream,
        log_generation,
        shard,
        offset_from: span.from,
        offset_to: span.to,
        rows,
        malformed_rows,
        bytes,
        sha256,
        hour: span.hour,
        event_times_ms,
        days: days.into_iter().collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::Standing::{Gone, Listed, Unlisted};
    use super::*;

    fn chain(spans: &[(u64, u64, Standing)]) -> Vec<(u64, u64)> {
        let span = |&(from, to, standing): &(u64, u64, Standing)| Span {
            file: String::new(),
            from,
            to,
            hour: DateTime::default(),
            standing,
        };
        let spans: Vec<Span> = spans.iter().map(span).collect();
        longest_chain(&spans).iter().map(|span| (span.from, span.to)).collect()
    }

    #[test]
    fn listed_files_stay_and_an_orphan_does_not_end_the_chain() {
        let spans = [(0, 5, Listed), (5, 10, Listed), (0, 10, Unlisted), (10, 25, Unlisted), (10, 20, Unlisted)];
        assert_eq!(chain(&[&spans[..], &[(20, 30, Unlisted)]].concat()), [(0, 5), (5, 10), (10, 20), (20, 30)]);
    }

    #[test]
    fn a_merged_file_replaces_deleted_parts_also_if_it_reaches_beyond_the_manifest() {
        assert_eq!(chain(&[(0, 5, Listed), (5, 10, Gone), (0, 10, Unlisted)]), [(0, 10)]);
        assert_eq!(chain(&[(0, 5, Listed), (5, 8, Listed), (5, 20, Unlisted)]), [(0, 5), (5, 20)]);
    }

    #[test]
    fn a_lost_file_of_the_manifest_keeps_its_place_and_another_gap_ends_the_chain() {
        assert_eq!(chain(&[(0, 5, Gone), (5, 10, Unlisted), (12, 20, Unlisted)]), [(0, 5), (5, 10)]);
    }

    #[test]
    fn only_finished_files_have_a_span() {
        let name = "raw/log=00002/hour=2026-12-30T22/shard=00017/00000000000000000004-00000000000000000009";
        let (partition, span) = unlisted(format!("{name}.parquet")).unwrap();
        assert_eq!((partition, span.from, span.to), ((ArchivedStream::Clicks, 2, ShardId(17)), 4, 9));
        assert_eq!(span.hour.to_rfc3339(), "2026-12-30T22:00:00+00:00");
        assert_eq!(unlisted(format!("{name}.partial")), None);
    }
}

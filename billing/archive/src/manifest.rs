//! What follows from rows of the manifest: where offsets are missing, and which files came before others. Pure.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use chrono::{DateTime, Utc};
use clicktally_archive_file::FileFacts;
use clicktally_database::billing::ManifestFile;

/// Hours of arrival.
pub type Hours = RangeInclusive<DateTime<Utc>>;
/// The sort key of click files in the manifest: shard, generation and first offset.
pub(crate) type FileOrder = (u16, u32, u64);

pub(crate) fn order(file: &ManifestFile) -> FileOrder {
    (file.shard.0, file.log_generation, file.offset_from)
}

/// The fault of a file that does not begin where the one before it ends. The first file begins at offset 0.
pub fn gap_between(before: Option<&ManifestFile>, file: &ManifestFile) -> Option<String> {
    let due = before.map_or(0, |before| before.offset_to);
    (file.offset_from != due).then(|| format!("it begins at offset {}, expected {due}", file.offset_from))
}

/// Describes how a file's records differ from its manifest row, if they do.
pub fn fault_in(facts: &FileFacts, file: &ManifestFile) -> Option<String> {
    let FileFacts { rows, offsets, is_in_order, .. } = facts;
    let span = file.offset_from..file.offset_to;
    if *rows != file.rows {
        return Some(format!("it has {rows} rows, and the manifest says {}", file.rows));
    }
    if let Some(offsets) = offsets
        && !(span.contains(offsets.start()) && span.contains(offsets.end()))
    {
        return Some(format!("it has offsets {offsets:?}, and the manifest says {span:?}"));
    }
    (!is_in_order).then(|| "its records are not in the order of the log".to_owned())
}

/// The first offsets of the range that the files, in order, do not cover.
pub fn first_missing(files: &[ManifestFile], range: &Range<u64>) -> Option<Range<u64>> {
    let mut due = range.start;
    for file in files {
        if file.offset_from > due {
            return Some(due..file.offset_from.min(range.end));
        }
        due = due.max(file.offset_to);
    }
    (due < range.end).then_some(due..range.end)
}

/// The hours in which the files arrived, each extended back by `within`. Overlapping spans are merged.
pub fn hours_before(files: &[ManifestFile], within: Duration) -> Vec<Hours> {
    let hours: BTreeSet<DateTime<Utc>> = files.iter().map(|file| file.hour).collect();
    let mut spans: Vec<Hours> = Vec::new();
    for hour in hours {
        match spans.last_mut() {
            Some(last) if hour - within <= *last.end() => *last = *last.start()..=hour,
            _ => spans.push(hour - within..=hour),
        }
    }
    spans
}

/// Whether `file` is not in `of_day`, and a file of the day follows it in its shard no more than `within` later.
/// `of_day` is in manifest order.
pub fn is_before(file: &ManifestFile, of_day: &[ManifestFile], within: Duration) -> bool {
    let next = of_day.partition_point(|other| order(other) < order(file));
    let follows = |next: &ManifestFile| next.shard == file.shard && order(next) != order(file);
    of_day.get(next).is_some_and(|next| follows(next) && next.hour - within <= file.hour)
}

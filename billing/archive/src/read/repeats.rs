//! Finds copies of a day's clicks that claim another day.
//!
//! A run reads the files that have clicks of its day. The first copy of such a click may lie in another file, if its
//! time was changed on the way, and the click would be billed twice. So the ids of earlier files are compared with
//! those of the day, and files that share one are read as well. Most have none, and then only their column of ids is
//! read.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use chrono::{DateTime, Utc};
use clicktally_archive_file::rows::{ClickIds, Fields, Filter, Selection};
use clicktally_archive_file::scan::IdentityPart;
use clicktally_database::billing::{ManifestFile, files_arrived};
use clicktally_proto::event_time::UnixMillis;
use futures::TryStreamExt;

use super::reader::{ReadOptions, Reader, RowStream};
use crate::error::ArchiveError;
use crate::off_thread::off_thread;

/// What an id takes in a table that has just grown.
const ID_BYTES: usize = 24;

const IDS: Selection = Selection { filter: Filter::All, fields: Fields::Ids };

type Hours = RangeInclusive<DateTime<Utc>>;

impl Reader {
    /// Adds the files that hold an earlier copy of a click within the span. All are of clicks, in the order of the
    /// manifest.
    ///
    /// # Errors
    /// `Database`; `Store`; `File`.
    pub async fn with_repeats(
        &self,
        mut files: Vec<ManifestFile>,
        span: Range<UnixMillis>,
        options: &ReadOptions,
    ) -> Result<Vec<ManifestFile>, ArchiveError> {
        let mut near = Vec::new();
        for hours in hours_before(&files, options.repeats_within) {
            near.extend(files_arrived(&self.database, hours).await?);
        }
        let mut found = BTreeSet::new();
        for of_day in files.chunk_by(|one, next| one.shard == next.shard) {
            let is_earlier =
                |file: &&ManifestFile| file.shard == of_day[0].shard && is_before(file, of_day, options.repeats_within);
            let earlier: Vec<ManifestFile> = near.iter().filter(is_earlier).cloned().collect();
            let rows = of_day.iter().map(|file| file.rows as usize).sum();
            let mut parts = if earlier.is_empty() { Vec::new() } else { vec![IdentityPart::default()] };
            while let Some(part) = parts.pop() {
                if let Some(halves) =
                    part.halves().filter(|_| part.share_of(rows) > options.memory_bytes_max / ID_BYTES)
                {
                    parts.extend(halves);
                    continue;
                }
                let [of_day, earlier] = [of_day, &earlier].map(|files| self.files(files, IDS));
                // Decoding takes long, so it runs where threads may block.
                let (runtime, search) =
                    (tokio::runtime::Handle::current(), files_sharing_ids(of_day, earlier, part, span.clone()));
                found.extend(off_thread(move || runtime.block_on(search)).await?);
            }
        }
        files.extend(near.into_iter().filter(|file| found.contains(&file.file)));
        files.sort_by_key(order);
        Ok(files)
    }
}

/// As the manifest orders the files of clicks.
fn order(file: &ManifestFile) -> (u16, u32, u64) {
    (file.shard.0, file.log_generation, file.offset_from)
}

/// When the files arrived, and so much before. Spans that touch are one.
fn hours_before(files: &[ManifestFile], within: Duration) -> Vec<Hours> {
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

/// Whether the file is none of the day, and one of the day follows it soon enough. `of_day` is in order.
fn is_before(file: &ManifestFile, of_day: &[ManifestFile], within: Duration) -> bool {
    let next = of_day.partition_point(|other| order(other) < order(file));
    of_day.get(next).is_some_and(|next| order(next) != order(file) && next.hour - within <= file.hour)
}

/// The earlier files with a copy of a click of the span and the part.
async fn files_sharing_ids(
    mut of_day: RowStream<'static>,
    mut earlier: RowStream<'static>,
    part: IdentityPart,
    span: Range<UnixMillis>,
) -> Result<BTreeSet<String>, ArchiveError> {
    let (mut ids, mut found) = (ClickIds::default(), BTreeSet::new());
    while let Some(rows) = of_day.try_next().await? {
        ids.extend(
            rows.times_and_ids()?.filter(|(time_ms, id)| span.contains(time_ms) && part.holds(*id)).map(|(_, id)| id),
        );
    }
    while let Some(rows) = earlier.try_next().await? {
        if rows.times_and_ids()?.any(|(_, id)| ids.contains(&id)) {
            found.extend(rows.origin.file);
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample_file::sample_file;

    const WEEK: Duration = Duration::from_secs(7 * 24 * 3_600);

    #[test]
    fn files_are_searched_that_came_at_most_a_week_before_one_of_the_day() {
        let day = [sample_file(0, 10..20, 500), sample_file(0, 40..50, 2_000)];
        let is_searched = |offsets, hour| is_before(&sample_file(0, offsets, hour), &day, WEEK);
        assert!(is_searched(0..10, 500 - 168) && !is_searched(0..10, 500 - 169));
        assert!(!is_searched(20..30, 600) && is_searched(30..40, 1_999));
        assert!(!is_searched(50..60, 2_000), "it came later");
        assert!(!is_searched(10..20, 500), "it is one of the day");
        let spans: Vec<(i64, i64)> = hours_before(&day, WEEK)
            .into_iter()
            .map(|hours| (hours.start().timestamp() / 3_600, hours.end().timestamp() / 3_600))
            .collect();
        assert_eq!(spans, [(332, 500), (1_832, 2_000)]);
        let near = [sample_file(0, 0..1, 500), sample_file(1, 0..1, 600)];
        assert_eq!(hours_before(&near, WEEK).len(), 1);
    }
}

//! The life of a batch: its file in the archive, and its row in `reports.impression_batch`.
//!
//! The file is `impressions/day=ARRIVAL/KEY-COUNTS-CONTENT.parquet`. The name holds every field of the row, so a
//! database restored from a backup recovers later batches by listing the folder. The row decides which of two files
//! with one key counts.

use std::ops::Range;

use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::fault;

use super::counts::{Counts, file_rows};
use crate::day::Day;
use crate::day_files::{DayFile, DayFiles, Wanted};
use crate::error::DatabaseError;
use crate::reports::ReportStore;
use crate::reports::files::remove_files;

/// Retention of batches. Within it a retry is recognised, and a restore finds the batch.
pub const BATCHES_KEPT_DAYS: u16 = 35;
const NAMES_PER_QUERY: usize = 10_000;

#[derive(Debug, Clone)]
pub struct Batch {
    /// A hash of the batch's source and id. This hash and `counts_hash` are hexadecimal.
    pub key: String,
    pub counts_hash: String,
    pub counts: Counts,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stored {
    New,
    Repeated,
    /// A batch with the same id and different counts exists, so this batch is not counted.
    Conflicting,
}

fn folder_of(day: Day) -> String {
    format!("impressions/day={day}")
}

/// The key, the hash of the counts, and the first digits of the file's hash.
fn parts_of(file: &str) -> Option<[&str; 3]> {
    Vec::from_iter(file.rsplit('/').next()?.strip_suffix(".parquet")?.split('-')).try_into().ok()
}

/// Stores a batch, and returns once it is durable. An empty batch is not stored, so its id stays unused.
///
/// # Errors
/// `Sql`; `Archive`. The batch may be stored and counted despite the error.
#[clicktally_proto::boxed]
pub async fn store_batch(reports: &ReportStore, batch: &Batch, today: Day) -> Result<Stored, DatabaseError> {
    let Batch { key, counts_hash, counts } = batch;
    let compared = |known: &str| if known == counts_hash { Stored::Repeated } else { Stored::Conflicting };
    let known = sqlx::query_as(
        "SELECT (SELECT counts_hash FROM reports.impression_batch WHERE key = $1), EXISTS (TABLE billing.archive_identity)",
    );
    let (known, has_archive): (Option<String>, bool) = known.bind(key).fetch_one(reports.pool()).await?;
    if let Some(known) = known {
        return Ok(compared(&known));
    }
    // A node that only captures must not make its own folder the cluster's archive.
    if !has_archive {
        return Err(DatabaseError::Archive("no node with the role archive has run yet".into()));
    }
    let stem = format!("{}/{key}-{counts_hash}", folder_of(today));
    let Some(written) = file_rows(counts)?.store_as(reports.files()?.as_ref(), stem).await? else {
        return Ok(Stored::New);
    };
    fault::point("impressions.after_upload");
    let first = sqlx::query_as(
        "INSERT INTO reports.impression_batch AS known (key, counts_hash, file) VALUES ($1, $2, $3)
         ON CONFLICT (key) DO UPDATE SET file = known.file RETURNING counts_hash, xmax = 0",
    );
    let first = first.bind(key).bind(counts_hash).bind(written.stored.file);
    let (known, is_new): (String, bool) = first.fetch_one(reports.pool()).await?;
    Ok(if is_new { Stored::New } else { compared(&known) })
}

/// As [`read_batch`], for the batch with this key. `None`: there is none.
///
/// # Errors
/// `Sql`; `Archive`; `DayFileLost`.
#[clicktally_proto::boxed]
pub async fn stored_batch(reports: &ReportStore, key: &str) -> Result<Option<Vec<u8>>, DatabaseError> {
    let file = sqlx::query_scalar("SELECT file FROM reports.impression_batch WHERE key = $1").bind(key);
    let Some(file) = file.fetch_optional(reports.pool()).await? else { return Ok(None) };
    read_batch(reports.files()?.as_ref(), file).await.map(Some)
}

/// The tuples of a batch, for [`super::CountRow::all_in`].
///
/// # Errors
/// `Archive`; `DayFileLost`.
#[clicktally_proto::boxed]
pub async fn read_batch(store: &dyn DayFiles, file: String) -> Result<Vec<u8>, DatabaseError> {
    let sha256 = parts_of(&file).ok_or(DatabaseError::OutOfRange("the file of a batch of impressions"))?[2].to_owned();
    store.read(DayFile { file, rows: 0, bytes: 0, sha256 }, Wanted::default()).await
}

/// Gives a row to each batch that has arrived on the days of a span, and deletes the files whose key belongs to another file.
/// Returns the number of new rows.
///
/// # Errors
/// `Sql`; `Archive`.
#[clicktally_proto::boxed]
pub async fn relist_batches(reports: &ReportStore, arrival_ms: Range<UnixMillis>) -> Result<u64, DatabaseError> {
    let mut relisted = 0;
    for day in (arrival_ms.start / DAY_MS..=arrival_ms.end / DAY_MS).filter_map(|days| Day::of(days * DAY_MS)) {
        let files = reports.files()?.list(folder_of(day)).await?;
        let files = Vec::from_iter(files.iter().filter_map(|file| Some((file.as_str(), parts_of(file)?))));
        for some in files.chunks(NAMES_PER_QUERY) {
            let part = |place: usize| Vec::from_iter(some.iter().map(|(_, parts)| parts[place]));
            let names = Vec::from_iter(some.iter().map(|(file, _)| *file));
            let list = sqlx::query(
                "INSERT INTO reports.impression_batch SELECT * FROM unnest($1::text[], $2::text[], $3::text[]) ORDER BY 1, 3
                 ON CONFLICT DO NOTHING",
            );
            relisted += list.bind(part(0)).bind(part(1)).bind(&names).execute(reports.pool()).await?.rows_affected();
            let needless = sqlx::query_scalar(
                "SELECT name FROM unnest($1::text[], $2::text[]) stored (key, name) JOIN reports.impression_batch USING (key)
                 WHERE file <> name",
            );
            remove_files(reports, needless.bind(part(0)).bind(&names).fetch_all(reports.pool()).await?).await?;
        }
    }
    Ok(relisted)
}

/// Deletes the batches that are older than [`BATCHES_KEPT_DAYS`], once sums and publishers include them.
///
/// # Errors
/// `Sql`; `Archive`.
#[clicktally_proto::boxed]
pub async fn delete_old_batches(reports: &ReportStore) -> Result<(), DatabaseError> {
    loop {
        let old = sqlx::query_as(
            "SELECT key, file FROM reports.impression_batch batch
             WHERE is_summed AND accepted_at < audit.expiry_time() - $1 * interval '24 hours'
                AND NOT EXISTS (SELECT FROM reports.unfiled_batch WHERE file = batch.file) LIMIT 10000",
        );
        let old: Vec<(String, String)> = old.bind(i32::from(BATCHES_KEPT_DAYS)).fetch_all(reports.pool()).await?;
        if old.is_empty() {
            return Ok(());
        }
        let (keys, files): (Vec<String>, Vec<String>) = old.into_iter().unzip();
        // Delete the files before their rows, because a file without a row would be counted again.
        remove_files(reports, files).await?;
        let forget = sqlx::query("DELETE FROM reports.impression_batch WHERE key = ANY ($1)").bind(keys);
        forget.execute(reports.pool()).await?;
    }
}

//! The conversions of a day, read from the archive.

use bytes::Bytes;
use clicktally_archive_file::{ConversionsInForce, DayConversions, FileError};
use clicktally_database::billing::{ManifestFile, conversion_files};
use clicktally_database::{Database, Day};
use futures::future::try_join_all;

use super::reader::Reader;
use crate::error::ArchiveError;
use crate::off_thread::off_thread;
use crate::store::ArchiveStore;

/// A conversion is a copy if one with its event id is dated at most this long before its day.
const COPIES_WITHIN_MS: u64 = 30 * 86_400_000;
const FILES_IN_FLIGHT_MAX: usize = 8;

/// Without copies and retracted conversions. A user whose erasure is not finished is still named.
///
/// # Errors
/// `Database`; `Store`; `FileChanged`; `File`.
pub async fn conversions_of_day(
    database: &Database,
    store: &ArchiveStore,
    day: Day,
) -> Result<DayConversions, ArchiveError> {
    let _reader = Reader::open(database, store).await?;
    let in_force = ConversionsInForce::new(day.start_ms()..day.end_ms());
    let own = conversion_files(database, day..=day).await?;
    let in_force = read(store, own, in_force, ConversionsInForce::add_file).await?;

    let since_ms = day.start_ms().saturating_sub(COPIES_WITHIN_MS);
    let earlier = conversion_files(database, Day::of(since_ms).unwrap_or(day)..=day).await?;
    Ok(read(store, earlier, in_force, move |in_force, file| in_force.drop_copies_of(file, since_ms)).await?.finish())
}

/// Compares each file with its hash, and hands it to `take` in order.
async fn read(
    store: &ArchiveStore,
    files: Vec<ManifestFile>,
    mut in_force: ConversionsInForce,
    take: impl Fn(&mut ConversionsInForce, &Bytes) -> Result<(), FileError> + Copy + Send + 'static,
) -> Result<ConversionsInForce, ArchiveError> {
    for files in files.chunks(FILES_IN_FLIGHT_MAX) {
        let reads: Vec<_> = files.iter().map(|file| store.read_verified(file)).collect();
        let contents = try_join_all(reads).await?;
        in_force = off_thread(move || {
            contents.iter().try_for_each(|content| take(&mut in_force, content))?;
            Ok(in_force)
        })
        .await?;
    }
    Ok(in_force)
}

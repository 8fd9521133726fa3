//! The life of the files that `reports.sum_file` lists: impressions by ad, and figures by publisher.

use std::collections::BTreeSet;

use clicktally_proto::event_time::{DAY_MS, UnixMillis};

use super::{SUMS_FOLDER, remove_files};
use crate::error::DatabaseError;
use crate::locks::LockSession;
use crate::reports::ReportStore;
use crate::reports::spans::execute;

/// SQL for the time before which sums may be deleted: their expiry was announced to readers at least five minutes ago.
pub(crate) const EXPIRED_BEFORE: &str =
    "(SELECT since FROM reports.kept WHERE level = 'sums' AND changed_at < now() - interval '5 minutes')";

/// Upper bound of the time from the start of a writer's attempt until it lists its files.
const UNLISTED_MS_MAX: u64 = 2 * DAY_MS;

/// The tag that follows the kind in a file's name. It keeps the names distinct when two files have the same rows and
/// both count.
pub fn tag_of(attempt_ms: UnixMillis) -> String {
    format!("-{attempt_ms}")
}

fn attempt_of(file: &str) -> Option<UnixMillis> {
    file.rsplit('-').nth(1)?.parse().ok()
}

/// Deletes the files that were never listed, and those that expired or were replaced a week ago. Until then a backup may
/// name them.
///
/// # Errors
/// `Sql`; `Archive`.
#[clicktally_proto::boxed]
pub async fn delete_needless_files(
    reports: &ReportStore,
    session: &mut LockSession,
    now_ms: UnixMillis,
) -> Result<(), DatabaseError> {
    let has_expired = format!("day < ({EXPIRED_BEFORE} AT TIME ZONE 'UTC')::date");
    let forget = format!(
        "DELETE FROM reports.sum_file WHERE replaced_at < audit.expiry_time() - interval '7 days';
         UPDATE reports.sum_file SET replaced_at = now() WHERE replaced_at IS NULL AND {has_expired};
         DELETE FROM reports.publisher_day WHERE {has_expired}"
    );
    execute(session.connection(), forget).await?;
    let mut unlisted = reports.files()?.list(SUMS_FOLDER.to_owned()).await?;
    let listed: Vec<String> =
        sqlx::query_scalar("SELECT file FROM reports.sum_file").fetch_all(session.connection()).await?;
    let listed = BTreeSet::from_iter(listed);
    unlisted.retain(|file| !listed.contains(file) && attempt_of(file).is_some_and(|ms| ms + UNLISTED_MS_MAX < now_ms));
    remove_files(reports, unlisted).await
}

//! Which episodes the webhook has yet to take. The pause after a failure doubles from 5 s to an hour.

use super::episodes::{StoredEpisode, select_episodes, stored};
use crate::column::to_text;
use crate::connection::Database;
use crate::error::DatabaseError;

/// The few episodes of the cluster and of sources do not wait behind those of many campaigns.
const DUE: &str = select_episodes!("WHERE post_at <= now() ORDER BY scope = 'campaign', post_at LIMIT $1::bigint");

const TAKEN: &str = "UPDATE reports.anomaly SET post_at = NULL, post_error = NULL WHERE id = $1 AND severity = $2";

const FAILED: &str = "UPDATE reports.anomaly SET post_failures = post_failures + 1, post_error = $2,
    post_at = now() + least(5 * 2 ^ least(post_failures, 10), 3600) * interval '1 second' WHERE id = $1";

const GIVE_UP: &str = "UPDATE reports.anomaly SET post_at = NULL WHERE post_at IS NOT NULL AND raised_at < audit.expiry_time() - interval '3 days'";

const WAITING: &str = "SELECT post_error FROM reports.anomaly WHERE post_at IS NOT NULL
    ORDER BY post_error IS NULL, post_at LIMIT 1";

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn due_posts(database: &Database, count_max: u32) -> Result<Vec<StoredEpisode>, DatabaseError> {
    sqlx::query(DUE).bind(i64::from(count_max)).fetch_all(database.pool()).await?.iter().map(stored).collect()
}

/// `error`: `None` if the webhook has taken the episode. It stays due if its `severity` has risen meanwhile.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn note_post(
    database: &Database,
    id: &str,
    severity: &str,
    error: Option<&str>,
) -> Result<(), DatabaseError> {
    let query = match error {
        None => sqlx::query(TAKEN).bind(id).bind(severity),
        Some(error) => sqlx::query(FAILED).bind(id).bind(to_text(error)),
    };
    query.execute(database.pool()).await?;
    Ok(())
}

/// Ends the tries of episodes that are three days old, and returns their number.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn give_up_posts(database: &Database) -> Result<u64, DatabaseError> {
    Ok(sqlx::query(GIVE_UP).execute(database.pool()).await?.rows_affected())
}

/// `None` if no episode waits. Otherwise the last error of one that waits, if any has failed.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn waiting_post(database: &Database) -> Result<Option<Option<String>>, DatabaseError> {
    Ok(sqlx::query_scalar(WAITING).fetch_optional(database.pool()).await?)
}

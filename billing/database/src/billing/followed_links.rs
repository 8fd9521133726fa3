//! `billing.followed_link`: which signed links have counted their click.

use crate::connection::Database;
use crate::error::DatabaseError;

/// An expired link is kept for so long, in case the clock of a node is behind.
const KEPT_S: u64 = 86_400;

/// # Errors
/// `Sql`.
pub async fn was_followed(database: &Database, link: &[u8]) -> Result<bool, DatabaseError> {
    let query = sqlx::query_scalar("SELECT EXISTS (SELECT FROM billing.followed_link WHERE link = $1)");
    Ok(query.bind(link).fetch_one(database.pool()).await?)
}

/// Remembers a link until it expires. Each call deletes a few expired ones, so the table needs no job.
///
/// # Errors
/// `Sql`.
pub async fn note_followed(database: &Database, link: &[u8], until_s: u64, now_s: u64) -> Result<(), DatabaseError> {
    let bounded = |seconds: u64| i64::try_from(seconds).unwrap_or(i64::MAX);
    sqlx::query(
        "WITH expired AS (
            DELETE FROM billing.followed_link WHERE link = ANY (ARRAY(
                SELECT link FROM billing.followed_link WHERE until_s < $3 AND link <> $1
                ORDER BY until_s LIMIT 8 FOR UPDATE SKIP LOCKED)))
         INSERT INTO billing.followed_link AS known (link, until_s) VALUES ($1, $2)
         ON CONFLICT (link) DO UPDATE SET until_s = $2 WHERE known.until_s < $2",
    )
    .bind(link)
    .bind(bounded(until_s))
    .bind(bounded(now_s.saturating_sub(KEPT_S)))
    .execute(database.pool())
    .await?;
    Ok(())
}

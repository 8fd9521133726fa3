//! `billing.followed_link`: which signed links have counted their click.

use crate::connection::Database;
use crate::error::DatabaseError;

/// How long an expired link is kept, in case the clock of a node is behind.
const KEPT_S: u64 = 86_400;

#[derive(Debug, Clone, Copy)]
pub struct FollowedLink {
    pub key: [u8; 32],
    pub until_s: u64,
}

fn keys(links: &[FollowedLink]) -> Vec<&[u8]> {
    links.iter().map(|link| link.key.as_slice()).collect()
}

/// Returns the keys of the given links that have already counted a click.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn followed_among(database: &Database, links: &[FollowedLink]) -> Result<Vec<[u8; 32]>, DatabaseError> {
    let query = sqlx::query_scalar("SELECT link FROM billing.followed_link WHERE link = ANY ($1)");
    Ok(query.bind(keys(links)).fetch_all(database.pool()).await?)
}

/// Remembers links until they expire. Each call deletes more expired ones than it adds, so the table needs no job.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn note_followed(database: &Database, links: &[FollowedLink], now_s: u64) -> Result<(), DatabaseError> {
    let bounded = |seconds: u64| i64::try_from(seconds).unwrap_or(i64::MAX);
    // Insert in key order, so that two nodes cannot deadlock.
    sqlx::query(
        "WITH expired AS (
            DELETE FROM billing.followed_link WHERE link = ANY (ARRAY(
                SELECT link FROM billing.followed_link WHERE until_s < least($3, extract(epoch FROM audit.expiry_time())::bigint) AND link <> ALL ($1)
                ORDER BY until_s LIMIT 8 * cardinality($1) FOR UPDATE SKIP LOCKED)))
         INSERT INTO billing.followed_link AS known (link, until_s)
         SELECT link, max(until_s) FROM unnest($1::bytea[], $2::bigint[]) AS new (link, until_s) GROUP BY 1 ORDER BY 1
         ON CONFLICT (link) DO UPDATE SET until_s = excluded.until_s WHERE known.until_s < excluded.until_s",
    )
    .bind(keys(links))
    .bind(Vec::from_iter(links.iter().map(|link| bounded(link.until_s))))
    .bind(bounded(now_s.saturating_sub(KEPT_S)))
    .execute(database.pool())
    .await?;
    Ok(())
}

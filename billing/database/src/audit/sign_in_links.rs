//! `audit.sign_in_link`: the links that can still sign a browser in. `audit.ended_access`: whose access has ended.

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::AdvertiserId;

use super::sessions::NOTE_CHANGE;
use crate::column::{from_bigint, to_bigint};
use crate::connection::Database;
use crate::error::DatabaseError;

/// The table keeps this many unused links for each advertiser, and forgets the oldest beyond that.
pub const OPEN_LINKS_MAX: u32 = 100;

/// A link that has just been used up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UsedLink {
    pub is_of_advertiser: bool,
    pub sealed: Vec<u8>,
    pub made_ms: UnixMillis,
}

/// Stores a link, and returns when it expires. Deletes the expired links, and those beyond [`OPEN_LINKS_MAX`].
/// `advertiser` is `None` for a link that stands for a key.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn add_link(
    database: &Database,
    secret_sha256: [u8; 32],
    advertiser: Option<AdvertiserId>,
    sealed: &[u8],
    valid_for_ms: u64,
) -> Result<UnixMillis, DatabaseError> {
    let ends_ms = sqlx::query_scalar(
        "WITH clock AS (SELECT (extract(epoch FROM now()) * 1000)::bigint AS now_ms),
         deleted AS (
            DELETE FROM audit.sign_in_link WHERE secret_sha256 IN (
                SELECT secret_sha256 FROM audit.sign_in_link, clock WHERE ends_ms <= now_ms
                UNION ALL
                (SELECT secret_sha256 FROM audit.sign_in_link, clock
                 WHERE advertiser_id IS NOT DISTINCT FROM $2 AND ends_ms > now_ms ORDER BY made_ms DESC OFFSET $5)))
         INSERT INTO audit.sign_in_link (secret_sha256, advertiser_id, sealed, made_ms, ends_ms)
         SELECT $1, $2, $3, now_ms, now_ms + $4 FROM clock RETURNING ends_ms",
    )
    .bind(secret_sha256.as_slice())
    .bind(advertiser.map(u64::cast_signed))
    .bind(sealed)
    .bind(to_bigint(valid_for_ms, "time")?)
    .bind(i64::from(OPEN_LINKS_MAX - 1))
    .fetch_one(database.pool())
    .await?;
    from_bigint(ends_ms, "time")
}

/// Deletes a link and returns it, so that only one of several callers gets it. `None`: it is used, expired or unknown.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn use_link(database: &Database, secret_sha256: [u8; 32]) -> Result<Option<UsedLink>, DatabaseError> {
    let row: Option<(bool, Vec<u8>, i64)> = sqlx::query_as(
        "DELETE FROM audit.sign_in_link WHERE secret_sha256 = $1 AND ends_ms > extract(epoch FROM now()) * 1000
         RETURNING advertiser_id IS NOT NULL, sealed, made_ms",
    )
    .bind(secret_sha256.as_slice())
    .fetch_optional(database.pool())
    .await?;
    let Some((is_of_advertiser, sealed, made_ms)) = row else { return Ok(None) };
    Ok(Some(UsedLink { is_of_advertiser, sealed, made_ms: from_bigint(made_ms, "time")? }))
}

/// Deletes all links. A restore calls it, because a link of the backup may have been used since.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn forget_links(database: &Database) -> Result<(), DatabaseError> {
    sqlx::query("DELETE FROM audit.sign_in_link").execute(database.pool()).await?;
    Ok(())
}

/// Records that the advertiser's links and keys until now are refused. Safe to repeat.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn end_access(database: &Database, advertiser: AdvertiserId) -> Result<(), DatabaseError> {
    let mut t = database.pool().begin().await?;
    sqlx::query(NOTE_CHANGE).execute(&mut *t).await?;
    sqlx::query(
        "INSERT INTO audit.ended_access AS ended VALUES ($1, (extract(epoch FROM clock_timestamp()) * 1000)::bigint)
         ON CONFLICT (advertiser_id) DO UPDATE SET ended_ms = greatest(ended.ended_ms, excluded.ended_ms)",
    )
    .bind(advertiser.cast_signed())
    .execute(&mut *t)
    .await?;
    Ok(t.commit().await?)
}

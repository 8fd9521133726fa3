//! `billing.log_gap`: offsets of the raw log that were given up, and who decided so. Append-only.

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::ShardId;
use serde::Serialize;
use sqlx::Row;
use sqlx::postgres::PgRow;

use crate::column::{
    from_bigint, from_timestamp, generation_from_integer, generation_to_integer, to_bigint, to_shard, to_text,
    to_timestamp,
};
use crate::connection::Database;
use crate::error::DatabaseError;

/// `[offset_from, offset_to)` of a shard's partition was not counted, or is not in the archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LogGap {
    /// The generation of the topic (`billing.log_generation`).
    pub log_generation: u32,
    pub shard: ShardId,
    pub offset_from: u64,
    pub offset_to: u64,
    pub decided_by: String,
    pub reason: String,
    pub decided_at_ms: UnixMillis,
}

/// Records gaps. A repetition changes nothing.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn add_gaps(database: &Database, gaps: &[LogGap]) -> Result<(), DatabaseError> {
    for gap in gaps {
        assert!(gap.offset_from < gap.offset_to, "a gap has at least one offset");
        sqlx::query(
            "INSERT INTO billing.log_gap (log_generation, shard, offset_from, offset_to, decided_by, reason, decided_at)
             VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT DO NOTHING",
        )
        .bind(generation_to_integer(gap.log_generation)?)
        .bind(i32::from(gap.shard.0))
        .bind(to_bigint(gap.offset_from, "log offset")?)
        .bind(to_bigint(gap.offset_to, "log offset")?)
        .bind(to_text(&gap.decided_by))
        .bind(to_text(&gap.reason))
        .bind(to_timestamp(gap.decided_at_ms)?)
        .execute(database.pool())
        .await?;
    }
    Ok(())
}

/// All gaps, ordered by generation, shard and offset.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn log_gaps(database: &Database) -> Result<Vec<LogGap>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT log_generation, shard, offset_from, offset_to, decided_by, reason, decided_at FROM billing.log_gap
         ORDER BY log_generation, shard, offset_from, offset_to",
    )
    .fetch_all(database.pool())
    .await?;
    gaps_of(&rows)
}

pub(super) fn gaps_of(rows: &[PgRow]) -> Result<Vec<LogGap>, DatabaseError> {
    rows.iter()
        .map(|row| {
            Ok(LogGap {
                log_generation: generation_from_integer(row.try_get("log_generation")?)?,
                shard: to_shard(row.try_get("shard")?)?,
                offset_from: from_bigint(row.try_get("offset_from")?, "log offset")?,
                offset_to: from_bigint(row.try_get("offset_to")?, "log offset")?,
                decided_by: row.try_get("decided_by")?,
                reason: row.try_get("reason")?,
                decided_at_ms: from_timestamp(row.try_get("decided_at")?)?,
            })
        })
        .collect()
}

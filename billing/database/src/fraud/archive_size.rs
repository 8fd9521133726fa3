//! How much of the archive a search would read, before its files are listed.

use std::ops::{Range, RangeInclusive};

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::ShardId;

use crate::billing::ArchivedStream;
use crate::column::{from_bigint, to_bigint};
use crate::connection::Database;
use crate::error::DatabaseError;

/// The number of files of these partitions that have event times in the span, and the number of their rows.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn archive_size(
    database: &Database,
    stream: ArchivedStream,
    partitions: RangeInclusive<ShardId>,
    span_ms: Range<UnixMillis>,
) -> Result<(u64, u64), DatabaseError> {
    let (files, rows): (i64, i64) = sqlx::query_as(
        "SELECT count(*), coalesce(sum(rows), 0)::bigint FROM billing.counted_file
         WHERE max_event_time_ms >= $1 AND min_event_time_ms < $2 AND stream = $3 AND shard BETWEEN $4 AND $5",
    )
    .bind(to_bigint(span_ms.start, "time")?)
    .bind(to_bigint(span_ms.end, "time")?)
    .bind(stream.as_str())
    .bind(i32::from(partitions.start().0))
    .bind(i32::from(partitions.end().0))
    .fetch_one(database.pool())
    .await?;
    Ok((from_bigint(files, "files")?, from_bigint(rows, "rows")?))
}

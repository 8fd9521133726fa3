//! `audit.store_size`: the size of each store over the last week, from which its growth follows.

use clicktally_proto::event_time::UnixMillis;

use crate::column::{from_bigint, to_bigint, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;

/// The bytes of this database, and those of the archive's files that it knows.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn known_bytes(database: &Database) -> Result<(u64, u64), DatabaseError> {
    let sizes = sqlx::query_as(
        "SELECT pg_database_size(current_database()), ((SELECT coalesce(sum(bytes), 0) FROM billing.stored_file)
            + (SELECT coalesce(sum(bytes), 0) FROM billing.attribution_file)
            + (SELECT coalesce(sum(bytes), 0) FROM reports.day_file)
            + (SELECT coalesce(sum(bytes), 0) FROM reports.sum_file))::bigint",
    );
    let (own, archive): (i64, i64) = sizes.fetch_one(database.pool()).await?;
    Ok((from_bigint(own, "bytes")?, from_bigint(archive, "bytes")?))
}

/// Records a size, and returns the growth in bytes a day: the slope of the line through the sizes of the last week. It is
/// 0 during the first day, whose rise and fall tell nothing.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn note_size(database: &Database, store: &str, bytes: u64, now_ms: UnixMillis) -> Result<i64, DatabaseError> {
    let now = to_timestamp(now_ms)?;
    let note = sqlx::query(
        "WITH old AS (DELETE FROM audit.store_size WHERE hour < $2 - interval '168 hours')
         INSERT INTO audit.store_size VALUES ($1, date_trunc('hour', $2, 'UTC'), $3) ON CONFLICT DO NOTHING",
    );
    note.bind(store).bind(now).bind(to_bigint(bytes, "bytes")?).execute(database.pool()).await?;
    let growth = sqlx::query_scalar(
        "SELECT CASE WHEN max(hour) - min(hour) >= interval '24 hours'
            THEN regr_slope(bytes, extract(epoch FROM hour) / 86400)::bigint ELSE 0 END
         FROM audit.store_size WHERE store = $1",
    );
    Ok(growth.bind(store).fetch_one(database.pool()).await?)
}

//! `audit.served_minute`: when the cluster has worked. Minutes before its first row count as served.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::connection::Database;
use crate::error::DatabaseError;
use crate::locks::LockSession;

const NOTE: &str =
    "WITH expired AS (DELETE FROM audit.served_minute WHERE minute < audit.expiry_time() - interval '30 days')
    INSERT INTO audit.served_minute VALUES (date_trunc('minute', now())) ON CONFLICT DO NOTHING";

const GAPS: &str = "SELECT minute_s
    FROM generate_series(greatest($1::bigint,
        coalesce((SELECT extract(epoch FROM min(minute))::bigint FROM audit.served_minute), $2::bigint)), $2::bigint - 1, 60) AS minute_s
    WHERE NOT EXISTS (SELECT FROM audit.served_minute WHERE minute = to_timestamp(minute_s))";

/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn note_served(database: &Database) -> Result<(), DatabaseError> {
    sqlx::query(NOTE).execute(database.pool()).await?;
    Ok(())
}

/// The begin of each minute that was not served. `span_s` consists of whole minutes.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn outages(session: &mut LockSession, span_s: Range<i64>) -> Result<BTreeSet<i64>, DatabaseError> {
    let gaps = sqlx::query_scalar::<_, i64>(GAPS).bind(span_s.start).bind(span_s.end);
    Ok(gaps.fetch_all(session.connection()).await?.into_iter().collect())
}

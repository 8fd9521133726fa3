//! Statements about all rows of a day or an hour.

use std::ops::Range;

use clicktally_proto::event_time::Minute;
use sqlx::{AssertSqlSafe, Connection, PgConnection, Postgres, Transaction};

use crate::error::DatabaseError;

/// Session settings for a transaction that processes a whole day, which can take very long.
pub(super) const WITHOUT_TIMEOUTS: &str = "SET LOCAL statement_timeout = 0; SET LOCAL jit = off;
    SET LOCAL idle_in_transaction_session_timeout = 0; SET LOCAL work_mem = '256MB'";

/// Begins a repeatable-read transaction without timeouts.
pub(super) async fn begin(connection: &mut PgConnection) -> Result<Transaction<'_, Postgres>, DatabaseError> {
    let mut t = connection.begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
    sqlx::raw_sql(WITHOUT_TIMEOUTS).execute(&mut *t).await?;
    Ok(t)
}

/// The condition that the column `time` is within the minutes.
pub(super) fn within(minutes: &Range<Minute>, time: &str) -> String {
    let [since_s, before_s] = [minutes.start, minutes.end].map(|minute| minute.start_ms() / 1_000);
    format!("{time} >= to_timestamp({since_s}) AND {time} < to_timestamp({before_s})")
}

/// Runs the statements and returns the number of changed rows. `statements` must not contain user input.
pub(super) async fn execute(t: &mut PgConnection, statements: String) -> Result<u64, DatabaseError> {
    Ok(sqlx::raw_sql(AssertSqlSafe(statements)).execute(t).await?.rows_affected())
}

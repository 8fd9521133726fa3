//! Why PostgreSQL did not answer a question, and how long a handler waits for it.

use std::time::Duration;

use clicktally_database::{Database, DatabaseError};
use clicktally_proto::event_time::Minute;
use clicktally_proto::text::time::format_time;
use thiserror::Error;

use crate::problem::{Problem, ProblemKind};

/// It has no `next_move()`, because no handler decides on one. The problem tells the client to try again, unless
/// what it asks for has expired.
#[derive(Debug, Error)]
pub enum HistoryError {
    #[error("this node has no PostgreSQL configured")]
    NotConfigured,
    #[error("PostgreSQL did not answer within {} s; [reports] deadline_ms raises the limit", .0.as_secs_f64())]
    Timeout(Duration),
    #[error(
        "the windows from {} to {} have left memory, and the window writer has not written them to PostgreSQL yet",
        format_time(.from.start_ms()),
        format_time(.to.start_ms())
    )]
    Unwritten { from: Minute, to: Minute },
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

/// The answer to a question that only PostgreSQL can answer.
pub fn unavailable(error: HistoryError) -> Problem {
    Problem::new(ProblemKind::DatabaseUnavailable, error.to_string())
}

/// The answer to a question about counts, of which the replicas hold the youngest.
pub fn counts_unavailable(error: HistoryError) -> Problem {
    if let HistoryError::Database(DatabaseError::Expired { .. }) = error {
        let advice =
            "ask for a later range; /v1/reports has sums of whole hours and days (UTC) for longer than minutes";
        return Problem::new(ProblemKind::Expired, format!("{error}: {advice}"));
    }
    tracing::warn!(%error, "older minutes cannot be read");
    let rest = "minutes that may still get clicks remain available";
    Problem::new(ProblemKind::HistoryUnavailable, format!("{error}; {rest}"))
}

/// # Errors
/// `NotConfigured` on a node without a database.
pub fn configured(database: Option<&Database>) -> Result<&Database, HistoryError> {
    database.ok_or(HistoryError::NotConfigured)
}

/// A query that takes longer is cancelled: the client gets a problem instead of waiting.
///
/// # Errors
/// `Timeout` after the deadline, otherwise the error of the query.
pub async fn within<T, E: Into<HistoryError>>(
    deadline: Duration,
    query: impl Future<Output = Result<T, E>>,
) -> Result<T, HistoryError> {
    tokio::time::timeout(deadline, query).await.map_err(|_| HistoryError::Timeout(deadline))?.map_err(Into::into)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_query_that_fails_keeps_its_own_error() {
        let failed = std::future::ready(Err::<(), _>(DatabaseError::OutOfRange("day")));
        assert!(matches!(
            within(Duration::MAX, failed).await,
            Err(HistoryError::Database(DatabaseError::OutOfRange("day")))
        ));
        assert!(matches!(configured(None), Err(HistoryError::NotConfigured)));
    }
}

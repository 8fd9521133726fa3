//! Why PostgreSQL did not answer a question, and how long a handler waits for it.

use std::time::Duration;

use clicktally_database::DatabaseError;
use clicktally_database::reports::ReportStore;
use clicktally_database::reports::files::note_unreadable;
use clicktally_proto::event_time::Minute;
use clicktally_proto::text::time::format_time;
use thiserror::Error;

use crate::access::heavy_reads::HeavyReads;
use crate::problem::{Problem, ProblemKind};

const READ_LESS: &str = "To read less, ask for a shorter range or fewer campaigns, or for whole days of UTC";

/// It has no `next_move()`, because no handler decides on one. The problem tells the client to try again, unless
/// what it asks for has expired.
#[derive(Debug, Error)]
pub enum HistoryError {
    #[error("this node has no PostgreSQL configured")]
    NotConfigured,
    #[error("PostgreSQL did not answer within {} s; [reports] deadline_ms raises the limit", .0.as_secs_f64())]
    Timeout(Duration),
    /// PostgreSQL has just answered, so the question is too large.
    #[error("{}. {READ_LESS}", HistoryError::Timeout(*.0))]
    TooLarge(Duration),
    #[error(
        "the rows by ad of these days are in the archive, and were not read within {} s: check that its store answers. \
         {READ_LESS}",
        .0.as_secs_f64()
    )]
    SlowArchive(Duration),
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
        let advice = "ask for a later range; reports of whole hours and days (UTC) are kept for longer than minutes";
        return Problem::new(ProblemKind::Expired, format!("{error}: {advice}"));
    }
    if let HistoryError::TooLarge(_) | HistoryError::SlowArchive(_) = error {
        return Problem::new(ProblemKind::HistoryUnavailable, error.to_string());
    }
    tracing::warn!(%error, "older minutes cannot be read");
    let rest = "minutes that may still get clicks remain available";
    Problem::new(ProblemKind::HistoryUnavailable, format!("{error}; {rest}"))
}

/// # Errors
/// `NotConfigured` on a node without a database.
pub fn configured(database: Option<&ReportStore>) -> Result<&ReportStore, HistoryError> {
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

/// Runs a query that may need files of the archive. It is tried without them first, in a long query's turn if it
/// `is_long`. If it needs some, it runs again in a turn of the archive. A file that it finds lost is made again.
///
/// # Errors
/// The outer one: too many reads are in flight.
pub async fn with_files<T, Query: Future<Output = Result<T, HistoryError>>>(
    reads: &HeavyReads,
    reports: &ReportStore,
    is_long: bool,
    query: impl Fn(ReportStore) -> Query,
) -> Result<Result<T, HistoryError>, Problem> {
    let turn = if is_long { Some(reads.long_query_turn().await?) } else { None };
    match query(ReportStore::without_files(reports)).await {
        Err(HistoryError::Database(DatabaseError::NeedsArchive)) => drop(turn),
        answer => return Ok(answer),
    }
    let _turn = reads.archive_query_turn().await?;
    let answer = query(reports.clone()).await;
    if let Err(HistoryError::Database(DatabaseError::DayFileLost { file, .. })) = &answer
        && let Err(error) = note_unreadable(reports, std::slice::from_ref(file)).await
    {
        tracing::warn!(%error, file, "this file is lost, and its day is not yet due to be counted again");
    }
    Ok(answer.map_err(|error| match error {
        HistoryError::TooLarge(deadline) | HistoryError::Timeout(deadline) => HistoryError::SlowArchive(deadline),
        error => error,
    }))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use clicktally_database::{Database, PoolLimits};

    use super::*;

    #[tokio::test]
    async fn readers_of_a_silent_archive_hold_up_no_other_query() {
        let limits = PoolLimits { connections_max: 1, acquire_timeout: Duration::MAX };
        let reads = HeavyReads::default();
        let database = ReportStore::without_files(&Database::connect_lazy("postgres://127.0.0.1:1", limits).unwrap());
        let of_old_day = async || {
            let has_tried = AtomicBool::new(false);
            let query = |_| async {
                if has_tried.swap(true, Ordering::Relaxed) {
                    std::future::pending::<()>().await;
                }
                Err::<(), _>(DatabaseError::NeedsArchive.into())
            };
            with_files(&reads, &database, true, query).await
        };
        let mut waiting = std::pin::pin!(futures::future::join_all((0..20).map(|_| of_old_day())));
        assert!(futures::poll!(&mut waiting).is_pending());
        assert_eq!(with_files(&reads, &database, true, |_| async { Ok(7) }).await.unwrap().unwrap(), 7);
    }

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

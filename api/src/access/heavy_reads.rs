//! Reads that walk a whole state: rankings, the counts of an ad, hot keys. They run on threads of their own, a few at a
//! time, so that no heartbeat and no check of a budget waits for a report. Long queries of PostgreSQL take turns too, so
//! that they never hold all connections. Those that wait for files of the archive have turns of their own, so that a slow
//! store holds up no other query.

use std::sync::Arc;
use std::time::Duration;

use clicktally_raft_store::blocking;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::problem::{Problem, ProblemKind};

/// Each takes a core for as long as its windows are large, and memory for what it sums up.
pub const READS_RUNNING_MAX: usize = 4;
/// Beyond this many that run or wait, a node refuses at once.
pub const READS_IN_FLIGHT_MAX: usize = 64;
const _: () = assert!(READS_RUNNING_MAX < READS_IN_FLIGHT_MAX);
/// Queries that may hold a connection for longer than a short query waits for one. As many more may read
/// the archive.
pub const LONG_QUERIES_MAX: u32 = 3;
const TURN_DEADLINE: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct HeavyReads {
    in_flight: Arc<Semaphore>,
    running: Arc<Semaphore>,
    long_queries: Turns,
    archive_queries: Turns,
}

#[derive(Debug)]
struct Turns {
    running: Arc<Semaphore>,
    waiting: Semaphore,
}

impl Default for Turns {
    fn default() -> Turns {
        Turns {
            running: Arc::new(Semaphore::new(LONG_QUERIES_MAX as usize)),
            waiting: Semaphore::new(READS_IN_FLIGHT_MAX),
        }
    }
}

impl Turns {
    async fn take(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let _waiting = self.waiting.try_acquire().map_err(|_| overloaded())?;
        let turn = tokio::time::timeout(TURN_DEADLINE, Arc::clone(&self.running).acquire_owned()).await;
        turn.ok().and_then(Result::ok).ok_or_else(overloaded)
    }
}

impl Default for HeavyReads {
    fn default() -> Self {
        HeavyReads {
            in_flight: Arc::new(Semaphore::new(READS_IN_FLIGHT_MAX)),
            running: Arc::new(Semaphore::new(READS_RUNNING_MAX)),
            long_queries: Turns::default(),
            archive_queries: Turns::default(),
        }
    }
}

impl HeavyReads {
    /// Waits for its turn, and then for the result.
    ///
    /// # Errors
    /// Too many reads are in flight, or the node is shutting down.
    pub async fn run<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> Result<T, Problem> {
        let in_flight = Arc::clone(&self.in_flight).try_acquire_owned().map_err(|_| overloaded())?;
        let stopping = |error: String| Problem::new(ProblemKind::NotReady, error);
        let running = Arc::clone(&self.running).acquire_owned().await.map_err(|error| stopping(error.to_string()))?;
        let work = move || {
            let result = read();
            // A caller that hangs up does not stop the read, so the read itself keeps its place.
            drop((running, in_flight));
            result
        };
        blocking::run(work).await.map_err(|error| stopping(error.to_string()))
    }

    /// Waits until a long query may run. The turn ends when the result is dropped.
    ///
    /// # Errors
    /// Too many reads are in flight, or the turn has not come in time.
    pub async fn long_query_turn(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.long_queries.take().await
    }

    /// Waits until a query may read files of the archive. The turn ends when the result is dropped.
    ///
    /// # Errors
    /// As [`HeavyReads::long_query_turn`].
    pub async fn archive_query_turn(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.archive_queries.take().await
    }
}

fn overloaded() -> Problem {
    Problem::new(ProblemKind::Overloaded, "this node has reached its limit of reads in flight: try another node")
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// Bounds a hang, and is no verdict on speed.
    const HANG_MAX: Duration = Duration::from_secs(60);

    /// This runtime has one thread. If a read took that thread, the other task could not end it.
    #[tokio::test]
    async fn a_long_read_delays_no_other_task_of_the_runtime() {
        let reads = HeavyReads::default();
        let (end, ended) = mpsc::channel();
        let other_task = async { end.send(()).unwrap() };
        let (read, ()) = tokio::join!(reads.run(move || ended.recv_timeout(HANG_MAX)), other_task);
        assert_eq!(read.unwrap(), Ok(()), "the other task ran only after the read");
    }

    #[tokio::test]
    async fn a_long_query_too_many_waits_until_another_has_ended() {
        let reads = HeavyReads::default();
        let turns = futures::future::try_join_all((0..LONG_QUERIES_MAX).map(|_| reads.long_query_turn()));
        let mut turns = turns.await.unwrap();
        let mut one_more = std::pin::pin!(reads.long_query_turn());
        assert!(futures::poll!(one_more.as_mut()).is_pending());
        turns.pop();
        assert!(one_more.await.is_ok());
    }

    #[tokio::test]
    async fn a_read_too_many_is_refused_and_the_others_take_turns() {
        let reads = HeavyReads::default();
        let (end, ended) = mpsc::channel::<()>();
        let ended = Arc::new(parking_lot::Mutex::new(ended));
        let long = || {
            let ended = Arc::clone(&ended);
            // Each runs until the sender is gone.
            reads.run(move || ended.lock().recv_timeout(HANG_MAX).is_err())
        };
        let all = futures::future::join_all((0..READS_IN_FLIGHT_MAX).map(|_| long()));
        let one_more = async {
            let refused = reads.run(|| ()).await.unwrap_err();
            assert_eq!(refused.r#type, ProblemKind::Overloaded.uri());
            assert_eq!(reads.running.available_permits(), 0);
            drop(end);
        };
        let (all, ()) = tokio::join!(all, one_more);
        assert!(all.into_iter().all(|read| read.is_ok_and(|has_ended| has_ended)));
        reads.run(|| ()).await.unwrap();
    }
}

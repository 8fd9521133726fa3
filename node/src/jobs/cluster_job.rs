//! Jobs that run on one node of the cluster at a time, under an advisory lock of PostgreSQL.

use async_trait::async_trait;
use clicktally_database::{AdvisoryLock, Database, LockSession, UnlockedSession};
use clicktally_runtime::job::{Job, JobError, Jobs, Plan, Progress};

/// Work that one node does for the whole cluster. Every node may start it: each run takes the lock anew.
#[async_trait]
pub(crate) trait ClusterJob: Send + 'static {
    const LOCK: AdvisoryLock;
    /// A run waits for the lock. Otherwise it leaves the work to the holder.
    const WAITS_FOR_LOCK: bool = false;
    /// The next run takes the lock on the same connection. For a job that waits for the lock every few seconds.
    const KEEPS_SESSION: bool = false;

    fn plan(&self) -> Plan;

    /// Runs on every node before it asks for the lock.
    async fn is_due(&mut self, _database: &Database) -> Result<bool, JobError> {
        Ok(true)
    }

    /// As [`Job::run`]. The lock ends with the run.
    async fn run(&mut self, database: &Database, session: &mut LockSession) -> Result<Progress, JobError>;
}

/// Runs the job whenever this node gets its lock.
pub(crate) fn start_locked(jobs: &Jobs, database: &Database, job: impl ClusterJob) {
    jobs.start(Locked { database: database.clone(), job, kept: None });
}

struct Locked<J> {
    database: Database,
    job: J,
    kept: Option<UnlockedSession>,
}

#[async_trait]
impl<J: ClusterJob> Job for Locked<J> {
    fn plan(&self) -> Plan {
        self.job.plan()
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let Locked { database, job, kept } = self;
        if !job.is_due(database).await? {
            return Ok(Progress::Done);
        }
        let session = if let Some(kept) = kept.take()
            && let Ok(session) = kept.lock().await
        {
            Some(session)
        } else if J::WAITS_FOR_LOCK {
            Some(database.lock(J::LOCK).await?)
        } else {
            database.try_lock(J::LOCK).await?
        };
        let Some(mut session) = session else { return Ok(Progress::Done) };
        let progress = tokio::select! {
            // Some jobs write through the pool, which would connect again.
            biased;
            () = session.lost() => Err(JobError::retry("the lock was lost with the connections to PostgreSQL")),
            done = job.run(database, &mut session) => done,
        }?;
        if J::KEEPS_SESSION {
            *kept = session.unlock().await.ok();
        }
        Ok(progress)
    }
}

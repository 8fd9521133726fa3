//! PostgreSQL's advisory locks: every number we use, and the session that holds one.
//!
//! A holder that stops its heartbeat loses its locks within 30 s (`lifeline.rs`).
//!
//! A lock is convenience, not safety. A worker that lost its lock unnoticed is stopped by the guards of the tables
//! themselves: revisions, contiguous offsets, append-only rows.
//!
//! No session waits inside PostgreSQL for a lock: a statement that waits holds its snapshot. Meanwhile PostgreSQL
//! removes no dead row of the database, and `CREATE INDEX CONCURRENTLY` waits, too. So we try, and wait outside.

use crate::day::Day;
use std::time::Duration;

use sqlx::{Connection, PgConnection};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::connection::{Database, TakenLocks};
use crate::error::DatabaseError;

/// Advisory locks share one namespace per database. The numbers are arbitrary, but never change: builds of before and
/// after must exclude each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i64)]
pub enum AdvisoryLock {
    /// Carries the outbound topics into `reports`.
    WindowWriter = 7_001,
    /// Carries campaign terms into `catalog`.
    CatalogWriter = 7_002,
    /// Writes the journal of the catalogue into the archive: "jour" in ASCII.
    CatalogueJournal = 0x6a6f_7572,
    /// Shared by the archivers of clicks, so its owner stops them all: "arch" in ASCII. With the number of a group as a
    /// second key, it is owned by that group's archiver.
    Archiver = 0x6172_6368,
    /// Writes the archive of verdicts: "verd" in ASCII.
    VerdictArchiver = 0x7665_7264,
    /// Adds the verdicts of a review to the archive: "revi" in ASCII.
    NightlyVerdicts = 0x7265_7669,
    /// Copies those verdicts to their topic: "vcop" in ASCII.
    VerdictCopy = 0x7663_6f70,
    /// Writes the archive of conversions: "conv" in ASCII.
    ConversionArchiver = 0x636f_6e76,
    /// Begins a generation of an archived topic: "gene" in ASCII.
    LogGeneration = 0x6765_6e65,
    /// Writes imported clicks into the archive: "impo" in ASCII.
    Importer = 0x696d_706f,
    /// Prices imported clicks for the budgets: "ipri" in ASCII.
    ImportPricing = 0x6970_7269,
    /// Merges or rewrites files of the archive, or deletes those that the manifest lacks: "comp" in ASCII.
    Compactor = 0x636f_6d70,
    /// Shared by long readers of the archive: "read" in ASCII.
    ArchiveReaders = 0x7265_6164,
    /// Shared by runs that use objects under `work/` in the archive, and owned by what deletes them: "work" in ASCII.
    Work = 0x776f_726b,
    /// Replaces a day of `billing.reconciliation`: "rows" in ASCII.
    DayRows = 0x726f_7773,
    /// Serialises everything that changes documents, because budgets are compared over all days: "bill" in ASCII.
    Billing = 0x6269_6c6c,
    /// Bills a scheduled night: "nigh" in ASCII.
    Nights = 0x6e69_6768,
    /// Deletes old proofs of invoice lines: "prof" in ASCII.
    ProofExpiry = 0x7072_6f66,
    /// Attributes conversions: "attr" in ASCII.
    Attribution = 0x6174_7472,
    /// Sends alerts to the webhook: "alrt" in ASCII.
    Alerts = 0x616c_7274,
    /// Looks for anomalies: "anom" in ASCII.
    Anomalies = 0x616e_6f6d,
    /// Posts anomalies to the webhook: "hook" in ASCII.
    AnomalyWebhook = 0x686f_6f6b,
    /// Queues the events of budgets and campaigns for webhooks: "evnt" in ASCII.
    WebhookEvents = 0x6576_6e74,
    /// Posts the events of webhooks: "post" in ASCII.
    Webhooks = 0x706f_7374,
    /// Rolls up final minutes, or replaces them: "roll" in ASCII.
    RollUps = 0x726f_6c6c,
    /// Moves reports to the archive and back, and counts incomplete days again: "cold" in ASCII. With the number of a
    /// day as a second key, it is owned by what compares, replaces or moves the rows of that day.
    ColdDays = 0x636f_6c64,
    /// Gives reports the billed amounts that no nightly run has given them: "amnt" in ASCII.
    BilledAmounts = 0x616d_6e74,
    /// Sums batches of impressions: "ibat" in ASCII.
    ImpressionBatches = 0x6962_6174,
    /// Changes `reports.impression_sum`, within one transaction: "isum" in ASCII.
    ImpressionSums = 0x6973_756d,
    /// Moves impressions to files, and deletes old batches and files: "iold" in ASCII.
    OldImpressions = 0x696f_6c64,
    /// Erases people from the archive, and keeps the index that finds them: "eras" in ASCII.
    Erasure = 0x6572_6173,
    /// Appends the record of a subcommand to the audit log: "audi" in ASCII.
    CommandAudit = 0x6175_6469,
    /// Gives the archive its id: "arid" in ASCII.
    ArchiveIdentity = 0x6172_6964,
    /// Brings the schema up to date: "migr" in ASCII.
    Migrations = 0x6d69_6772,
}

/// A session that holds a lock. The lock ends with the session, and dropping it ends the session.
#[derive(Debug)]
pub struct LockSession {
    lock: AdvisoryLock,
    connection: PgConnection,
    epoch: watch::Receiver<u64>,
}

impl LockSession {
    pub fn lock(&self) -> AdvisoryLock {
        self.lock
    }

    /// Ends when this process has given up its connections, and with them the lock.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut epoch = self.epoch.clone();
        async move { drop(epoch.changed().await) }
    }

    /// False once the session is gone, and with it the lock.
    #[clicktally_proto::boxed]
    pub async fn is_held(&mut self) -> bool {
        self.connection.ping().await.is_ok()
    }

    /// Fails once the session is gone, and with it the lock.
    ///
    /// # Errors
    /// `Sql`, which the caller retries with a new session.
    #[clicktally_proto::boxed]
    pub async fn require_held(&mut self) -> Result<(), DatabaseError> {
        Ok(self.connection.ping().await?)
    }

    /// Owns [`AdvisoryLock::Work`] unless another session shares it.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn try_own_work(&mut self) -> Result<bool, DatabaseError> {
        is_true("SELECT pg_try_advisory_lock($1)", &mut self.connection, AdvisoryLock::Work).await
    }

    /// Frees its locks now. After a drop, PostgreSQL takes a moment to see that the session has ended.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn unlock_all(&mut self) -> Result<(), DatabaseError> {
        Ok(sqlx::query("SELECT pg_advisory_unlock_all()").execute(&mut self.connection).await.map(drop)?)
    }

    /// Frees its locks, and keeps the connection.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn unlock(mut self) -> Result<UnlockedSession, DatabaseError> {
        self.unlock_all().await?;
        Ok(UnlockedSession(self))
    }

    pub(crate) fn connection(&mut self) -> &mut PgConnection {
        &mut self.connection
    }
}

/// The session of a frequent job between two runs. A new session takes a connection from the pool, whose replacement
/// must log in and plan every statement again.
#[derive(Debug)]
pub struct UnlockedSession(LockSession);

impl UnlockedSession {
    /// Waits for the lock that the session had, as [`Database::lock`] does.
    ///
    /// # Errors
    /// `Sql`, also if the connection has ended meanwhile.
    #[clicktally_proto::boxed]
    pub async fn lock(self) -> Result<LockSession, DatabaseError> {
        let UnlockedSession(mut session) = self;
        while !is_true("SELECT pg_try_advisory_lock($1)", &mut session.connection, session.lock).await? {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Ok(session)
    }
}

/// How often standbys look whether their locks are free.
const STANDBY_PAUSE: Duration = Duration::from_secs(1);

impl Database {
    async fn look_at_locks(&self) -> Result<TakenLocks, DatabaseError> {
        // PostgreSQL lists the number of a lock in two halves.
        let numbers = sqlx::query_scalar(
            "SELECT classid::bigint << 32 | objid::bigint FROM pg_locks JOIN pg_database ON oid = database
             WHERE locktype = 'advisory' AND granted AND datname = current_database() AND objsubid = 1",
        );
        Ok(TakenLocks { numbers: numbers.fetch_all(self.pool()).await?, seen_at: Instant::now() })
    }

    /// Whether any session holds the lock now.
    ///
    /// # Errors
    /// `Sql` when PostgreSQL does not answer.
    #[clicktally_proto::boxed]
    pub async fn is_taken(&self, lock: AdvisoryLock) -> Result<bool, DatabaseError> {
        Ok(self.look_at_locks().await?.numbers.contains(&(lock as i64)))
    }

    /// Waits until the lock was seen free. All standbys of a pool share one query a second.
    ///
    /// # Errors
    /// `Sql` when PostgreSQL does not answer.
    #[clicktally_proto::boxed]
    pub async fn wait_until_free(&self, lock: AdvisoryLock) -> Result<(), DatabaseError> {
        loop {
            let asked_at = Instant::now();
            let mut shared = self.taken_locks.lock().await;
            let taken = match &mut *shared {
                Some(taken) if taken.seen_at > asked_at => taken,
                outdated => {
                    tokio::time::sleep_until(asked_at + STANDBY_PAUSE).await;
                    outdated.insert(self.look_at_locks().await?)
                }
            };
            if !taken.numbers.contains(&(lock as i64)) {
                return Ok(());
            }
        }
    }

    /// Takes the lock if it is free; `None` if another session holds it.
    ///
    /// # Errors
    /// `Sql` when PostgreSQL does not answer.
    #[clicktally_proto::boxed]
    pub async fn try_lock(&self, lock: AdvisoryLock) -> Result<Option<LockSession>, DatabaseError> {
        // Standbys ask all day, and a session of their own would cost both sides a login each time.
        if self.is_taken(lock).await? {
            return Ok(None);
        }
        let mut connection = self.detached().await?;
        if is_true("SELECT pg_try_advisory_lock($1)", &mut connection, lock).await? {
            return Ok(Some(LockSession { lock, connection, epoch: self.lifeline().epoch() }));
        }
        connection.close().await?;
        Ok(None)
    }
}

/// How often a command tries again. The holder bills or finalises a day, or creates tables, which takes seconds.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
pub(crate) const LOCK_NOT_AVAILABLE: &str = "55P03";

impl Database {
    /// Waits for a lock that is held for seconds. A standby for a duty calls [`Database::try_lock`] instead.
    ///
    /// # Errors
    /// `Sql` when PostgreSQL does not answer.
    #[clicktally_proto::boxed]
    pub async fn lock(&self, lock: AdvisoryLock) -> Result<LockSession, DatabaseError> {
        let connection = self.detached().await?;
        UnlockedSession(LockSession { lock, connection, epoch: self.lifeline().epoch() }).lock().await
    }

    /// Shares the lock of a duty with other sessions. Waits while one owns it.
    ///
    /// # Errors
    /// `Sql` when PostgreSQL does not answer.
    #[clicktally_proto::boxed]
    pub async fn share_lock(&self, lock: AdvisoryLock) -> Result<LockSession, DatabaseError> {
        let mut connection = self.detached().await?;
        while !is_true("SELECT pg_try_advisory_lock_shared($1)", &mut connection, lock).await? {
            tokio::time::sleep(STANDBY_PAUSE).await;
        }
        Ok(LockSession { lock, connection, epoch: self.lifeline().epoch() })
    }
}

impl Database {
    /// While the session lives, no erasure or expiry deletes a file of the archive that is listed from now on. It never
    /// waits, because the lock is only shared.
    ///
    /// # Errors
    /// `Sql` when PostgreSQL does not answer.
    #[clicktally_proto::boxed]
    pub async fn hold_archive_files(&self) -> Result<LockSession, DatabaseError> {
        let (lock, mut connection) = (AdvisoryLock::ArchiveReaders, self.detached().await?);
        is_true("SELECT pg_try_advisory_lock_shared($1)", &mut connection, lock).await?;
        Ok(LockSession { lock, connection, epoch: self.lifeline().epoch() })
    }

    /// As [`Database::hold_archive_files`], and no object under `work/` is deleted. Waits while some are being deleted.
    ///
    /// # Errors
    /// `Sql` when PostgreSQL does not answer.
    #[clicktally_proto::boxed]
    pub async fn hold_work(&self) -> Result<LockSession, DatabaseError> {
        let mut session = self.hold_archive_files().await?;
        while !is_true("SELECT pg_try_advisory_lock_shared($1)", &mut session.connection, AdvisoryLock::Work).await? {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Ok(session)
    }

    /// Waits until no session of [`Database::hold_work`] is left. Later ones wait behind it, because it queues.
    ///
    /// # Errors
    /// `Sql` when PostgreSQL does not answer.
    #[clicktally_proto::boxed]
    pub async fn own_work(&self) -> Result<LockSession, DatabaseError> {
        let (lock, mut connection) = (AdvisoryLock::Work, self.detached().await?);
        // A statement that waits holds a snapshot, so it begins again now and then.
        sqlx::raw_sql("SET lock_timeout = '10s'; SET statement_timeout = 0").execute(&mut connection).await?;
        loop {
            match sqlx::query("SELECT pg_advisory_lock($1)").bind(lock as i64).execute(&mut connection).await {
                Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(LOCK_NOT_AVAILABLE) => {}
                Err(error) => return Err(error.into()),
                Ok(_) => return Ok(LockSession { lock, connection, epoch: self.lifeline().epoch() }),
            }
        }
    }

    /// Waits until the present sessions of [`Database::hold_archive_files`] have ended. Later ones do not delay it.
    ///
    /// # Errors
    /// `Sql` when PostgreSQL does not answer.
    #[clicktally_proto::boxed]
    pub async fn wait_for_archive_readers(&self) -> Result<(), DatabaseError> {
        let mut waited_for: Option<Vec<i32>> = None;
        loop {
            let holders = sqlx::query_scalar(
                "SELECT pid FROM pg_locks JOIN pg_database ON oid = database
                 WHERE locktype = 'advisory' AND datname = current_database() AND objsubid = 1
                    AND (classid::bigint << 32 | objid::bigint) = $1 AND ($2::int[] IS NULL OR pid = ANY ($2))",
            );
            let holders = holders.bind(AdvisoryLock::ArchiveReaders as i64).bind(waited_for.take());
            let holders: Vec<i32> = holders.fetch_all(self.pool()).await?;
            if holders.is_empty() {
                return Ok(());
            }
            waited_for = Some(holders);
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Waits for the lock and holds it until the transaction ends. The transaction is READ COMMITTED: between two tries it
/// has no snapshot, and no transaction id unless it has changed something.
pub(crate) async fn lock_in_transaction(t: &mut PgConnection, lock: AdvisoryLock) -> Result<(), DatabaseError> {
    while !is_true("SELECT pg_try_advisory_xact_lock($1)", t, lock).await? {
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    Ok(())
}

/// A query for the days of [`own_days`].
pub(crate) const OWNED_DAYS: &str =
    "SELECT date '1970-01-01' + objid::integer FROM pg_locks JOIN pg_database ON oid = database
    WHERE locktype = 'advisory' AND datname = current_database() AND objsubid = 2 AND classid = x'636f6c64'::integer";

/// Owns the reports of these days while the session lives. Waits for other owners.
pub(crate) async fn own_days(database: &Database, days: &[Day]) -> Result<LockSession, DatabaseError> {
    let (lock, mut connection) = (AdvisoryLock::ColdDays, database.detached().await?);
    for &day in days {
        while !try_own_day(&mut connection, day).await? {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
    Ok(LockSession { lock, connection, epoch: database.lifeline().epoch() })
}

/// Until the session frees its locks. False while another session has the day.
pub(crate) async fn try_own_day(connection: &mut PgConnection, day: Day) -> Result<bool, DatabaseError> {
    let own = sqlx::query_scalar("SELECT pg_try_advisory_lock($1::bigint::integer, $2 - date '1970-01-01')");
    Ok(own.bind(AdvisoryLock::ColdDays as i64).bind(day.date()).fetch_one(connection).await?)
}

async fn is_true(
    question: &'static str,
    connection: &mut PgConnection,
    lock: AdvisoryLock,
) -> Result<bool, DatabaseError> {
    Ok(sqlx::query_scalar(question).bind(lock as i64).fetch_one(connection).await?)
}

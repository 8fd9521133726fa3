//! Brings the schema of PostgreSQL up to date: the files of `billing/database/migrations`, in order, each once.
//!
//! A build refuses a database whose `_sqlx_migrations` names a migration that it does not know. So an upgrade records
//! its migrations in `_unfinalized_migrations`, where unknown ones are ignored, and the previous release still starts.
//! Finalising moves the rows.

use std::time::Duration;

use clicktally_proto::next_move::NextMove;
use sqlx::AssertSqlSafe;
use sqlx::migrate::{MigrateError, Migration, Migrator};

use crate::connection::Database;
use crate::error::{DatabaseError, next_move_of, reason_of};
use crate::locks::{AdvisoryLock, LOCK_NOT_AVAILABLE};

/// SQLSTATEs.
const INSUFFICIENT_PRIVILEGE: &str = "42501";
const NO_SCHEMA_TO_CREATE_IN: &str = "3F000";
const READ_ONLY_TRANSACTION: &str = "25006";

const FINALIZED: &str = "_sqlx_migrations";
const UNFINALIZED: &str = "_unfinalized_migrations";
/// The last migration of release 0.4.0. Earlier releases do not work on later schemas, so an upgrade from one is final
/// at once.
const ROLLBACK_MIGRATION_MIN: i64 = 96;

/// A migration that queues for a table's lock blocks every later reader, so it gives up soon. It waits longer than
/// the default `deadlock_timeout` of one second, after which PostgreSQL cancels an autovacuum that is in the way.
const SET_LOCK_TIMEOUT: &str = "SET lock_timeout = '1200ms'";
/// The pause before the next attempt, in which readers run freely.
const LOCKED_PAUSE: Duration = Duration::from_secs(3);

pub(crate) static MIGRATIONS: Migrator = sqlx::migrate!("./migrations");

/// The newest migration of this build.
pub fn newest_migration() -> i64 {
    MIGRATIONS.iter().map(|migration| migration.version).max().unwrap_or(0)
}

impl Database {
    /// Connects and applies what is missing of the schema. Nodes that start together wait for one another, and for the
    /// queries on a table that changes. Does not wait for a server that is down: the caller retries.
    ///
    /// # Errors
    /// `Unreachable` while the server is down; `Url` for a URL that is not one; `AccessRefused` for a wrong password or
    /// database; `NoRight`; `ReadOnly`; `Migration` if another program or a newer build wrote the schema.
    #[clicktally_proto::boxed]
    pub async fn connect_and_migrate(url: &str) -> Result<Database, DatabaseError> {
        let database = Database::connect(url).await?;
        // sqlx has a lock of its own and waits for it inside PostgreSQL. Under our lock it is free, unless an earlier
        // build migrates right now.
        let session = database.lock(AdvisoryLock::Migrations).await?;
        let migrated = database.migrate().await;
        drop(session);
        migrated.map_err(|error| database.explain(error))?;
        Ok(database)
    }

    /// Connects for a subcommand that only reads, and leaves the schema as it is.
    ///
    /// # Errors
    /// As [`Database::connect`]; `OlderSchema`; `Migration` if a newer release has finalised its upgrade.
    #[clicktally_proto::boxed]
    pub async fn connect_to_read(url: &str) -> Result<Database, DatabaseError> {
        let database = Database::connect(url).await?;
        let (found, needed) = (database.schema_version().await?, newest_migration());
        if found < needed {
            return Err(DatabaseError::OlderSchema { found, needed });
        }
        database.require_known_schema().await?;
        Ok(database)
    }

    /// The newest applied migration, finalised or not; 0 in an empty database.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn schema_version(&self) -> Result<i64, DatabaseError> {
        // In this order, a row that is being finalised is seen at least once.
        Ok(self.newest_in(UNFINALIZED).await?.max(self.newest_in(FINALIZED).await?))
    }

    /// The migrations of this build that are not finalised, whether they are applied or not.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn unfinalized_migrations(&self) -> Result<Vec<i64>, DatabaseError> {
        let finalized = self.newest_in(FINALIZED).await?;
        Ok(MIGRATIONS.iter().map(|migration| migration.version).filter(|version| *version > finalized).collect())
    }

    /// From now on, older releases refuse the database. Safe to repeat.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn finalize_migrations(&self) -> Result<(), DatabaseError> {
        let _session = self.lock(AdvisoryLock::Migrations).await?;
        Ok(self.finalize_through(newest_migration()).await?)
    }

    /// The caller holds the lock of migrations.
    async fn finalize_through(&self, version: i64) -> Result<(), sqlx::Error> {
        if self.newest_in(UNFINALIZED).await? > 0 {
            let moved = format!(
                "WITH moved AS (DELETE FROM {UNFINALIZED} WHERE version <= $1 RETURNING *) INSERT INTO {FINALIZED} TABLE moved"
            );
            sqlx::query(AssertSqlSafe(moved)).bind(version).execute(self.pool()).await?;
        }
        Ok(())
    }

    /// Says so if a newer build has finalised its migrations.
    pub(crate) async fn newer_schema(&self) -> Result<Option<String>, DatabaseError> {
        match self.require_known_schema().await {
            Err(error @ DatabaseError::Migration { .. }) => Ok(Some(error.to_string())),
            known => known.map(|()| None),
        }
    }

    async fn require_known_schema(&self) -> Result<(), DatabaseError> {
        match self.newest_in(FINALIZED).await? {
            version if version > newest_migration() => Err(self.explain(MigrateError::VersionMissing(version))),
            _ => Ok(()),
        }
    }

    /// Each migration is one transaction, so an attempt that gets no lock leaves nothing behind.
    async fn migrate(&self) -> Result<(), MigrateError> {
        loop {
            match self.try_migrate().await {
                Err(error) if is_lock_timeout(&error) => {
                    tracing::warn!(%error, "a migration waits for a long query to end; pg_stat_activity shows the query");
                    tokio::time::sleep(LOCKED_PAUSE).await;
                }
                migrated => return migrated,
            }
        }
    }

    async fn try_migrate(&self) -> Result<(), MigrateError> {
        // An earlier upgrade may never have been finalised. Its migrations would otherwise run a second time.
        self.finalize_through(ROLLBACK_MIGRATION_MIN).await.map_err(MigrateError::Execute)?;
        let finalized = self.newest_in(FINALIZED).await.map_err(MigrateError::Execute)?;
        let is_final = |migration: &Migration| finalized < ROLLBACK_MIGRATION_MIN || migration.version <= finalized;
        let (settled, newer): (Vec<Migration>, Vec<Migration>) = MIGRATIONS.iter().cloned().partition(is_final);
        // The timeout and sqlx's lock end with this connection, and never reach the next user of the pool.
        let mut connection = self.pool().acquire().await.map_err(MigrateError::Execute)?.detach();
        sqlx::raw_sql(SET_LOCK_TIMEOUT).execute(&mut connection).await.map_err(MigrateError::Execute)?;
        // The compiler cannot prove that the future of `run` on a connection is `Send`.
        Migrator::with_migrations(settled).run_direct(None, &mut connection, false).await?;
        if newer.is_empty() {
            return Ok(());
        }
        let mut upgrade = Migrator::with_migrations(newer);
        upgrade.set_ignore_missing(true).dangerous_set_table_name(UNFINALIZED);
        upgrade.run_direct(None, &mut connection, false).await
    }

    /// 0 if the table is empty or absent.
    async fn newest_in(&self, table: &'static str) -> Result<i64, sqlx::Error> {
        let exists = sqlx::query_scalar::<_, bool>("SELECT to_regclass($1) IS NOT NULL").bind(table);
        if !exists.fetch_one(self.pool()).await? {
            return Ok(0);
        }
        let newest = format!("SELECT coalesce(max(version), 0) FROM {table}");
        sqlx::query_scalar(AssertSqlSafe(newest)).fetch_one(self.pool()).await
    }

    fn explain(&self, error: MigrateError) -> DatabaseError {
        let remedy = match &error {
            MigrateError::Execute(cause) | MigrateError::ExecuteMigration(cause, _) => {
                let (address, detail) = (self.address(), reason_of(cause));
                match cause.as_database_error().and_then(|refusal| refusal.code()).as_deref() {
                    Some(INSUFFICIENT_PRIVILEGE | NO_SCHEMA_TO_CREATE_IN) => return DatabaseError::NoRight(detail),
                    Some(READ_ONLY_TRANSACTION) => return DatabaseError::ReadOnly { address },
                    _ if next_move_of(cause) == NextMove::Retry => {
                        return DatabaseError::Unreachable { address, detail };
                    }
                    _ => "give clicktally a database of its own, and undo changes made by hand",
                }
            }
            MigrateError::VersionMissing(_) => "a newer build or another program wrote it, so run that build",
            _ => "restore the migration table, or run the build that wrote it",
        };
        DatabaseError::Migration { detail: error.to_string(), remedy }
    }
}

fn is_lock_timeout(error: &MigrateError) -> bool {
    let (MigrateError::Execute(cause) | MigrateError::ExecuteMigration(cause, _)) = error else { return false };
    cause.as_database_error().and_then(|refusal| refusal.code()).as_deref() == Some(LOCK_NOT_AVAILABLE)
}

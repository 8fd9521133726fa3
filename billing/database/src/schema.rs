//! Brings the schema of PostgreSQL up to date: the files of `billing/database/migrations`, in order, each once.
//!
//! A build refuses a database whose `_sqlx_migrations` names a migration that it does not know. So an upgrade records
//! its migrations in `_unfinalized_migrations`, where unknown ones are ignored, and the previous release still starts.
//! Finalising moves the rows.

use clicktally_proto::next_move::NextMove;
use sqlx::AssertSqlSafe;
use sqlx::migrate::{MigrateError, Migration, Migrator};

use crate::connection::Database;
use crate::error::{DatabaseError, next_move_of, reason_of};
use crate::locks::AdvisoryLock;

/// SQLSTATEs.
const INSUFFICIENT_PRIVILEGE: &str = "42501";
const NO_SCHEMA_TO_CREATE_IN: &str = "3F000";
const READ_ONLY_TRANSACTION: &str = "25006";

const FINALIZED: &str = "_sqlx_migrations";
const UNFINALIZED: &str = "_unfinalized_migrations";
/// The last migration of release 94ddde46. Earlier releases do not work on later schemas, so an upgrade from one is
/// final at once.
const ROLLBACK_MIGRATION_MIN: i64 = 40;

pub(crate) static MIGRATIONS: Migrator = sqlx::migrate!("./migrations");

/// The newest migration of this build.
pub fn newest_migration() -> i64 {
    MIGRATIONS.iter().map(|migration| migration.version).max().unwrap_or(0)
}

impl Database {
    /// Connects and applies what is missing of the schema. Nodes that start together wait for one another. Does not
    /// wait for a server that is down: the caller retries.
    ///
    /// # Errors
    /// `Unreachable` while the server is down; `Url` for a URL that is not one; `AccessRefused` for a wrong password or
    /// database; `NoRight`; `ReadOnly`; `Migration` if another program or a newer build wrote the schema.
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
    pub async fn schema_version(&self) -> Result<i64, DatabaseError> {
        // In this order, a row that is being finalised is seen at least once.
        Ok(self.newest_in(UNFINALIZED).await?.max(self.newest_in(FINALIZED).await?))
    }

    /// The migrations of this build that are not finalised, whether they are applied or not.
    ///
    /// # Errors
    /// `Sql`.
    pub async fn unfinalized_migrations(&self) -> Result<Vec<i64>, DatabaseError> {
        let finalized = self.newest_in(FINALIZED).await?;
        Ok(MIGRATIONS.iter().map(|migration| migration.version).filter(|version| *version > finalized).collect())
    }

    /// Whether a release that knows neither cold days nor the index of people may still run, or come back.
    ///
    /// # Errors
    /// `Sql`.
    pub async fn may_run_release_without_lifetimes(&self) -> Result<bool, DatabaseError> {
        const COLD_DAYS_MIGRATION: i64 = 66;
        Ok(self.newest_in(FINALIZED).await? < COLD_DAYS_MIGRATION)
    }

    /// Whether a release may still run, or come back, that takes the files of some hours for a whole day.
    ///
    /// # Errors
    /// `Sql`.
    pub async fn may_run_release_without_hour_files(&self) -> Result<bool, DatabaseError> {
        const REPORT_FILES_MIGRATION: i64 = 78;
        Ok(self.newest_in(FINALIZED).await? < REPORT_FILES_MIGRATION)
    }

    /// From now on, older releases refuse the database. Safe to repeat.
    ///
    /// # Errors
    /// `Sql`.
    pub async fn finalize_migrations(&self) -> Result<(), DatabaseError> {
        let _session = self.lock(AdvisoryLock::Migrations).await?;
        if self.has_table(UNFINALIZED).await? {
            let moved = format!(
                "WITH moved AS (DELETE FROM {UNFINALIZED} WHERE version <= $1 RETURNING *) INSERT INTO {FINALIZED} TABLE moved"
            );
            sqlx::query(AssertSqlSafe(moved)).bind(newest_migration()).execute(self.pool()).await?;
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

    async fn migrate(&self) -> Result<(), MigrateError> {
        let finalized = self.newest_in(FINALIZED).await.map_err(MigrateError::Execute)?;
        let is_final = |migration: &Migration| finalized < ROLLBACK_MIGRATION_MIN || migration.version <= finalized;
        let (settled, newer): (Vec<Migration>, Vec<Migration>) = MIGRATIONS.iter().cloned().partition(is_final);
        Migrator::with_migrations(settled).run(self.pool()).await?;
        if newer.is_empty() {
            return Ok(());
        }
        let mut upgrade = Migrator::with_migrations(newer);
        upgrade.set_ignore_missing(true).dangerous_set_table_name(UNFINALIZED);
        upgrade.run(self.pool()).await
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

#[cfg(test)]
mod tests {
    use super::*;

    /// sqlx stores the SHA-384 of each migration and refuses a database whose migrations were edited later.
    #[test]
    fn a_released_migration_never_changes() {
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let found: Vec<(i64, String)> =
            MIGRATIONS.iter().map(|m| (m.version, hex(&m.checksum)[..16].to_owned())).collect();
        let released = [
            (1, "37dc27bdb6f8682a"),
            (2, "5bc3a982d493ffbb"),
            (3, "53a24be6118c6b55"),
            (4, "d36be4c71fe09748"),
            (5, "faae094d926672bf"),
            (6, "e5cf1d51eaa364d2"),
            (7, "ad38fb8fb7e1eab0"),
            (8, "4c2a154acb1ba895"),
            (9, "8637c7cda15135af"),
            (10, "5175423602bf58fc"),
            (11, "076a222613ea5259"),
            (12, "bdb9473bb7c06e89"),
            (13, "99554cca4d6c4bd7"),
            (14, "e37bf56a994de69e"),
            (15, "5a953c8cf440fdd0"),
            (16, "c1f2b9108b99e791"),
            (17, "21a7d61dbf17420c"),
            (18, "bace5d964a93124c"),
            (19, "32a66bd95931660d"),
            (20, "814f7715b6c25f43"),
            (21, "454eecb715eaf350"),
            (22, "1d81fa004823382a"),
            (23, "8155c919dc439869"),
            (24, "55d0270790acd902"),
            (25, "ed184ab8f70588a0"),
            (26, "88c24a336bf382a1"),
            (27, "a4c26e7039a4ef4c"),
            (28, "05eda5114e0de284"),
            (29, "c6a65ec56df964dd"),
            (30, "a3c8c1a1a6df7290"),
            (31, "acd22444c560b12f"),
            (32, "4e9f8cc45f5ac494"),
            (33, "ff34355753698d7b"),
            (34, "c7121bb85ba827de"),
            (35, "904844c79defdce9"),
            (36, "7709d993b20c5d44"),
            (37, "c3beef18bf2ed55a"),
            (38, "17700900b2761923"),
            (39, "c6e199279f70f13a"),
            (40, "55dd615fd32d8521"),
            (41, "1410a387e6e0aa11"),
            (42, "3759a0e7007eb175"),
            (43, "42f4969a7941901d"),
            (44, "9561a39ffed62e99"),
            (45, "0cf68c7b22c4f383"),
            (46, "2ff43e1d086c97a0"),
            (47, "3a740cb6d259dd73"),
            (48, "e1ca0cbbe96b1076"),
            (49, "62d019f1de0f3d9b"),
            (50, "4cf2d17cd7763a25"),
            (51, "c49285383c33a0cd"),
            (52, "b325ac1b3ec9ce39"),
            (53, "ee7cd201c814cfab"),
            (54, "6198233e28e42ed2"),
            (55, "8755466198c00414"),
            (56, "4b890a5f487eeeed"),
            (57, "8a74b64405e05867"),
            (58, "440c2a6526ffe871"),
            (59, "17979c51678371ba"),
            (60, "6eabb1662de3e9ca"),
            (61, "ee8381288b1eb1c5"),
            (62, "1ab04bbdb3a737a7"),
            (63, "b1caed9fe5f04518"),
            (64, "6f3d5048b6e217e8"),
            (65, "3b3c27062c322c18"),
            (66, "9f91a03a42dbed50"),
            (67, "b5647adae309c46e"),
            (68, "dbf649822759905b"),
            (69, "42910b1524f89832"),
            (70, "c6b3176fdba3c88a"),
            (71, "2373a7bf097daf94"),
            (72, "626586b0ca2a16dd"),
            (73, "f9e3e17cab9ff34f"),
            (74, "0b65b997ca1f239b"),
            (75, "bb95cb4f4673f0ac"),
            (76, "90205cfb914ada3d"),
            (77, "b54d138e455a2ec6"),
            (78, "11f6cef45f429d39"),
            (79, "523b50997f664c1a"),
            (80, "fbf3f18f0e73824c"),
            (81, "cbd80f6dc165543a"),
            (82, "1d85935c2a416026"),
            (83, "fdee061b0dee28ff"),
            (84, "5b3018b64c40f29c"),
            (85, "25453d3c3dac8377"),
            (86, "7e4bde6644f1be2b"),
            (87, "6866a303d2ec8228"),
            (88, "ed32402fa9bb6526"),
        ];
        assert_eq!(found, released.map(|(version, checksum)| (version, checksum.to_owned())));
    }
}

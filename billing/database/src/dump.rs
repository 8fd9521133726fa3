//! Copies the rows of all tables out of a database, and into an empty one. Rows travel in the text format of `COPY`.
//!
//! Promises: a dump is one snapshot. It leaves out the rows by ad that have a copy in the archive, and has their days as
//! cold. A load is one transaction, so it leaves everything or nothing. It creates the
//! schema by the migrations that the dumped database had, and needs no right but that of the database's owner.

use crate::reports::files::copied_tables;
use chrono::{DateTime, Utc};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};
use sqlx::{AssertSqlSafe, PgConnection, Postgres, Transaction};

use crate::connection::Database;
use crate::error::{DatabaseError, OWNER_REMEDY};
use crate::schema::MIGRATIONS;

const SCHEMAS: [&str; 4] = ["audit", "billing", "catalog", "reports"];

/// A partitioned table stands for its partitions.
const TABLES: &str = "SELECT nspname::text, relname::text, ARRAY(
        SELECT attname::text FROM pg_attribute
        WHERE attrelid = pg_class.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = '' ORDER BY attnum)
    FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
    WHERE nspname::text = ANY ($1) AND relkind IN ('r', 'p') AND NOT relispartition ORDER BY 1, 2";

/// The schema of an earlier release lacks the column `hours`.
const COPIED: &str = "SELECT day::timestamp AT TIME ZONE 'UTC',
        (day + coalesce(to_jsonb(copied) ->> 'hours', '24')::integer * interval '1 hour') AT TIME ZONE 'UTC'
    FROM reports.copied_day copied ORDER BY day";

/// A begin, and the end that it excludes.
type Span = (DateTime<Utc>, DateTime<Utc>);

/// Statements to run before and after a load. Triggers would judge and derive rows a second time. Foreign keys are
/// checked at the end, so that the order of the tables does not matter.
const AROUND_LOAD: &str = "SELECT before, after FROM (
        SELECT 1, connamespace, format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname),
            format('ALTER TABLE %s ADD CONSTRAINT %I %s', conrelid::regclass, conname, pg_get_constraintdef(oid))
        FROM pg_constraint WHERE contype = 'f'
        UNION ALL
        SELECT 2, relnamespace, format('ALTER TABLE %1$s DISABLE TRIGGER USER; DELETE FROM %1$s', oid::regclass),
            format('ALTER TABLE %s ENABLE TRIGGER USER', oid::regclass)
        FROM pg_class WHERE relkind IN ('r', 'p')
        UNION ALL
        SELECT 3, relnamespace, 'SELECT', format('SELECT setval(%L, max(%I)) FROM %s',
            pg_get_serial_sequence(attrelid::regclass::text, attname), attname, attrelid::regclass)
        FROM pg_attribute JOIN pg_class ON oid = attrelid WHERE attidentity <> ''
    ) steps (step, namespace, before, after) WHERE namespace::regnamespace::text = ANY ($1) ORDER BY step";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    pub schema: String,
    pub name: String,
    pub columns: Vec<String>,
}

impl Table {
    fn lists_copies(&self) -> bool {
        self.schema == "reports" && self.name == "copied_day"
    }

    /// The table's quoted name and its quoted column list, for use in a statement.
    fn quoted(&self) -> (String, String) {
        let quote = |name: &String| format!("\"{}\"", name.replace('"', "\"\""));
        let columns: Vec<String> = self.columns.iter().map(quote).collect();
        (format!("{}.{}", quote(&self.schema), quote(&self.name)), columns.join(", "))
    }
}

async fn tables(t: &mut PgConnection) -> Result<Vec<Table>, DatabaseError> {
    let rows: Vec<(String, String, Vec<String>)> = sqlx::query_as(TABLES).bind(&SCHEMAS[..]).fetch_all(t).await?;
    Ok(rows.into_iter().map(|(schema, name, columns)| Table { schema, name, columns }).collect())
}

/// Whether this build has the migration, and so can load a dump that ends with it.
pub fn knows_schema(version: i64) -> bool {
    MIGRATIONS.version_exists(version)
}

/// One snapshot of the database.
pub struct Dump {
    transaction: Transaction<'static, Postgres>,
    /// The spans whose rows by ad the archive has, in order.
    copied: Vec<Span>,
}

impl Dump {
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn begin(database: &Database) -> Result<(Dump, Vec<Table>), DatabaseError> {
        let mut transaction = database.pool().begin().await?;
        // A policy that would hide rows is an error, and a large table may take long.
        let settings = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY; SET LOCAL row_security = off;
            SET LOCAL statement_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = 0";
        sqlx::raw_sql(settings).execute(&mut *transaction).await?;
        let tables = tables(&mut transaction).await?;
        let mut copied = Vec::new();
        if tables.iter().any(Table::lists_copies) {
            copied = sqlx::query_as(COPIED).fetch_all(&mut *transaction).await?;
        }
        Ok((Dump { transaction, copied }, tables))
    }

    /// Read the rows to their end before the next table.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn rows(&mut self, table: &Table) -> Result<Rows<'_>, DatabaseError> {
        let (name, mut columns) = table.quoted();
        if table.lists_copies() {
            columns = columns.replace("\"is_cold\"", "true");
        }
        let time = copied_tables().find(|(copied, _)| *copied == format!("{}.{}", table.schema, table.name));
        let condition = time.map_or_else(|| "true".to_owned(), |(_, time)| outside(&self.copied, time));
        let select = format!("COPY (SELECT {columns} FROM {name} WHERE {condition}) TO STDOUT");
        let rows = self.transaction.copy_out_raw(&select).await?;
        Ok(Rows(rows.map_ok(Vec::<u8>::from).fuse().boxed()))
    }
}

/// The condition for a time in none of the spans, as ranges that an index can find.
fn outside(spans: &[Span], time: &str) -> String {
    let runs = spans.chunk_by(|span, next| span.1 == next.0);
    let gaps = runs.map(|run| format!("{time} < '{}' OR {time} >= '{}' AND ", run[0].0, run[run.len() - 1].1));
    gaps.collect::<String>() + "true"
}

/// The rows of one table, one line each.
pub struct Rows<'a>(BoxStream<'a, Result<Vec<u8>, sqlx::Error>>);

impl Rows<'_> {
    /// Whole rows, until they have at least `bytes`. `None` after the last one.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn next_part(&mut self, bytes: usize) -> Result<Option<Vec<u8>>, DatabaseError> {
        let mut part = Vec::new();
        while part.len() < bytes {
            let Some(row) = self.0.try_next().await? else { break };
            part.extend_from_slice(&row);
        }
        Ok(Some(part).filter(|part| !part.is_empty()))
    }
}

/// Fills an empty database. Dropping it leaves the database empty.
pub struct Load {
    transaction: Transaction<'static, Postgres>,
    tables: Vec<Table>,
    afterwards: Vec<String>,
}

impl Load {
    /// Creates the schema as of the migration `version`.
    ///
    /// # Errors
    /// `Migration`; `Sql`.
    #[clicktally_proto::boxed]
    pub async fn begin(database: &Database, version: i64) -> Result<Load, DatabaseError> {
        let mut transaction = database.pool().begin().await?;
        let settings = "SET LOCAL statement_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = 0";
        sqlx::raw_sql(settings).execute(&mut *transaction).await?;
        // The compiler cannot prove that the future of `run_to` is `Send`.
        let migrated = MIGRATIONS.run_direct(Some(version), &mut *transaction, false).await;
        migrated.map_err(|error| DatabaseError::Migration { detail: error.to_string(), remedy: OWNER_REMEDY })?;
        let steps: Vec<(String, String)> =
            sqlx::query_as(AROUND_LOAD).bind(&SCHEMAS[..]).fetch_all(&mut *transaction).await?;
        let (before, afterwards): (Vec<String>, Vec<String>) = steps.into_iter().unzip();
        sqlx::raw_sql(AssertSqlSafe(before.join(";"))).execute(&mut *transaction).await?;
        let tables = tables(&mut transaction).await?;
        Ok(Load { transaction, tables, afterwards })
    }

    /// False for a table that no migration creates.
    pub fn has(&self, table: &Table) -> bool {
        self.tables.iter().any(|known| known.schema == table.schema && known.name == table.name)
    }

    /// Adds a part of [`Rows`], and returns how many rows it had.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn add(&mut self, table: &Table, part: &[u8]) -> Result<u64, DatabaseError> {
        let (name, columns) = table.quoted();
        let mut copy = self.transaction.copy_in_raw(&format!("COPY {name} ({columns}) FROM STDIN")).await?;
        copy.send(part).await?;
        Ok(copy.finish().await?)
    }

    /// # Errors
    /// `Sql`, also if a foreign key does not hold.
    #[clicktally_proto::boxed]
    pub async fn commit(self) -> Result<(), DatabaseError> {
        let Load { mut transaction, mut afterwards, tables } = self;
        afterwards.extend(tables.iter().map(|table| format!("ANALYZE {}", table.quoted().0)));
        sqlx::raw_sql(AssertSqlSafe(afterwards.join(";"))).execute(&mut *transaction).await?;
        Ok(transaction.commit().await?)
    }
}

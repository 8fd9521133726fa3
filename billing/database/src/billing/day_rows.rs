//! Replaces the rows that a table has of one day, and writes only those that differ.

use sqlx::{AssertSqlSafe, PgConnection};

use crate::binary_copy::CopyTarget;
use crate::error::DatabaseError;

/// A table of the schema `billing`, and all its columns.
macro_rules! day_table {
    ($name:literal, $count:literal, $columns:literal) => {
        $crate::billing::day_rows::DayTable {
            name: $name,
            columns: $columns,
            own: $crate::binary_copy::CopyTarget {
                table: concat!("billing.", $name, " (", $columns, ")"),
                columns: $count,
            },
            new: $crate::binary_copy::CopyTarget {
                table: concat!("pg_temp.new_", $name, " (", $columns, ")"),
                columns: $count,
            },
        }
    };
}
pub(super) use day_table;

#[derive(Debug, Clone, Copy)]
pub(super) struct DayTable {
    pub(super) name: &'static str,
    pub(super) columns: &'static str,
    pub(super) own: CopyTarget,
    pub(super) new: CopyTarget,
}

/// The replacement of one table's rows of a day. Use it in a transaction that holds `AdvisoryLock::DayRows`.
#[derive(Debug)]
pub(super) struct DayRows {
    table: DayTable,
    of_day: String,
    has_rows: bool,
}

impl DayRows {
    /// `of_day` is the SQL condition that selects the day's rows. It is interpolated, so it must contain no user input.
    pub(super) async fn begin(t: &mut PgConnection, table: DayTable, of_day: String) -> Result<DayRows, DatabaseError> {
        let name = table.name;
        let exists = format!("SELECT EXISTS (SELECT FROM billing.{name} WHERE {of_day})");
        let has_rows = sqlx::query_scalar(AssertSqlSafe(exists)).persistent(false).fetch_one(&mut *t).await?;
        if has_rows {
            let create = format!("CREATE TEMPORARY TABLE new_{name} (LIKE billing.{name}) ON COMMIT DROP");
            sqlx::raw_sql(AssertSqlSafe(create)).execute(t).await?;
        }
        Ok(DayRows { table, of_day, has_rows })
    }

    /// Where all new rows are copied to.
    pub(super) fn target(&self) -> CopyTarget {
        if self.has_rows { self.table.new } else { self.table.own }
    }

    pub(super) async fn finish(&self, t: &mut PgConnection) -> Result<(), DatabaseError> {
        let DayRows { table: DayTable { name, columns, .. }, of_day, has_rows } = self;
        // Use a full join, which PostgreSQL never plans as a nested loop, however wrong its statistics of the new rows
        // are.
        let replace = format!(
            "CREATE TEMPORARY TABLE differing_{name} ON COMMIT DROP AS
                SELECT {columns}, place FROM (SELECT *, ctid AS place FROM billing.{name} WHERE {of_day}) stored
                FULL JOIN (SELECT *, true AS is_new FROM pg_temp.new_{name}) counted USING ({columns})
                WHERE place IS NULL OR is_new IS NULL;
             ANALYZE pg_temp.differing_{name} (place);
             DELETE FROM billing.{name} USING pg_temp.differing_{name} differing WHERE {name}.ctid = differing.place;
             INSERT INTO billing.{name} ({columns}) SELECT {columns} FROM pg_temp.differing_{name} WHERE place IS NULL"
        );
        if *has_rows {
            sqlx::raw_sql(AssertSqlSafe(replace)).execute(t).await?;
        }
        Ok(())
    }
}

//! The views for BI tools (docs/reference/views.md), for a reader that learns their columns at run time.

use std::ops::Range;

use clicktally_proto::event_time::UnixMillis;
use sqlx::{AssertSqlSafe, Postgres, Transaction};

use crate::column::to_timestamp;
use crate::connection::Database;
use crate::error::DatabaseError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BiView {
    name: String,
    /// The name and the type in PostgreSQL of each, in order.
    pub columns: Vec<(String, String)>,
}

/// A cursor over one snapshot of a view. It holds a connection of the pool.
pub struct BiRows(Transaction<'static, Postgres>);

/// # Errors
/// `Sql`.
pub async fn bi_views(database: &Database) -> Result<Vec<BiView>, DatabaseError> {
    let views: Vec<(String, Vec<String>, Vec<String>)> = sqlx::query_as(
        "SELECT view_name, array_agg(column_name ORDER BY position), array_agg(data_type ORDER BY position)
         FROM reports.bi_columns GROUP BY 1 ORDER BY 1",
    )
    .fetch_all(database.pool())
    .await?;
    let views = views.into_iter();
    Ok(views.map(|(name, names, types)| BiView { name, columns: names.into_iter().zip(types).collect() }).collect())
}

impl BiView {
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The hours or days that begin in `span`. Views of other things give all their rows.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange` for a span beyond the calendar.
    pub async fn rows(&self, database: &Database, span: Range<UnixMillis>) -> Result<BiRows, DatabaseError> {
        let mut declare = format!("DECLARE shown CURSOR FOR SELECT to_json(v)::text FROM reports.{} v", self.name);
        if self.columns.iter().any(|(name, _)| name == "begins") {
            let (from, to) = (to_timestamp(span.start)?.to_rfc3339(), to_timestamp(span.end)?.to_rfc3339());
            declare += &format!(" WHERE begins >= '{from}' AND begins < '{to}'");
        }
        let mut transaction = database.pool().begin().await?;
        // The name is one of those that the migration lists.
        sqlx::query(AssertSqlSafe(declare)).persistent(false).execute(&mut *transaction).await?;
        Ok(BiRows(transaction))
    }
}

impl BiRows {
    /// The next rows, each a JSON object. Empty after the last one.
    ///
    /// # Errors
    /// `Sql`.
    pub async fn fetch(&mut self) -> Result<Vec<String>, DatabaseError> {
        Ok(sqlx::query_scalar("FETCH 4096 FROM shown").fetch_all(&mut *self.0).await?)
    }
}

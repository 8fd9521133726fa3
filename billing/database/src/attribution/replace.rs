//! Stores a day's result, and copies its files into the tables.

use clicktally_proto::event_time::UnixMillis;
use futures::TryStreamExt;
use sqlx::types::Json;
use sqlx::{AssertSqlSafe, Connection, PgConnection};

use super::files::{AttributionFile, Tuples, days_in_files, only, read_rows, stage};
use super::rows::RowKind;
use crate::binary_copy::tuples_of;
use crate::column::to_timestamp;
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};
use crate::reports::{Placement, ReportStore};

/// A day's result, ready to be stored.
pub struct NewAttribution<'a> {
    pub day: Day,
    pub inputs_sha256: String,
    pub result_sha256: String,
    /// True if the stored result has the same rows, so that the day keeps its revision.
    pub is_unchanged: bool,
    pub computed_at_ms: UnixMillis,
    pub files: Vec<AttributionFile>,
    pub totals: Tuples<'a>,
    /// The per-campaign sums, as credits with the ad id [`super::ALL_ADS`].
    pub campaign_sums: Tuples<'a>,
}

/// The hash of a day's stored result.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn stored_result(database: &Database, day: Day) -> Result<Option<String>, DatabaseError> {
    let stored = sqlx::query_scalar("SELECT result_sha256::text FROM billing.attribution_day WHERE day = $1");
    Ok(stored.bind(day.date()).fetch_optional(database.pool()).await?)
}

/// Calls `see` for each of the day's rows in the tables, as a tuple with a goal key of 0.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn each_stored_tuple(
    session: &mut LockSession,
    day: Day,
    see: &mut (dyn FnMut(&[u8]) + Send),
) -> Result<(), DatabaseError> {
    for kind in RowKind::ALL {
        let [all, by_goal] = kind.tables();
        let select = format!(
            "COPY (SELECT {} FROM (SELECT *, ''::text AS goal FROM {all} UNION ALL TABLE {by_goal}) stored,
                (SELECT 0 AS goal_key) keyless WHERE day = '{day}') TO STDOUT BINARY",
            kind.typed_columns("::")
        );
        let mut tuples = tuples_of(session.connection().copy_out_raw(&select).await?);
        while let Some(tuple) = tuples.try_next().await? {
            see(&tuple);
        }
    }
    Ok(())
}

/// Replaces a day in one transaction, and returns its revision.
///
/// # Errors
/// `Sql`; `OutOfRange`; `Archive`; `DayFileLost`.
#[clicktally_proto::boxed]
pub async fn replace_attribution(
    reports: &ReportStore,
    session: &mut LockSession,
    new: NewAttribution<'_>,
) -> Result<i32, DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::Attribution, "revisions have one writer");
    let day = new.day;
    let mut t = session.connection().begin().await?;
    let identical = sqlx::query_scalar(
        "UPDATE billing.attribution_day SET inputs_sha256 = $2 WHERE day = $1 AND result_sha256 = $3
            AND $4 <@ ARRAY(SELECT file FROM billing.attribution_file WHERE day = $1 AND replaced_at IS NULL)
         RETURNING revision",
    );
    let names = Vec::from_iter(new.files.iter().map(|file| file.file.clone()));
    let identical = identical.bind(day.date()).bind(&new.inputs_sha256).bind(&new.result_sha256).bind(names);
    if let Some(revision) = identical.fetch_optional(&mut *t).await? {
        t.commit().await?;
        return Ok(revision);
    }
    // The table's trigger marks the day's files as replaced, even if the revision is unchanged.
    let revision = sqlx::query_scalar(
        "INSERT INTO billing.attribution_day AS stored VALUES ($1, 1, $2, $3, $4) ON CONFLICT (day) DO UPDATE
         SET revision = stored.revision + (NOT $5)::integer, inputs_sha256 = $2, result_sha256 = $3,
            computed_at = CASE WHEN $5 THEN stored.computed_at ELSE $4 END
         RETURNING revision",
    )
    .bind(day.date())
    .bind(&new.inputs_sha256)
    .bind(&new.result_sha256)
    .bind(to_timestamp(new.computed_at_ms)?)
    .bind(new.is_unchanged)
    .fetch_one(&mut *t)
    .await?;
    let list = sqlx::query(
        "INSERT INTO billing.attribution_file SELECT file, $1, kind, first_id, last_id, rows, bytes, sha256
         FROM jsonb_populate_recordset(NULL::billing.attribution_file, $2)
         ON CONFLICT (file) DO UPDATE SET replaced_at = NULL, is_copied = false",
    );
    list.bind(day.date()).bind(Json(&new.files)).execute(&mut *t).await?;
    for table in RowKind::ALL.map(RowKind::tables).concat() {
        sqlx::raw_sql(AssertSqlSafe(format!("DELETE FROM {table} WHERE day = '{day}'"))).execute(&mut *t).await?;
    }
    insert(&mut t, RowKind::Total, day, new.totals).await?;
    if reports.placement() == Placement::Tables {
        copy_files(&mut t, reports, day).await?;
    } else {
        insert(&mut t, RowKind::Credit, day, new.campaign_sums).await?;
    }
    t.commit().await?;
    Ok(revision)
}

/// Loads the days whose rows exist only in files into the tables, newest first, each in one transaction.
///
/// # Errors
/// `Sql`; `Archive`; `DayFileLost`.
#[clicktally_proto::boxed]
pub async fn fill_tables(reports: &ReportStore, session: &mut LockSession) -> Result<(), DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::Attribution, "results have one writer");
    for day in days_in_files(session.connection()).await?.into_iter().rev() {
        let mut t = session.connection().begin().await?;
        for table in RowKind::Credit.tables() {
            let sums = format!(
                "DELETE FROM {table} sums USING billing.uncopied_attribution_file listed WHERE sums.day = '{day}'
                    AND listed.day = '{day}' AND kind = 'credit' AND advertiser_id BETWEEN first_id AND last_id"
            );
            sqlx::raw_sql(AssertSqlSafe(sums)).execute(&mut *t).await?;
        }
        copy_files(&mut t, reports, day).await?;
        t.commit().await?;
    }
    Ok(())
}

async fn copy_files(t: &mut PgConnection, reports: &ReportStore, day: Day) -> Result<(), DatabaseError> {
    for kind in [RowKind::Credit, RowKind::Path] {
        let tuples = read_rows(t, reports, kind, only(day), None, None).await?;
        insert(t, kind, day, tuples).await?;
    }
    let note = sqlx::query("UPDATE billing.uncopied_attribution_file SET is_copied = true WHERE day = $1");
    note.bind(day.date()).execute(t).await?;
    Ok(())
}

async fn insert(t: &mut PgConnection, kind: RowKind, day: Day, tuples: Tuples<'_>) -> Result<(), DatabaseError> {
    stage(t, "new_rows", kind, day, tuples).await?;
    let [all, by_goal] = kind.tables();
    let columns = kind.table_columns();
    let values = columns.replace("campaign_ids", "campaign_ids::bigint[]");
    let insert = format!(
        "INSERT INTO {all} ({columns}) SELECT {values} FROM pg_temp.new_rows WHERE goal = '';
         INSERT INTO {by_goal} ({columns}, goal) SELECT {values}, goal FROM pg_temp.new_rows WHERE goal <> ''"
    );
    sqlx::raw_sql(AssertSqlSafe(insert)).execute(t).await?;
    Ok(())
}

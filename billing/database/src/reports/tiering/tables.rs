//! Makes the tables by ad equal to the files of a day, or empties them.

use sqlx::PgConnection;

use crate::binary_copy::copy_tuples;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::reports::ReportStore;
use crate::reports::files::kinds::{Kind, SOPHISTICATED, copied_tables};
use crate::reports::files::reader::Selection;
use crate::reports::kept::kept_in;
use crate::reports::spans::{execute, within};

/// The number of leading columns that form the primary key of a kind's table.
const KEY_COLUMNS: usize = 7;

pub(crate) async fn has_minutes(t: &mut PgConnection, day: Day) -> Result<bool, DatabaseError> {
    Ok(kept_in(t).await?.minutes_since <= day.minutes().start)
}

/// Deletes the day's rows from the copied tables. With `keeps_minutes` it leaves `reports.ad_minute`, whose rows are
/// dropped later, hour by hour.
pub(crate) async fn delete_rows(t: &mut PgConnection, day: Day, keeps_minutes: bool) -> Result<(), DatabaseError> {
    for (table, time) in copied_tables() {
        if !keeps_minutes || table != "reports.ad_minute" {
            execute(t, format!("DELETE FROM {table} WHERE {}", within(&day.minutes(), time))).await?;
        }
    }
    Ok(())
}

/// Makes the day's tables match its listed files, writing only the rows that differ. Late clicks are added but never
/// deleted.
pub(crate) async fn load_tables(t: &mut PgConnection, reports: &ReportStore, day: Day) -> Result<(), DatabaseError> {
    let kinds = Kind::copied(has_minutes(t, day).await?);
    // PostgreSQL's statistics may not cover the day yet. It would then choose a nested loop over all stored and loaded
    // rows.
    sqlx::raw_sql("SET LOCAL clicktally.is_loading = 'on'; SET LOCAL enable_nestloop = off").execute(&mut *t).await?;
    for kind in kinds.into_iter().chain([Kind::LateClick]) {
        let Some(statements) = loading(kind, day) else { continue };
        let tuples = Selection::of_day(day).read(t, reports, kind).await?;
        execute(t, format!("CREATE TEMPORARY TABLE loaded AS {} LIMIT 0", kind.source())).await?;
        copy_tuples(t, "pg_temp.loaded", tuples).await?;
        execute(t, format!("{statements}; DROP TABLE pg_temp.loaded")).await?;
    }
    Ok(sqlx::raw_sql("SET LOCAL enable_nestloop TO DEFAULT").execute(t).await.map(drop)?)
}

/// The statements that apply `pg_temp.loaded`. `None`: the kind has no table.
fn loading(kind: Kind, day: Day) -> Option<String> {
    let table = format!("reports.{}", kind.name());
    let columns = kind.column_list();
    let of_day = within(&day.minutes(), kind.time());
    let key = Vec::from_iter(columns.split(", ").take(KEY_COLUMNS)).join(", ");
    let replace = |table: &str, columns: &str, rows: &str| {
        let values =
            Vec::from_iter(columns.split(", ").skip(KEY_COLUMNS).map(|name| format!("{name} = excluded.{name}")));
        format!(
            "DELETE FROM {table} WHERE {of_day} AND ({key}) IN (
                SELECT {key} FROM {table} WHERE {of_day} EXCEPT SELECT {key} FROM {rows});
             INSERT INTO {table} ({columns})
                SELECT {columns} FROM {rows} EXCEPT SELECT {columns} FROM {table} WHERE {of_day} ORDER BY 3, 2
                ON CONFLICT ({key}) DO UPDATE SET {}",
            values.join(", ")
        )
    };
    Some(match kind {
        Kind::AdCampaign | Kind::Difference => return None,
        Kind::Minute => {
            let found = format!(
                "(SELECT {key}, sophisticated_clicks AS clicks FROM pg_temp.loaded WHERE sophisticated_clicks > 0) found"
            );
            let minutes = replace(&table, &columns.replace("sophisticated_clicks, ", ""), "pg_temp.loaded");
            format!("{minutes}; {}", replace(SOPHISTICATED, &format!("{key}, clicks"), &found))
        }
        Kind::Restatement => format!(
            "INSERT INTO {table} ({columns}) TABLE pg_temp.loaded EXCEPT ALL SELECT {columns} FROM {table} WHERE {of_day}"
        ),
        Kind::LateClick => format!(
            "INSERT INTO {table} ({columns}) SELECT {} FROM pg_temp.loaded ORDER BY log_offset ON CONFLICT DO NOTHING",
            columns.replace("valid", "valid = 1")
        ),
        _ => replace(&table, columns, "pg_temp.loaded"),
    })
}

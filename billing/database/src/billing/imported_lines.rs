//! `billing.imported_lines`: the price of imported clicks, for the budgets that do not have their bill.
//!
//! `billing.unpriced_day` lists the days of each finished or replaced import, and each open day after a run. A day has up
//! to two rows for a campaign: the imports that its newest run has read, and the others. Readers compare each row with
//! the day's newest run, so an import and a run may finish in any order.

use std::collections::BTreeMap;
use std::ops::Range;

use chrono::NaiveDate;
use clicktally_proto::account::{Line, RECENT_DAYS};
use clicktally_proto::identity::shard_key::ShardId;
use sqlx::PgConnection;
use sqlx::types::Json;

use super::log_generation::IMPORTS;
use super::usage::DayAccount;
use crate::column::{from_bigint, to_shard};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// The condition that no budget needs the imports up to `import_id` on the day of `imported`; `$1` is the first recent
/// day. Either no run will ever bill them, or a run has read them that every group takes over: it began after the day's
/// windows were final.
macro_rules! is_needless {
    () => {
        "(imported.day IN (TABLE billing.expired_day) OR imported.day < $1
            AND EXISTS (SELECT FROM billing.accounted_day WHERE day = imported.day AND newest_import >= import_id)
            AND EXISTS (SELECT FROM billing.batch_run WHERE day = imported.day AND billing.is_after_windows(day, computed_at)))"
    };
}

/// A day whose imports have changed since their lines were written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnpricedDay {
    pub day: Day,
    /// The newest change. A later one keeps the day unpriced.
    change: i64,
}

/// Some consecutive imports of a day.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImportedPart {
    pub newest_import: i64,
    /// The offsets of their clicks, in the generation of imports.
    pub offsets: BTreeMap<ShardId, Range<u64>>,
}

fn first_recent_date(today: Day) -> NaiveDate {
    today.date() - chrono::Days::new(RECENT_DAYS.into())
}

/// The newest day comes first, because it also counts against a daily budget.
#[clicktally_proto::boxed]
pub async fn unpriced_days(database: &Database) -> Result<Vec<UnpricedDay>, DatabaseError> {
    let days = sqlx::query_as("SELECT day, max(id) FROM billing.unpriced_day GROUP BY 1 ORDER BY 1 DESC");
    let days: Vec<(NaiveDate, i64)> = days.fetch_all(database.pool()).await?;
    Ok(days.into_iter().map(|(date, change)| UnpricedDay { day: date.into(), change }).collect())
}

/// The imports of the day that budgets may need: those that its newest run has read, and the others.
#[clicktally_proto::boxed]
pub async fn imported_parts(database: &Database, day: Day, today: Day) -> Result<Vec<ImportedPart>, DatabaseError> {
    let rows: Vec<(bool, i64, i32, i64, i64)> = sqlx::query_as(concat!(
        "SELECT import_id <= coalesce((SELECT newest_import FROM billing.accounted_day WHERE day = $2), -1),
            max(import_id), shard, min(offset_from), max(offset_to)
         FROM (
            SELECT $2::date AS day, coalesce(import_id, 0) AS import_id, shard, offset_from, offset_to
            FROM billing.counted_file LEFT JOIN billing.import_file USING (file)
            WHERE event_days @> ARRAY[$2] AND log_generation = $3 AND stream = 'clicks') imported
         WHERE NOT ",
        is_needless!(),
        " GROUP BY 1, 3"
    ))
    .bind(first_recent_date(today))
    .bind(day.date())
    .bind(IMPORTS.cast_signed())
    .fetch_all(database.pool())
    .await?;
    let mut parts: BTreeMap<bool, ImportedPart> = BTreeMap::new();
    for (is_read, import, shard, from, to) in rows {
        let part = parts.entry(is_read).or_default();
        part.newest_import = part.newest_import.max(import);
        part.offsets.insert(to_shard(shard)?, from_bigint(from, "log offset")?..from_bigint(to, "log offset")?);
    }
    Ok(parts.into_values().collect())
}

/// Replaces the day's lines. Each account comes with the newest import of its part.
#[clicktally_proto::boxed]
pub async fn set_imported_lines(
    database: &Database,
    unpriced: UnpricedDay,
    accounts: &[(i64, DayAccount)],
) -> Result<(), DatabaseError> {
    let date = unpriced.day.date();
    let lines = |account: &DayAccount| Json::<Vec<Line>>(account.lines.iter().map(|(line, _)| line.clone()).collect());
    let mut t = database.pool().begin().await?;
    // The version comes first, as it does in a run, so that the two cannot deadlock.
    sqlx::query("SELECT billing.change_accounts_version()").execute(&mut *t).await?;
    let delete = "WITH priced AS (DELETE FROM billing.unpriced_day WHERE day = $1 AND id <= $2)
        DELETE FROM billing.imported_lines WHERE day = $1";
    sqlx::query(delete).bind(date).bind(unpriced.change).execute(&mut *t).await?;
    sqlx::query(
        "INSERT INTO billing.imported_lines SELECT $1, * FROM unnest($2::bigint[], $3::text[], $4::bigint[], $5::jsonb[])",
    )
    .bind(date)
    .bind(Vec::from_iter(accounts.iter().map(|(_, account)| account.campaign_id)))
    .bind(Vec::from_iter(accounts.iter().map(|(_, account)| account.currency.as_str())))
    .bind(Vec::from_iter(accounts.iter().map(|(import, _)| *import)))
    .bind(Vec::from_iter(accounts.iter().map(|(_, account)| lines(account))))
    .execute(&mut *t)
    .await?;
    Ok(t.commit().await?)
}

pub(super) async fn delete_needless_lines(t: &mut PgConnection, today: Day) -> Result<(), DatabaseError> {
    let delete = concat!(
        "DELETE FROM billing.imported_lines WHERE (day, import_id) IN (
            SELECT * FROM (SELECT DISTINCT day, import_id FROM billing.imported_lines OFFSET 0) imported WHERE ",
        is_needless!(),
        ")"
    );
    sqlx::query(delete).bind(first_recent_date(today)).execute(t).await?;
    Ok(())
}

//! `billing.conversion_file`: the files of conversions in the manifest.

use std::ops::RangeInclusive;

use chrono::NaiveDate;

use super::manifest::{ManifestFile, files_of, select_files};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// The files with a conversion or a retraction that is dated on one of these days, in the order of the log.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn conversion_files(
    database: &Database,
    days: RangeInclusive<Day>,
) -> Result<Vec<ManifestFile>, DatabaseError> {
    let rows = sqlx::query(select_files!(
        "billing.conversion_file",
        "WHERE EXISTS (SELECT FROM unnest(event_days) AS day WHERE day BETWEEN $1 AND $2)
         ORDER BY log_generation, shard, offset_from"
    ));
    files_of(&rows.bind(days.start().date()).bind(days.end().date()).fetch_all(database.pool()).await?)
}

/// The days with conversions or retractions, in order. A day that has lost a file to expiry is left out, because
/// counting it again would drop conversions.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn conversion_days(database: &Database) -> Result<Vec<Day>, DatabaseError> {
    let days: Vec<NaiveDate> = sqlx::query_scalar(
        "SELECT day FROM billing.archive_manifest LEFT JOIN billing.expired_file USING (file), unnest(event_days) AS day
         WHERE stream = 'conversions' GROUP BY day HAVING count(expired_at) = 0 ORDER BY day",
    )
    .fetch_all(database.pool())
    .await?;
    Ok(days.into_iter().map(Day::from).collect())
}

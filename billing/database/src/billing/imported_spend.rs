//! `billing.imported_spend`: what the imported clicks of recent days will cost, for the budgets.

use std::collections::BTreeMap;

use clicktally_proto::command::ImportedSpend;
use clicktally_proto::delivery::LocalDay;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;

use super::log_generation::IMPORTS;
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// A campaign's amount for the whole UTC day, or for the part of it that lies in one local day.
pub type ImportedAmount = (i64, Option<LocalDay>, Micros);

/// Whether any import has had clicks of the day, also one that was replaced.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn has_imports(database: &Database, day: Day) -> Result<bool, DatabaseError> {
    let found = sqlx::query_scalar(
        "SELECT EXISTS (SELECT FROM billing.archive_manifest WHERE event_days @> ARRAY[$1] AND log_generation = $2)",
    );
    Ok(found.bind(day.date()).bind(IMPORTS.cast_signed()).fetch_one(database.pool()).await?)
}

/// Replaces the amounts of a day, and deletes those that no budget needs any more.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn set_imported_spend(
    database: &Database,
    day: Day,
    amounts: &[ImportedAmount],
) -> Result<(), DatabaseError> {
    sqlx::query(
        "WITH replaced AS (
            DELETE FROM billing.imported_spend
            WHERE day = $1 OR day < $1 - 2 AND day IN (SELECT day FROM billing.batch_run WHERE state = 'final') RETURNING *),
         amount AS (
            SELECT id, local, sum(micros) AS micros FROM unnest($2::bigint[], $3::integer[], $4::bigint[]) AS line (id, local, micros)
            GROUP BY 1, 2)
         INSERT INTO billing.imported_spend
         SELECT $1, id, local, micros, newest, coalesce(CASE revision WHEN newest THEN billed_micros ELSE amount_micros END, 0)
         FROM amount LEFT JOIN replaced ON day = $1 AND campaign_id = id AND local_day IS NULL AND local IS NULL,
            (SELECT coalesce(max(revision), 0) AS newest FROM billing.batch_run WHERE day = $1 AND state = 'final') run
         WHERE micros > 0",
    )
    .bind(day.date())
    .bind(Vec::from_iter(amounts.iter().map(|amount| amount.0)))
    .bind(Vec::from_iter(amounts.iter().map(|amount| amount.1.map(|day| day.0.cast_signed()))))
    .bind(Vec::from_iter(amounts.iter().map(|amount| amount.2)))
    .execute(database.pool())
    .await?;
    Ok(())
}

/// The imported spend of each campaign, for its budgets. Final bills reach the total budgets separately, so imports
/// that they have billed count only for local days.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn imported_spends(database: &Database) -> Result<BTreeMap<CampaignId, ImportedSpend>, DatabaseError> {
    let rows: Vec<(i64, Option<i32>, Micros)> = sqlx::query_as(
        "SELECT campaign_id, local_day, least(sum(greatest(amount_micros - billed_micros, 0)), 9223372036854775807)::bigint
         FROM billing.imported_spend spend WHERE CASE WHEN local_day IS NULL
            THEN NOT EXISTS (SELECT FROM billing.batch_run WHERE day = spend.day AND revision > spend.revision AND state = 'final')
            ELSE day + 2 >= (SELECT max(day) FROM billing.batch_run WHERE state = 'final') IS NOT FALSE END
         GROUP BY 1, 2 ORDER BY 1, 2 DESC",
    )
    .fetch_all(database.pool())
    .await?;
    let mut spends: BTreeMap<CampaignId, ImportedSpend> = BTreeMap::new();
    for (campaign_id, local_day, micros) in rows {
        let ImportedSpend { open_micros, local_days } = spends.entry(campaign_id.cast_unsigned()).or_default();
        match local_day {
            None => *open_micros = micros,
            Some(_) if local_days.len() == ImportedSpend::LOCAL_DAYS_MAX => {}
            Some(day) => local_days.push((LocalDay(day.cast_unsigned()), micros)),
        }
    }
    Ok(spends)
}

//! `billing.billed_late_total`: what final bills charge each campaign for late and imported clicks.
//!
//! Triggers keep it, in the transaction that finalises or reconciles a day. `billing.billed_late_of` has the rule.

use std::collections::BTreeMap;

use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Currency, Micros};

use crate::column::to_currency;
use crate::connection::Database;
use crate::error::DatabaseError;

/// Changes with any total. It reads one entry of an index.
///
/// # Errors
/// `Sql`.
pub async fn billed_late_version(database: &Database) -> Result<i64, DatabaseError> {
    let newest = "SELECT coalesce(max(version), 0) FROM billing.billed_late_total";
    Ok(sqlx::query_scalar(newest).fetch_one(database.pool()).await?)
}

/// The totals above 0. They saturate.
///
/// # Errors
/// `Sql`; `Currency`.
pub async fn billed_late_totals(
    database: &Database,
) -> Result<BTreeMap<(CampaignId, Currency), Micros>, DatabaseError> {
    let totals = "SELECT campaign_id, currency::text, least(amount_micros, 9223372036854775807)::bigint
        FROM billing.billed_late_total WHERE amount_micros > 0";
    let rows: Vec<(i64, String, Micros)> = sqlx::query_as(totals).fetch_all(database.pool()).await?;
    rows.into_iter().map(|(id, currency, micros)| Ok(((id.cast_unsigned(), to_currency(currency)?), micros))).collect()
}

//! `billing.fraud_model` and `billing.fraud_promotion`: the trained models, and who put which in force.

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::UnixMillis;

use crate::column::{from_bigint, from_timestamp, to_bigint, to_text, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredModel {
    /// SHA-256 of its file, in hexadecimal.
    pub hash: String,
    pub trained_at_ms: UnixMillis,
    pub rows: u64,
    /// Number of training rows whose label comes from a manual review.
    pub reviewed_rows: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promotion {
    /// `None`: no model is in force.
    pub model: Option<String>,
    pub promoted_at_ms: UnixMillis,
    pub by: String,
    pub reason: String,
}

/// Records a model whose file is in the archive. For a known model, only the training time is updated.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn add_model(database: &Database, model: &StoredModel) -> Result<(), DatabaseError> {
    sqlx::query(
        "INSERT INTO billing.fraud_model (hash, trained_at, rows, reviewed_rows) VALUES ($1, $2, $3, $4)
         ON CONFLICT (hash) DO UPDATE SET trained_at = $2",
    )
    .bind(&model.hash)
    .bind(to_timestamp(model.trained_at_ms)?)
    .bind(to_bigint(model.rows, "rows")?)
    .bind(to_bigint(model.reviewed_rows, "rows")?)
    .execute(database.pool())
    .await?;
    Ok(())
}

/// All trained models, newest first.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn all_models(database: &Database) -> Result<Vec<StoredModel>, DatabaseError> {
    let sql = "SELECT hash, trained_at, rows, reviewed_rows FROM billing.fraud_model ORDER BY trained_at DESC, hash";
    let found: Vec<(String, DateTime<Utc>, i64, i64)> = sqlx::query_as(sql).fetch_all(database.pool()).await?;
    let models = found.into_iter().map(|(hash, trained_at, rows, reviewed_rows)| {
        Ok(StoredModel {
            hash,
            trained_at_ms: from_timestamp(trained_at)?,
            rows: from_bigint(rows, "rows")?,
            reviewed_rows: from_bigint(reviewed_rows, "rows")?,
        })
    });
    models.collect()
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn add_promotion(database: &Database, promotion: &Promotion) -> Result<(), DatabaseError> {
    sqlx::query(
        "INSERT INTO billing.fraud_promotion (model, promoted_at, promoted_by, reason) VALUES ($1, $2, $3, $4)",
    )
    .bind(&promotion.model)
    .bind(to_timestamp(promotion.promoted_at_ms)?)
    .bind(to_text(&promotion.by))
    .bind(to_text(&promotion.reason))
    .execute(database.pool())
    .await?;
    Ok(())
}

/// All promotions, newest first. The newest promotion is in force.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn all_promotions(database: &Database) -> Result<Vec<Promotion>, DatabaseError> {
    let sql = "SELECT model, promoted_at, promoted_by, reason FROM billing.fraud_promotion ORDER BY number DESC";
    let found: Vec<(Option<String>, DateTime<Utc>, String, String)> =
        sqlx::query_as(sql).fetch_all(database.pool()).await?;
    let promotions = found
        .into_iter()
        .map(|(model, at, by, reason)| Ok(Promotion { model, promoted_at_ms: from_timestamp(at)?, by, reason }));
    promotions.collect()
}

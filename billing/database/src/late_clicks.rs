//! `billing.late_file` and `billing.late_campaign`: records that arrived after their day, and that no final run has read.
//!
//! Archivers add the rows together with a file, and a trigger deletes them when a run becomes final. The rows only let a
//! day wait: a file that lacks them, such as an import, is billed by the next nightly run.

use chrono::NaiveDate;
use clicktally_proto::identity::ids::CampaignId;
use serde::{Deserialize, Serialize};
use sqlx::PgConnection;

use crate::column::to_bigint;
use crate::day::Day;
use crate::error::DatabaseError;

/// Bounds the rows of a cluster that does not bill.
const KEPT_DAYS: i32 = 35;

/// The clicks or verdicts of one file that arrived after the end of their day.
#[derive(Debug, Serialize, Deserialize)]
pub struct LateRecords {
    pub day: Day,
    pub records: u64,
    /// Whether any of the records is a verdict that does not come from the live scorer.
    pub has_decision: bool,
    /// The distinct campaigns of the clicks.
    pub campaigns: Vec<CampaignId>,
}

/// `file` is in the manifest. Days and campaigns are in order, so that two archivers cannot deadlock.
pub(crate) async fn note_late(t: &mut PgConnection, file: &str, days: &[LateRecords]) -> Result<(), DatabaseError> {
    for late in days {
        sqlx::query(
            "WITH noted AS (
                INSERT INTO billing.late_file (day, stream, log_generation, shard, offset_from, records, has_decision)
                SELECT $2, stream, log_generation, shard, offset_from, $3, $4 FROM billing.archive_manifest
                WHERE file = $1 AND NOT EXISTS (SELECT FROM billing.expired_day WHERE day = $2) RETURNING id)
             INSERT INTO billing.late_campaign SELECT $2, unnest($5), id FROM noted
             ON CONFLICT (day, campaign_id) DO UPDATE SET late_file_id = excluded.late_file_id",
        )
        .bind(file)
        .bind(late.day.date())
        .bind(to_bigint(late.records, "rows")?)
        .bind(late.has_decision)
        .bind(Vec::from_iter(late.campaigns.iter().map(|id| id.cast_signed())))
        .execute(&mut *t)
        .await?;
    }
    Ok(())
}

/// Returns the `days` on which late clicks of these campaigns wait, in order. `None` stands for all campaigns.
pub(crate) async fn days_with_late_clicks(
    t: &mut PgConnection,
    days: &[NaiveDate],
    campaigns: Option<&[CampaignId]>,
) -> Result<Vec<Day>, DatabaseError> {
    if days.is_empty() {
        return Ok(Vec::new());
    }
    let days: Vec<NaiveDate> = sqlx::query_scalar(
        "SELECT asked FROM unnest($1) asked WHERE CASE WHEN $2::bigint[] IS NULL
            THEN EXISTS (SELECT FROM billing.late_file WHERE day = asked AND stream = 'clicks' OFFSET 0)
            ELSE EXISTS (SELECT FROM billing.late_campaign WHERE day = asked AND campaign_id = ANY ($2)
                AND EXISTS (SELECT FROM billing.late_file WHERE id = late_file_id OFFSET 0) OFFSET 0) END
         ORDER BY 1",
    )
    .bind(days)
    .bind(campaigns.map(|ids| Vec::from_iter(ids.iter().map(|id| id.cast_signed()))))
    .fetch_all(t)
    .await?;
    Ok(days.into_iter().map(Day::from).collect())
}

/// Deletes the rows that are too old, and the campaigns whose late clicks are billed. It waits for no other writer.
pub(crate) async fn delete_outdated(connection: &mut PgConnection) -> Result<(), DatabaseError> {
    sqlx::query(
        "WITH aged AS (
            DELETE FROM billing.late_file WHERE id = ANY (ARRAY(
                SELECT id FROM billing.late_file
                WHERE day <= current_date - $1 AND noted_at < audit.expiry_time() - $1 * interval '24 hours' FOR UPDATE SKIP LOCKED)))
         DELETE FROM billing.late_campaign WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM billing.late_campaign
            WHERE NOT EXISTS (SELECT FROM billing.late_file WHERE id = late_file_id) FOR UPDATE SKIP LOCKED))",
    )
    .bind(KEPT_DAYS)
    .execute(connection)
    .await?;
    Ok(())
}

//! The one transaction that replaces a day's results: `billing.batch_run`, `billing.batch_campaign_day`, and the
//! documents of the day.
//!
//! This module decides nothing about money. The batch asks it what was billed before, applies the
//! rules, and hands back rows.

use clicktally_proto::assignment::Assignments;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::{Currency, Micros};
use clicktally_proto::signed_price::SignedPrice;
use sqlx::types::Json;
use sqlx::{Postgres, Row, Transaction};

use super::compaction::require_stored;
use super::documents::{NewDocument, insert_documents};
use super::regions::RegionTimes;
use super::usage::{ClickOrder, Usage};
use crate::binary_copy::{BinaryCopy, CopyTarget, copy_rows};
use crate::column::{to_bigint, to_signed_price, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, lock_in_transaction};

const CAMPAIGN_DAY: CopyTarget = CopyTarget {
    table: "billing.batch_campaign_day (day, campaign_id, terms_revision, advertiser_id, currency, price_micros,
        amount_micros, unbilled_cause, is_signed, clicks, invalid_clicks, billed_clicks, duplicates, sophisticated_clicks,
        knew_terms)",
    columns: 15,
};

/// How far the archive has the raw topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchivedTo {
    /// `None` if the brokers give topics no ids.
    pub log_id: Option<String>,
    /// The next offset of each shard from 0 on. It is 0 for the shards that the list lacks.
    pub offsets: Vec<i64>,
}

/// A row of `billing.batch_run`, without its revision.
#[derive(Debug, Clone)]
pub struct NewRun {
    pub day: Day,
    pub manifest_sha256: String,
    pub files: Vec<String>,
    pub assignments: Assignments,
    pub rows_read: u64,
    pub unique_valid_clicks: u64,
    pub invalid_clicks: u64,
    pub collisions: u64,
    pub duplicates: u64,
    pub conflicts: u64,
    pub quarantined: u64,
    pub misrouted: u64,
    pub malformed: u64,
    pub computed_at_ms: UnixMillis,
    pub regions_complete_to: RegionTimes,
    /// How far the archive was before the run chose its files.
    pub read_to: ArchivedTo,
}

/// What finalised documents of the day bill at one price under one revision of a campaign's terms, summed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SettledLine {
    pub campaign_id: i64,
    pub terms_revision: i64,
    pub signed_price: Option<SignedPrice>,
    pub clicks: i64,
    pub amount_micros: Micros,
}

/// A row of `billing.batch_campaign_day`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CampaignDay {
    pub usage: Usage,
    /// Advertiser, currency and price; absent where the catalogue has no terms.
    pub agreed: Option<(i64, Currency, Micros)>,
    pub billed_clicks: u64,
    pub amount_micros: Micros,
    pub unbilled_cause: Option<&'static str>,
    pub duplicates: u64,
    /// Number of invalid clicks that an analysis found (SIVT).
    pub sophisticated_clicks: u64,
    /// The run knows terms of the campaign that begin before the end of the day.
    pub knew_terms: bool,
}

/// The transaction that replaces a day's results. Nothing is visible, and the budgets stay locked, until
/// [`DayReplacement::commit`]. Dropping it rolls back.
#[derive(Debug)]
pub struct DayReplacement {
    pub(super) t: Transaction<'static, Postgres>,
    pub(super) day: Day,
    revision: i32,
    manifest_sha256: String,
    settled_bill: Option<String>,
}

impl DayReplacement {
    /// 1. Lock, so that nothing else bills the same budgets meanwhile. 2. Delete the day's drafts and results.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`; `Damaged` for a revision that no run of ours has.
    #[clicktally_proto::boxed]
    pub async fn begin(database: &Database, run: &NewRun) -> Result<DayReplacement, DatabaseError> {
        assert!(run.conflicts <= run.duplicates, "only a duplicate can conflict with the first copy");
        let mut t = database.pool().begin().await?;
        lock_in_transaction(&mut t, AdvisoryLock::Billing).await?;
        let date = run.day.date();
        for statement in [
            "DELETE FROM billing.invoice WHERE day = $1 AND state = 'draft'",
            "DELETE FROM billing.batch_run WHERE day = $1 AND state = 'draft'",
            "DELETE FROM billing.batch_campaign_day WHERE day = $1",
            "DELETE FROM billing.batch_local_day WHERE day = $1",
        ] {
            sqlx::query(statement).bind(date).execute(&mut *t).await?;
        }
        let revision: i32 = sqlx::query_scalar(
            "SELECT coalesce(max(revision), 0) + 1 FROM billing.batch_run WHERE day = $1 AND state = 'final'",
        )
        .bind(date)
        .fetch_one(&mut *t)
        .await?;
        if revision < 1 {
            let detail = format!("a final run of {} whose revision is below 1", run.day);
            return Err(DatabaseError::Damaged { table: "billing.batch_run", detail });
        }
        let settled_bill: Option<Option<String>> = sqlx::query_scalar(
            "SELECT bill_sha256::text FROM billing.batch_run WHERE day = $1 AND revision = $2 AND state = 'final'",
        )
        .bind(date)
        .bind(revision - 1)
        .fetch_optional(&mut *t)
        .await?;
        let (day, manifest_sha256) = (run.day, run.manifest_sha256.clone());
        Ok(DayReplacement { t, day, revision, manifest_sha256, settled_bill: settled_bill.flatten() })
    }

    /// 1 for a day without finalised documents; it grows by one with each finalisation.
    pub fn revision(&self) -> i32 {
        self.revision
    }

    /// The bill of the newest final run, as a hash. `None`: there is no such run, or an earlier build ran it.
    pub fn settled_bill(&self) -> Option<&str> {
        self.settled_bill.as_deref()
    }

    /// Records the run, before its documents.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn record_run(
        &mut self,
        run: &NewRun,
        order: ClickOrder,
        bill_sha256: &str,
    ) -> Result<(), DatabaseError> {
        insert_run(&mut self.t, run, self.revision, order, bill_sha256).await
    }

    /// What the day's documents bill already. The drafts were deleted, so these are final.
    ///
    /// # Errors
    /// `Sql`; `Damaged` for documents without a final run.
    #[clicktally_proto::boxed]
    pub async fn settled_lines(&mut self) -> Result<Vec<SettledLine>, DatabaseError> {
        let settled: Vec<SettledLine> = sqlx::query(
            "SELECT campaign_id, terms_revision, CASE WHEN is_signed THEN price_micros ELSE 0 END AS signed_micros,
                sum(clicks)::bigint AS clicks, sum(line.amount_micros)::bigint AS amount_micros
             FROM billing.invoice_line line JOIN billing.invoice USING (invoice_id)
             WHERE day = $1 GROUP BY 1, 2, 3",
        )
        .bind(self.day.date())
        .fetch_all(&mut *self.t)
        .await?
        .iter()
        .map(|row| {
            Ok(SettledLine {
                campaign_id: row.try_get("campaign_id")?,
                terms_revision: row.try_get("terms_revision")?,
                signed_price: to_signed_price(row.try_get("signed_micros")?)?,
                clicks: row.try_get("clicks")?,
                amount_micros: row.try_get("amount_micros")?,
            })
        })
        .collect::<Result<_, DatabaseError>>()?;
        if self.revision == 1 && !settled.is_empty() {
            let detail = format!("documents of {} that belong to no final run", self.day);
            return Err(DatabaseError::Damaged { table: "billing.invoice", detail });
        }
        Ok(settled)
    }

    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn add_campaign_days(&mut self, rows: &[CampaignDay]) -> Result<(), DatabaseError> {
        copy_rows(&mut self.t, CAMPAIGN_DAY, rows, |fields, row| {
            let CampaignDay { usage, agreed, billed_clicks, duplicates, sophisticated_clicks, .. } = *row;
            assert!(billed_clicks <= usage.clicks, "no more clicks are billed than were counted");
            assert!(row.amount_micros >= 0, "a day's usage costs nothing or something, never less");
            let is_whole = billed_clicks == usage.clicks;
            assert_eq!(
                row.unbilled_cause.is_none(),
                is_whole,
                "clicks that are not billed have a cause, and only they"
            );
            fields.date(self.day);
            fields.int8(usage.campaign_id);
            fields.int8(usage.terms_revision);
            fields.nullable(agreed, |fields, (advertiser_id, _, _)| fields.int8(advertiser_id));
            fields.nullable(agreed, |fields, (_, currency, _)| fields.text(currency.as_str()));
            fields.nullable(agreed, |fields, (_, _, price_micros)| fields.int8(price_micros));
            fields.int8(row.amount_micros);
            fields.nullable(row.unbilled_cause, BinaryCopy::text);
            fields.bool(usage.signed_price.is_some());
            fields.counts([usage.clicks, usage.invalid_clicks, billed_clicks, duplicates, sophisticated_clicks])?;
            fields.bool(row.knew_terms);
            Ok(())
        })
        .await
    }

    /// Adds drafts with their lines.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn add_documents(&mut self, documents: &[NewDocument<'_>]) -> Result<(), DatabaseError> {
        let is_own = |document: &NewDocument<'_>| (document.day, document.revision) == (self.day, self.revision);
        assert!(documents.iter().all(is_own), "a run and its documents share one day and one revision");
        insert_documents(&mut self.t, documents, &self.manifest_sha256).await
    }

    /// # Errors
    /// `Sql`: the outcome is unknown if the connection was lost, and the run may be repeated.
    #[clicktally_proto::boxed]
    pub async fn commit(self) -> Result<(), DatabaseError> {
        Ok(self.t.commit().await?)
    }
}

async fn insert_run(
    t: &mut Transaction<'_, Postgres>,
    run: &NewRun,
    revision: i32,
    order: ClickOrder,
    bill_sha256: &str,
) -> Result<(), DatabaseError> {
    require_stored(t, &run.files).await?;
    sqlx::query(
        "INSERT INTO billing.batch_run (day, revision, state, manifest_sha256, files, rows_read, unique_valid_clicks,
            invalid_clicks, duplicates, conflicts, quarantined, misrouted, malformed, computed_at, bill_sha256, collisions,
            regions_complete_to, assignments, is_by_time)
         VALUES ($1, $2, 'draft', $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18)",
    )
    .bind(run.day.date())
    .bind(revision)
    .bind(&run.manifest_sha256)
    .bind(&run.files)
    .bind(to_bigint(run.rows_read, "rows")?)
    .bind(to_bigint(run.unique_valid_clicks, "clicks")?)
    .bind(to_bigint(run.invalid_clicks, "clicks")?)
    .bind(to_bigint(run.duplicates, "clicks")?)
    .bind(to_bigint(run.conflicts, "clicks")?)
    .bind(to_bigint(run.quarantined, "clicks")?)
    .bind(to_bigint(run.misrouted, "clicks")?)
    .bind(to_bigint(run.malformed, "clicks")?)
    .bind(to_timestamp(run.computed_at_ms)?)
    .bind(bill_sha256)
    .bind(to_bigint(run.collisions, "clicks")?)
    .bind(Json(&run.regions_complete_to))
    .bind(Json(&run.assignments))
    .bind(order == ClickOrder::ByTime)
    .execute(&mut **t)
    .await?;
    Ok(())
}

//! `catalog.campaign_terms`: every revision of every campaign's terms. Insert-only.

use crate::day::Day;
use sqlx::postgres::PgRow;
use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use clicktally_proto::delivery::Delivery;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Currency, Micros};
use serde::{Deserialize, Serialize};
use sqlx::postgres::PgArguments;
use sqlx::types::Json;
use sqlx::{Arguments, PgConnection, Row};

use super::id_text::keep_text;
use crate::audit::Generation;
use crate::audit::cluster::claim;
use crate::column::{from_bigint, not_negative, to_currency};
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::pieces::Pieces;

/// One revision of a campaign's terms, as the batch needs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    pub campaign_id: i64,
    pub revision: i64,
    pub advertiser_id: i64,
    pub name: String,
    pub currency: Currency,
    pub cost_per_click_micros: Micros,
    pub budget_micros: Micros,
    pub effective_from_ms: UnixMillis,
    /// The delivery settings. `None` if the campaign may always be served and has no daily budget.
    pub delivery: Option<Delivery>,
    /// Whether these terms give their clicks away, because the campaign has been stopped for longer than the delay.
    pub is_stopped: bool,
    /// A first daily budget also counts the earlier clicks of its local day. False for terms from before that rule.
    pub counts_whole_day: bool,
}

impl Terms {
    pub fn daily_budget_micros(&self) -> Option<Micros> {
        self.delivery.as_ref()?.daily_budget_micros
    }
}

/// One revision, as the replicated state of the cluster holds it.
#[derive(Debug, Clone, Copy)]
pub struct NewTerms<'a> {
    pub campaign_id: CampaignId,
    pub revision: u64,
    pub advertiser_id: u64,
    /// The string ids of the campaign and, in the next field, the advertiser. Empty for an id that is a plain number.
    pub campaign_text: &'a str,
    pub advertiser_text: &'a str,
    pub name: &'a str,
    pub currency: Currency,
    pub cost_per_click_micros: Micros,
    pub budget_micros: Micros,
    pub tolerance_micros: Micros,
    pub effective_from_ms: UnixMillis,
    pub delivery: Option<&'a Delivery>,
    pub is_stopped: bool,
}

/// Selects the columns that [`terms_of`] reads.
macro_rules! select_terms {
    ($from:literal) => {
        concat!(
            "SELECT campaign_id, revision, advertiser_id, name, currency::text AS currency, cost_per_click_micros,
                budget_micros, effective_from, delivery, is_stopped, counts_whole_day FROM ",
            $from
        )
    };
}

/// All revisions of all campaigns, in no order.
///
/// # Errors
/// `Sql`; `Currency` for a code that is not one; `OutOfRange` for a price or a budget below zero.
#[clicktally_proto::boxed]
pub async fn all_terms(database: &Database) -> Result<Vec<Terms>, DatabaseError> {
    terms_of(&sqlx::query(select_terms!("catalog.campaign_terms")).fetch_all(database.pool()).await?)
}

/// The revisions that counting, billing or reconciling from this day on can need: those from the one that was in force a
/// day earlier, and those that a line of these days names. It reads no older ones.
///
/// # Errors
/// As [`all_terms`].
#[clicktally_proto::boxed]
pub async fn terms_since(database: &Database, day: Day) -> Result<Vec<Terms>, DatabaseError> {
    // A loose index scan with one lookup per row. It moves to the next campaign once it finds the revision in force.
    let rows = sqlx::query(select_terms!(
        "(WITH RECURSIVE recent AS (
            (SELECT * FROM catalog.campaign_terms ORDER BY campaign_id DESC, revision DESC LIMIT 1)
            UNION ALL
            SELECT previous.* FROM recent, LATERAL (
                SELECT * FROM catalog.campaign_terms
                WHERE (campaign_id, revision) < (recent.campaign_id,
                    CASE WHEN recent.effective_from <= ($1 - 1)::timestamp AT TIME ZONE 'UTC' THEN 0 ELSE recent.revision END)
                ORDER BY campaign_id DESC, revision DESC LIMIT 1) previous),
         named AS (
            SELECT campaign_id AS id, min(named) AS since, min(found) AS before FROM (
                SELECT campaign_id, terms_revision AS named, NULL::bigint AS found
                FROM billing.invoice, LATERAL (SELECT * FROM billing.invoice_line WHERE invoice_id = invoice.invoice_id OFFSET 0) line
                WHERE day >= $1
                UNION ALL
                SELECT campaign_id, NULL, revision FROM recent) revisions
            GROUP BY 1 HAVING min(named) < min(found))
         TABLE recent
         UNION ALL
         SELECT older.* FROM named, LATERAL (
            SELECT * FROM catalog.campaign_terms WHERE campaign_id = id AND revision >= since AND revision < before OFFSET 0) older
        ) terms"
    ));
    terms_of(&rows.bind(day.date()).fetch_all(database.pool()).await?)
}

fn terms_of(rows: &[PgRow]) -> Result<Vec<Terms>, DatabaseError> {
    rows.iter()
        .map(|row| {
            let effective_from: DateTime<Utc> = row.try_get("effective_from")?;
            Ok(Terms {
                campaign_id: row.try_get("campaign_id")?,
                revision: row.try_get("revision")?,
                advertiser_id: row.try_get("advertiser_id")?,
                name: row.try_get("name")?,
                currency: to_currency(row.try_get("currency")?)?,
                cost_per_click_micros: not_negative(row.try_get("cost_per_click_micros")?, "cost per click")?,
                budget_micros: not_negative(row.try_get("budget_micros")?, "budget")?,
                // Terms from before 1970 are in effect from the first click on.
                effective_from_ms: from_bigint(effective_from.timestamp_millis().max(0), "effective_from")?,
                delivery: row.try_get::<Option<Json<Delivery>>, _>("delivery")?.map(|delivery| delivery.0),
                is_stopped: row.try_get("is_stopped")?,
                counts_whole_day: row.try_get("counts_whole_day")?,
            })
        })
        .collect()
}

/// A revision that PostgreSQL does not take, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedTerms {
    pub campaign_id: CampaignId,
    pub revision: u64,
    pub detail: String,
}

/// Adds the revisions that are not there yet. A revision that PostgreSQL refuses is returned, and the others are added:
/// one campaign must not keep the others from being billed.
///
/// # Errors
/// `ForeignDatabase` and `ForeignTerms` for a database of another cluster; `Sql` for what concerns no single row. Some
/// revisions may be there then; repeating is harmless.
#[clicktally_proto::boxed]
pub async fn add_terms(
    database: &Database,
    cluster: Option<ClusterId>,
    revisions: &[NewTerms<'_>],
) -> Result<Vec<RefusedTerms>, DatabaseError> {
    let mut pieces = Pieces::new(revisions);
    while let Some(piece) = pieces.next() {
        if let Err(error) = add_all(database, cluster, piece).await {
            pieces.refuse(piece, error)?;
        }
    }
    let refused = pieces.into_refused().into_iter().map(|(terms, error)| RefusedTerms {
        campaign_id: terms.campaign_id,
        revision: terms.revision,
        detail: error.to_string(),
    });
    Ok(refused.collect())
}

/// Adds the revisions in one transaction: all or none.
async fn add_all(
    database: &Database,
    cluster: Option<ClusterId>,
    revisions: &[NewTerms<'_>],
) -> Result<(), DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    let generation = claim(&mut transaction, cluster).await?.generation();
    for terms in revisions {
        let added = sqlx::query_with(
            "INSERT INTO catalog.campaign_terms (campaign_id, revision, advertiser_id, name, currency, \
             cost_per_click_micros, budget_micros, tolerance_micros, effective_from, delivery, is_stopped) \
             VALUES ($1, $2, $3, $4, $5, $6, $7, $8, to_timestamp($9::bigint / 1000.0), $10, $11) ON CONFLICT DO NOTHING",
            arguments(terms, generation)?,
        )
        .execute(&mut *transaction)
        .await?;
        if added.rows_affected() == 0 {
            require_equal(&mut transaction, terms, generation).await?;
        }
        let texts = [(terms.campaign_id, terms.campaign_text), (terms.advertiser_id, terms.advertiser_text)];
        for (id, text) in texts.into_iter().filter(|(_, text)| !text.is_empty()) {
            keep_text(&mut transaction, id.cast_signed(), text).await?;
        }
    }
    transaction.commit().await?;
    Ok(())
}

/// The parameters $1 to $11, in the order of the table's columns.
fn arguments(terms: &NewTerms<'_>, generation: Generation) -> Result<PgArguments, DatabaseError> {
    let revision = generation.store(terms.revision)?;
    let mut arguments = PgArguments::default();
    let mut add = || {
        arguments.add(terms.campaign_id.cast_signed())?;
        arguments.add(revision)?;
        arguments.add(terms.advertiser_id.cast_signed())?;
        arguments.add(terms.name)?;
        arguments.add(terms.currency.as_str())?;
        arguments.add(terms.cost_per_click_micros)?;
        arguments.add(terms.budget_micros)?;
        arguments.add(terms.tolerance_micros)?;
        arguments.add(terms.effective_from_ms.cast_signed())?;
        arguments.add(terms.delivery.map(Json))?;
        arguments.add(terms.is_stopped)
    };
    add().map_err(sqlx::Error::Encode)?;
    Ok(arguments)
}

/// Checks that the stored revision has the same terms. A revision is an index of the cluster's Raft log, so different
/// terms under one revision come from two clusters.
async fn require_equal(
    connection: &mut PgConnection,
    terms: &NewTerms<'_>,
    generation: Generation,
) -> Result<(), DatabaseError> {
    let is_equal: bool = sqlx::query_scalar_with(
        "SELECT advertiser_id = $3 AND name = $4 AND currency = $5 AND cost_per_click_micros = $6 AND budget_micros = $7
            AND tolerance_micros = $8 AND effective_from = to_timestamp($9::bigint / 1000.0)
            AND delivery IS NOT DISTINCT FROM $10 AND is_stopped = $11
         FROM catalog.campaign_terms WHERE campaign_id = $1 AND revision = $2",
        arguments(terms, generation)?,
    )
    .fetch_one(connection)
    .await?;
    let NewTerms { campaign_id, revision, .. } = *terms;
    if is_equal { Ok(()) } else { Err(DatabaseError::ForeignTerms { campaign_id, revision, found: revision }) }
}

/// The newest revision of each of these campaigns that PostgreSQL has of this cluster.
///
/// # Errors
/// `ForeignDatabase`; `Sql`.
#[clicktally_proto::boxed]
pub async fn newest_revisions(
    database: &Database,
    cluster: Option<ClusterId>,
    campaigns: &[CampaignId],
) -> Result<BTreeMap<CampaignId, u64>, DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    let generation = claim(&mut transaction, cluster).await?.generation();
    let campaigns: Vec<i64> = campaigns.iter().map(|campaign| campaign.cast_signed()).collect();
    let rows: Vec<(i64, i64)> = sqlx::query_as(
        "SELECT campaign_id, max(revision) FROM catalog.campaign_terms WHERE campaign_id = ANY($1) GROUP BY campaign_id",
    )
    .bind(campaigns)
    .fetch_all(&mut *transaction)
    .await?;
    transaction.commit().await?;
    let of_cluster =
        rows.into_iter().map(|(campaign, stored)| Some((campaign.cast_unsigned(), generation.revision(stored)?)));
    Ok(of_cluster.flatten().collect())
}

//! What an advertiser's credit limit is checked against: its payments, deposits, adjustments and bills, and `catalog.credit_reservation`.

use std::collections::BTreeMap;

use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::{AdvertiserId, CampaignId};
use clicktally_proto::money::{Currency, Micros, Money};
use serde::{Deserialize, Serialize};
use sqlx::FromRow;
use sqlx::types::Json;

use super::advertiser::{Advertiser, advertiser};
use crate::audit::cluster::claim;
use crate::column::to_bigint;
use crate::connection::Database;
use crate::error::DatabaseError;

/// A pending budget increase. Raft may still commit it for as long as the campaign has the revision `replaces`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Raise {
    pub replaces: u64,
    pub budget_micros: Micros,
}

/// The raises of one advertiser.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reservations {
    /// The version of the row when it was read, for optimistic locking; 0 without a row.
    pub version: i64,
    pub raises: BTreeMap<CampaignId, Raise>,
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn reservations(database: &Database, advertiser: AdvertiserId) -> Result<Reservations, DatabaseError> {
    let row: Option<(i64, Json<BTreeMap<CampaignId, Raise>>)> =
        sqlx::query_as("SELECT version, raises FROM catalog.credit_reservation WHERE advertiser_id = $1")
            .bind(to_bigint(advertiser, "advertiser id")?)
            .fetch_optional(database.pool())
            .await?;
    Ok(row.map(|(version, raises)| Reservations { version, raises: raises.0 }).unwrap_or_default())
}

/// Stores the raises. Returns `false`, and stores nothing, if another request has stored some since `version` was read.
///
/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn replace_reservations(
    database: &Database,
    cluster: Option<ClusterId>,
    advertiser: AdvertiserId,
    reservations: &Reservations,
) -> Result<bool, DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    claim(&mut transaction, cluster).await?;
    let replaced = sqlx::query(
        "INSERT INTO catalog.credit_reservation AS known VALUES ($1, $2 + 1, $3)
         ON CONFLICT (advertiser_id) DO UPDATE SET version = excluded.version, raises = excluded.raises
         WHERE known.version = $2",
    )
    .bind(to_bigint(advertiser, "advertiser id")?)
    .bind(reservations.version)
    .bind(Json(&reservations.raises))
    .execute(&mut *transaction)
    .await?;
    transaction.commit().await?;
    Ok(replaced.rows_affected() > 0)
}

/// What payments, deposits and adjustments add to or take from an advertiser's credit in one currency.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, FromRow)]
pub struct BookedCredit {
    /// What transfers and deposits have paid of invoices, less refunds, without its share of tax. A set-off of a credit
    /// note moves no money.
    pub paid_micros: Micros,
    /// The part of `paid_micros` that deposits have paid.
    pub prepaid_micros: Micros,
    /// Deposits that no invoice has used. They still include tax.
    pub deposit_micros: Micros,
    /// Sum of the fees: the positive adjustments that are not withdrawn.
    pub charged_micros: Micros,
    /// Sum of the goodwill: the negative adjustments that are not withdrawn, as a positive amount.
    pub granted_micros: Micros,
}

/// Reads all amounts in one statement, because issuing an invoice moves money between them.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn booked_credit(
    database: &Database,
    advertiser: AdvertiserId,
    currency: Currency,
) -> Result<BookedCredit, DatabaseError> {
    // In the ledger, an invoice's tax is negative and a credit note's is positive.
    let booked = sqlx::query_as(
        "SELECT * FROM (
            SELECT coalesce(sum(div(paid.micros * net.micros, payable_micros)), 0)::bigint AS paid_micros,
                coalesce(sum(div(paid.in_advance * net.micros, payable_micros)), 0)::bigint AS prepaid_micros
            FROM billing.issued_invoice issued,
                LATERAL (SELECT sum(amount_micros) AS micros, sum(amount_micros) FILTER (WHERE is_prepaid) AS in_advance
                    FROM billing.payment WHERE number = issued.number AND credit_note IS NULL) paid,
                LATERAL (SELECT CASE kind WHEN 'invoice' THEN payable_micros ELSE -payable_micros END
                        + coalesce(sum(amount_micros), 0) AS micros
                    FROM billing.ledger_entry WHERE transaction_id = issued.number AND account = 'tax_payable') net
            WHERE advertiser_id = $1 AND currency = $2 AND payable_micros > 0) invoices, (
            SELECT coalesce(sum(amount_micros), 0)::bigint AS deposit_micros FROM billing.deposit_movement
            WHERE advertiser_id = $1 AND currency = $2) deposits, (
            SELECT coalesce(sum(greatest(amount_micros, 0)), 0)::bigint AS charged_micros,
                coalesce(sum(greatest(-amount_micros, 0)), 0)::bigint AS granted_micros
            FROM billing.adjustment_state WHERE advertiser_id = $1 AND currency = $2 AND state <> 'withdrawn') adjustments",
    );
    let booked = booked.bind(to_bigint(advertiser, "advertiser id")?).bind(currency.as_str());
    Ok(booked.fetch_one(database.pool()).await?)
}

/// The advertiser whose budgets may rest on this credit note, with its credit limit. That is so for a note over
/// adjustments or for a prepaid invoice, in the limit's currency.
///
/// # Errors
/// `Sql`; `Damaged`.
#[clicktally_proto::boxed]
pub async fn credited_by_note(database: &Database, number: &str) -> Result<Option<(Advertiser, Money)>, DatabaseError> {
    let note = sqlx::query_as(
        "SELECT advertiser_id, currency::text FROM billing.issued_invoice note
         WHERE number = $1 AND kind = 'credit_note' AND (corrects IS NULL OR EXISTS (
            SELECT FROM billing.issued_invoice WHERE number = note.corrects AND content ? 'prepaid_micros'))",
    );
    let note: Option<(i64, String)> = note.bind(number).fetch_optional(database.pool()).await?;
    let Some((id, currency)) = note else { return Ok(None) };
    let known = advertiser(database, id.cast_unsigned()).await?;
    let limit = known.as_ref().and_then(|known| known.credit_limit);
    Ok(known.zip(limit.filter(|limit| limit.currency.as_str() == currency)))
}

/// What the final days bill each of these campaigns, with late and imported clicks. One without a bill is left out.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn billed_micros(
    database: &Database,
    campaigns: &[CampaignId],
    currency: Currency,
) -> Result<BTreeMap<CampaignId, Micros>, DatabaseError> {
    let campaigns: Vec<i64> = campaigns.iter().map(|campaign| campaign.cast_signed()).collect();
    let rows: Vec<(i64, i64)> = sqlx::query_as(
        "SELECT campaign_id, amount_micros::bigint FROM billing.billed_total WHERE campaign_id = ANY ($1) AND currency = $2",
    )
    .bind(campaigns)
    .bind(currency.as_str())
    .fetch_all(database.pool())
    .await?;
    Ok(rows.into_iter().map(|(campaign, micros)| (campaign.cast_unsigned(), micros)).collect())
}

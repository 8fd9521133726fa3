//! `catalog.advertiser_revision`: who pays for campaigns. Insert-only.
//!
//! PostgreSQL itself counts the revisions of each advertiser, from 1 on. The stream never reads them.

use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::money::Money;
use serde::{Deserialize, Serialize};
use sqlx::postgres::PgRow;
use sqlx::types::Json;
use sqlx::{PgConnection, Row};

use super::id_text::keep_text;
use crate::audit::cluster::claim;
use crate::column::{from_bigint, to_bigint};
use crate::connection::Database;
use crate::error::DatabaseError;

/// The buyer's address on an invoice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    pub street: String,
    pub city: String,
    pub postal_code: String,
    /// ISO 3166-1, two letters.
    pub country: String,
    pub vat_id: Option<String>,
}

/// The tax that the operator has set for an advertiser.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChosenTax {
    pub category: String,
    /// In hundredths of a percent.
    pub rate_basis_points: u32,
}

/// The fields of an advertiser that a change sets.
#[derive(Debug, Clone, Copy, Default)]
pub struct NewAdvertiser<'a> {
    pub name: &'a str,
    /// The new address. `None` leaves it unchanged.
    pub address: Option<&'a Address>,
    /// The new tax. `None` leaves it unchanged, and `Some(None)` removes it.
    pub tax: Option<Option<&'a ChosenTax>>,
    /// The new buyer reference. `None` leaves it unchanged, and `Some(None)` removes it.
    pub buyer_reference: Option<Option<&'a str>>,
    /// The new credit limit. `None` leaves it unchanged, and `Some(None)` removes it.
    pub credit_limit: Option<Option<Money>>,
    /// The new e-mail address. `None` leaves it unchanged, and `Some(None)` removes it.
    pub email: Option<Option<&'a str>>,
}

/// One revision of an advertiser.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Advertiser {
    pub id: u64,
    /// The id as its user writes it.
    pub written: String,
    pub name: String,
    /// `None`: the advertiser cannot get invoices yet.
    pub address: Option<Address>,
    /// The tax that the operator has set. With `None`, the seller's and the buyer's countries decide.
    pub tax: Option<ChosenTax>,
    pub buyer_reference: Option<String>,
    /// The credit limit. With `None`, the advertiser may not change terms itself.
    pub credit_limit: Option<Money>,
    pub email: Option<String>,
    pub revision: u64,
}

/// What must be true of an entry of the catalogue for a change to be made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precondition {
    Any,
    Absent,
    Exists,
    Revision(u64),
}

impl Precondition {
    pub(super) fn holds(self, revision_now: Option<u64>) -> bool {
        match self {
            Precondition::Any => true,
            Precondition::Absent => revision_now.is_none(),
            Precondition::Exists => revision_now.is_some(),
            Precondition::Revision(revision) => revision_now == Some(revision),
        }
    }
}

/// How a change of an advertiser ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdvertiserChange {
    /// The new revision, and the credit limit of the revision before it.
    Made(Advertiser, Option<Money>),
    /// The precondition does not hold for what is there now.
    Refused(Option<Advertiser>),
    /// Another string id, which is given here, already has the advertiser's 64-bit id.
    TextTaken(String),
}

/// Adds a revision. Concurrent changes follow one another, so the caller should set a deadline.
///
/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`; `OutOfRange` for an id that [`TextId`] never has.
#[clicktally_proto::boxed]
pub async fn set_advertiser(
    database: &Database,
    cluster: Option<ClusterId>,
    advertiser: &TextId,
    change: NewAdvertiser<'_>,
    precondition: Precondition,
) -> Result<AdvertiserChange, DatabaseError> {
    let id = to_bigint(advertiser.id, "advertiser id")?;
    let mut transaction = database.pool().begin().await?;
    claim(&mut transaction, cluster).await?;
    if let Some(holder) = claim_text(&mut transaction, id, &advertiser.text).await? {
        return Ok(AdvertiserChange::TextTaken(holder));
    }
    loop {
        let now = newest(&mut transaction, id).await?;
        let revision_now = now.as_ref().map(|now| now.revision);
        if !precondition.holds(revision_now) {
            return Ok(AdvertiserChange::Refused(now));
        }
        let now = now.unwrap_or_default();
        let next = Advertiser {
            id: advertiser.id,
            written: advertiser.written(),
            name: change.name.to_owned(),
            address: change.address.cloned().or(now.address),
            tax: change.tax.map_or(now.tax, |tax| tax.cloned()),
            buyer_reference: change.buyer_reference.map_or(now.buyer_reference, |text| text.map(str::to_owned)),
            credit_limit: change.credit_limit.unwrap_or(now.credit_limit),
            email: change.email.map_or(now.email, |text| text.map(str::to_owned)),
            revision: now.revision + 1,
        };
        // Waits for a concurrent change, and adds nothing if that one took the revision.
        let added = sqlx::query(
            "INSERT INTO catalog.advertiser_revision
                (advertiser_id, revision, name, address, tax, buyer_reference, credit_limit, email)
             VALUES ($1, $2, $3, $4, $5, $6, $7, $8) ON CONFLICT DO NOTHING",
        )
        .bind(id)
        .bind(to_bigint(next.revision, "revision")?)
        .bind(change.name)
        .bind(next.address.as_ref().map(Json))
        .bind(next.tax.as_ref().map(Json))
        .bind(next.buyer_reference.as_deref())
        // Bind JSON null and an empty string: SQL NULL would keep the previous limit and e-mail address, as older
        // builds need.
        .bind(Json(next.credit_limit))
        .bind(next.email.as_deref().unwrap_or_default())
        .execute(&mut *transaction)
        .await?;
        if added.rows_affected() > 0 {
            transaction.commit().await?;
            return Ok(AdvertiserChange::Made(next, now.credit_limit));
        }
    }
}

/// Stores the string id. On a hash collision, returns the other string that has the id.
async fn claim_text(t: &mut PgConnection, id: i64, text: &str) -> Result<Option<String>, DatabaseError> {
    if text.is_empty() {
        return Ok(None);
    }
    keep_text(t, id, text).await?;
    let kept: String =
        sqlx::query_scalar("SELECT text FROM catalog.id_text WHERE id = $1").bind(id).fetch_one(t).await?;
    Ok(Some(kept).filter(|kept| kept != text))
}

async fn newest(t: &mut PgConnection, id: i64) -> Result<Option<Advertiser>, DatabaseError> {
    let row = sqlx::query(
        "SELECT advertiser_id, catalog.written(advertiser_id) AS written, name, address, tax, buyer_reference,
            credit_limit, email, revision
         FROM catalog.advertiser_revision WHERE advertiser_id = $1 ORDER BY revision DESC LIMIT 1",
    )
    .bind(id)
    .fetch_optional(t)
    .await?;
    row.as_ref().map(of_row).transpose()
}

/// The newest revision of an advertiser.
///
/// # Errors
/// `Sql`; `OutOfRange` for an id that [`TextId`] never has.
#[clicktally_proto::boxed]
pub async fn advertiser(database: &Database, id: u64) -> Result<Option<Advertiser>, DatabaseError> {
    let mut connection = database.pool().acquire().await?;
    newest(&mut connection, to_bigint(id, "advertiser id")?).await
}

/// The newest revisions of at most `limit` advertisers with ids above `after`, by id.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn some_advertisers(database: &Database, after: u64, limit: usize) -> Result<Vec<Advertiser>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT advertiser_id, catalog.written(advertiser_id) AS written, name, address, tax, buyer_reference,
            credit_limit, email, revision
         FROM catalog.advertiser WHERE advertiser_id > $1 ORDER BY advertiser_id LIMIT $2",
    )
    // A cursor beyond `i64::MAX` is clamped, because no id is that large.
    .bind(i64::try_from(after).unwrap_or(i64::MAX))
    .bind(i64::try_from(limit).unwrap_or(i64::MAX))
    .fetch_all(database.pool())
    .await?;
    rows.iter().map(of_row).collect()
}

/// The newest revision of each of these advertisers. Unknown ids are omitted.
pub(crate) async fn newest_advertisers(t: &mut PgConnection, ids: &[i64]) -> Result<Vec<Advertiser>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT advertiser_id, catalog.written(advertiser_id) AS written, name, address, tax, buyer_reference,
            credit_limit, email, revision
         FROM catalog.advertiser WHERE advertiser_id = ANY ($1)",
    )
    .bind(ids)
    .fetch_all(t)
    .await?;
    rows.iter().map(of_row).collect()
}

fn of_row(row: &PgRow) -> Result<Advertiser, DatabaseError> {
    Ok(Advertiser {
        id: from_bigint(row.try_get("advertiser_id")?, "advertiser_id")?,
        written: row.try_get("written")?,
        name: row.try_get("name")?,
        address: row.try_get::<Option<Json<Address>>, _>("address")?.map(|address| address.0),
        tax: row.try_get::<Option<Json<ChosenTax>>, _>("tax")?.map(|tax| tax.0),
        buyer_reference: row.try_get("buyer_reference")?,
        credit_limit: row.try_get::<Option<Json<Money>>, _>("credit_limit")?.map(|limit| limit.0),
        email: row.try_get("email")?,
        revision: from_bigint(row.try_get("revision")?, "revision")?,
    })
}

//! `billing.adjustment`: fees and goodwill that finance adds to an advertiser's next invoice.

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::Micros;
use sqlx::Row;
use sqlx::postgres::PgRow;

use super::issuing::{Debtor, Issuing, columns_of, debtor_of};
use crate::column::to_timestamp;
use crate::connection::Database;
use crate::error::DatabaseError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AdjustmentState {
    /// The adjustment waits for the next invoice. It becomes pending again if its invoice is voided.
    Pending,
    Issued,
    Withdrawn,
}

impl AdjustmentState {
    pub const ALL: [AdjustmentState; 3] = [Self::Pending, Self::Issued, Self::Withdrawn];

    pub fn as_str(self) -> &'static str {
        match self {
            AdjustmentState::Pending => "pending",
            AdjustmentState::Issued => "issued",
            AdjustmentState::Withdrawn => "withdrawn",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Adjustment {
    pub adjustment_id: String,
    pub sequence: i64,
    pub debtor: Debtor,
    /// The amount without tax. A negative amount is a credit to the advertiser.
    pub amount_micros: Micros,
    pub text: String,
    pub recorded_by: String,
    pub recorded_at: DateTime<Utc>,
    pub state: AdjustmentState,
    /// Number of the invoice or credit note that carries the adjustment, unless that is void.
    pub number: Option<String>,
    pub withdrawal_reason: Option<String>,
}

/// Which adjustments of one advertiser are read.
#[derive(Debug, Clone, Copy, Default)]
pub struct AdjustmentFilter<'a> {
    pub id: Option<&'a str>,
    pub state: Option<AdjustmentState>,
    pub after_sequence: i64,
}

/// Lists an advertiser's adjustments that match the filter, oldest first.
///
/// # Errors
/// `Sql`; `Currency`.
#[clicktally_proto::boxed]
pub async fn adjustments_of(
    database: &Database,
    advertiser_id: i64,
    filter: AdjustmentFilter<'_>,
    limit: u32,
) -> Result<Vec<Adjustment>, DatabaseError> {
    let query = sqlx::query(
        "SELECT * FROM billing.adjustment_state LEFT JOIN billing.withdrawn_adjustment USING (adjustment_id)
         WHERE advertiser_id = $1 AND sequence > $2 AND coalesce(adjustment_id = $3, true) AND coalesce(state = $4, true)
         ORDER BY sequence LIMIT $5",
    );
    let query = query.bind(advertiser_id).bind(filter.after_sequence).bind(filter.id);
    let query = query.bind(filter.state.map(AdjustmentState::as_str)).bind(i64::from(limit));
    query.fetch_all(database.pool()).await?.iter().map(of_row).collect()
}

impl Issuing<'_> {
    /// The debtors' pending adjustments, oldest first.
    ///
    /// # Errors
    /// `Sql`; `Currency`.
    #[clicktally_proto::boxed]
    pub async fn pending_adjustments(&mut self, debtors: &[Debtor]) -> Result<Vec<Adjustment>, DatabaseError> {
        let (advertisers, currencies) = columns_of(debtors);
        let query = sqlx::query(
            "SELECT *, NULL AS reason FROM billing.adjustment_state
             JOIN unnest($1::bigint[], $2::char(3)[]) AS debtor (advertiser_id, currency) USING (advertiser_id, currency)
             WHERE state = 'pending' ORDER BY sequence",
        );
        query.bind(advertisers).bind(currencies).fetch_all(self.connection()).await?.iter().map(of_row).collect()
    }

    /// # Errors
    /// `Sql`; `Currency`.
    #[clicktally_proto::boxed]
    pub async fn adjustment(&mut self, id: &str) -> Result<Option<Adjustment>, DatabaseError> {
        let query = sqlx::query(
            "SELECT * FROM billing.adjustment_state LEFT JOIN billing.withdrawn_adjustment USING (adjustment_id)
             WHERE adjustment_id = $1",
        );
        query.bind(id).fetch_optional(self.connection()).await?.as_ref().map(of_row).transpose()
    }

    /// Returns the id of the new adjustment.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn add_adjustment(
        &mut self,
        debtor: Debtor,
        amount_micros: Micros,
        (by, text): (&str, &str),
        now_ms: UnixMillis,
    ) -> Result<String, DatabaseError> {
        let insert = sqlx::query_scalar(
            "INSERT INTO billing.adjustment
             SELECT 'adjustment_' || next, next, $1, $2, $3, $4, $5, $6
             FROM (SELECT greatest(max(sequence) + 1, $7) AS next FROM billing.adjustment) newest RETURNING adjustment_id",
        );
        let insert = insert.bind(debtor.advertiser_id).bind(debtor.currency.as_str()).bind(amount_micros);
        let insert = insert.bind(text).bind(by).bind(to_timestamp(now_ms)?).bind(now_ms.cast_signed());
        Ok(insert.fetch_one(self.connection()).await?)
    }

    /// # Errors
    /// `Sql`, also if the adjustment is not pending; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn withdraw_adjustment(
        &mut self,
        id: &str,
        (by, reason): (&str, &str),
        now_ms: UnixMillis,
    ) -> Result<(), DatabaseError> {
        let insert = sqlx::query("INSERT INTO billing.withdrawn_adjustment VALUES ($1, $2, $3, $4)");
        insert.bind(id).bind(by).bind(reason).bind(to_timestamp(now_ms)?).execute(self.connection()).await?;
        Ok(())
    }
}

fn of_row(row: &PgRow) -> Result<Adjustment, DatabaseError> {
    let state: String = row.try_get("state")?;
    let state = AdjustmentState::ALL.into_iter().find(|known| known.as_str() == state);
    Ok(Adjustment {
        adjustment_id: row.try_get("adjustment_id")?,
        sequence: row.try_get("sequence")?,
        debtor: debtor_of(row)?,
        amount_micros: row.try_get("amount_micros")?,
        text: row.try_get("text")?,
        recorded_by: row.try_get("recorded_by")?,
        recorded_at: row.try_get("recorded_at")?,
        state: state.ok_or(DatabaseError::OutOfRange("the state of an adjustment"))?,
        number: row.try_get("number")?,
        withdrawal_reason: row.try_get("reason")?,
    })
}

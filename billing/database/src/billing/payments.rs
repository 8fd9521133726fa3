//! `billing.payment`: payments, set-offs, and the rows that undo them. PostgreSQL closes an invoice when nothing is open,
//! and reopens it when a payment is undone.

use chrono::NaiveDate;
use clicktally_proto::event_time::UnixMillis;
use sqlx::PgExecutor;

use super::finalisation::NewEntry;
use super::issuing::Issuing;
use super::payment_row::Payment;
use crate::column::to_timestamp;
use crate::connection::Database;
use crate::error::DatabaseError;

/// The payments of an invoice or a credit note, in the order in which they were recorded.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn payments_of(database: &Database, number: &str) -> Result<Vec<Payment>, DatabaseError> {
    read(database.pool(), number).await
}

async fn read(executor: impl PgExecutor<'_>, number: &str) -> Result<Vec<Payment>, DatabaseError> {
    let query = sqlx::query_as("SELECT * FROM billing.payment WHERE number = $1 OR credit_note = $1 ORDER BY sequence");
    Ok(query.bind(number).fetch_all(executor).await?)
}

impl Issuing<'_> {
    /// See [`payments_of`].
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn payments(&mut self, number: &str) -> Result<Vec<Payment>, DatabaseError> {
        read(self.connection(), number).await
    }

    /// The id of the payment, deposit or adjustment that a request with this `Idempotency-Key` has made.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn payment_of_key(&mut self, key: &str) -> Result<Option<String>, DatabaseError> {
        let query = sqlx::query_scalar("SELECT payment_id FROM billing.payment_key WHERE key = $1");
        Ok(query.bind(key).fetch_optional(self.connection()).await?)
    }

    /// Whether a request with an `Idempotency-Key` has made this payment, deposit or adjustment.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn has_key(&mut self, id: &str) -> Result<bool, DatabaseError> {
        let query = sqlx::query_scalar("SELECT EXISTS (SELECT FROM billing.payment_key WHERE payment_id = $1)");
        Ok(query.bind(id).fetch_one(self.connection()).await?)
    }

    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn keep_key(&mut self, key: &str, payment_id: &str) -> Result<(), DatabaseError> {
        let insert = sqlx::query("INSERT INTO billing.payment_key VALUES ($1, $2)");
        insert.bind(key).bind(payment_id).execute(self.connection()).await?;
        Ok(())
    }

    /// The issue date of the first invoice that covered any of this invoice's documents or adjustments. It is earlier
    /// than this invoice's own date if it replaces a void invoice.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn first_issued_on(&mut self, number: &str) -> Result<Option<NaiveDate>, DatabaseError> {
        let query = sqlx::query_scalar(
            "SELECT min(issued_on) FROM billing.issued_invoice WHERE number IN (
                SELECT other.number FROM billing.issued_document own JOIN billing.issued_document other USING (invoice_id)
                WHERE own.number = $1
                UNION ALL
                SELECT other.number FROM billing.issued_adjustment own
                JOIN billing.issued_adjustment other USING (adjustment_id) WHERE own.number = $1)",
        );
        Ok(query.bind(number).fetch_one(self.connection()).await?)
    }

    /// Records a payment. The ledger entries are posted first, because PostgreSQL refuses entries for a payment that
    /// already exists.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn add_payment(
        &mut self,
        payment: &Payment,
        entries: &[NewEntry],
        recorded_at_ms: UnixMillis,
    ) -> Result<(), DatabaseError> {
        if !entries.is_empty() {
            self.post([(payment.payment_id.clone(), entries)]).await?;
        }
        sqlx::query(
            "INSERT INTO billing.payment (payment_id, number, credit_note, amount_micros, paid_on, recorded_by, reference,
                undoes, recorded_at, excess_micros, is_prepaid)
             VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)",
        )
        .bind(&payment.payment_id)
        .bind(&payment.number)
        .bind(&payment.credit_note)
        .bind(payment.amount_micros)
        .bind(payment.paid_on)
        .bind(&payment.recorded_by)
        .bind(&payment.reference)
        .bind(&payment.undoes)
        .bind(to_timestamp(recorded_at_ms)?)
        .bind(payment.excess_micros)
        .bind(payment.is_prepaid)
        .execute(self.connection())
        .await?;
        Ok(())
    }
}

//! `billing.deposit`: money that arrived without an invoice, its refunds, and what an advertiser has left to pay with.

use chrono::NaiveDate;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::Micros;
use sqlx::postgres::PgRow;
use sqlx::{PgExecutor, Row};

use super::finalisation::NewEntry;
use super::issuing::{Debtor, Issuing, columns_of, debtor_of};
use super::payment_row::Payment;
use crate::column::to_timestamp;
use crate::connection::Database;
use crate::error::DatabaseError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deposit {
    /// The deposit's id, which is also the id of its ledger transaction. Empty until the row is added.
    pub deposit_id: String,
    pub debtor: Debtor,
    /// The amount deposited; negative if money went back to the advertiser.
    pub amount_micros: Micros,
    pub paid_on: NaiveDate,
    /// The bank's reference, or why a row is undone.
    pub reference: String,
    pub recorded_by: String,
    pub undoes: Option<String>,
}

/// What pays a debtor's next invoice without a transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prepayment {
    pub debtor: Debtor,
    /// Number of an open credit note for adjustments or for a prepaid invoice. `None` stands for the unused deposits.
    pub credit_note: Option<String>,
    /// The amount available; always positive.
    pub amount_micros: Micros,
}

/// A deposit or a refund of this advertiser, and whether it is undone.
///
/// # Errors
/// `Sql`; `Currency`.
#[clicktally_proto::boxed]
pub async fn deposit_of(
    database: &Database,
    advertiser_id: i64,
    id: &str,
) -> Result<Option<(Deposit, bool)>, DatabaseError> {
    Ok(read(database.pool(), id).await?.filter(|(deposit, _)| deposit.debtor.advertiser_id == advertiser_id))
}

/// The advertiser's newest 20 invoices that have more open than their documents show as due, because what had prepaid
/// them was undone.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn no_longer_prepaid(database: &Database, advertiser_id: i64) -> Result<Vec<String>, DatabaseError> {
    let query = sqlx::query_scalar(
        "SELECT number FROM billing.issued_invoice issued
         WHERE advertiser_id = $1 AND payable_micros - (content ->> 'prepaid_micros')::bigint
            < (SELECT open_micros FROM billing.invoice_balance WHERE number = issued.number)
         ORDER BY issued_on DESC, sequence DESC LIMIT 20",
    );
    Ok(query.bind(advertiser_id).fetch_all(database.pool()).await?)
}

async fn read(executor: impl PgExecutor<'_>, id: &str) -> Result<Option<(Deposit, bool)>, DatabaseError> {
    let query = sqlx::query(
        "SELECT *, EXISTS (SELECT FROM billing.deposit WHERE undoes = $1) AS is_undone
         FROM billing.deposit WHERE deposit_id = $1 AND undoes IS NULL",
    );
    let row = query.bind(id).fetch_optional(executor).await?;
    row.map(|row| Ok((of_row(&row)?, row.try_get("is_undone")?))).transpose()
}

impl Issuing<'_> {
    /// See [`deposit_of`].
    ///
    /// # Errors
    /// `Sql`; `Currency`.
    #[clicktally_proto::boxed]
    pub async fn deposit(&mut self, id: &str) -> Result<Option<(Deposit, bool)>, DatabaseError> {
        read(self.connection(), id).await
    }

    /// The id of a row with the same debtor, amount, day and reference that is not undone.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn same_deposit(&mut self, deposit: &Deposit) -> Result<Option<String>, DatabaseError> {
        let query = sqlx::query_scalar(
            "SELECT deposit_id FROM billing.deposit known
             WHERE (advertiser_id, currency, amount_micros, paid_on, reference) = ($1, $2::char(3), $3, $4, $5)
                AND undoes IS NULL AND NOT EXISTS (SELECT FROM billing.deposit WHERE undoes = known.deposit_id)",
        );
        let query = query.bind(deposit.debtor.advertiser_id).bind(deposit.debtor.currency.as_str());
        let query = query.bind(deposit.amount_micros).bind(deposit.paid_on).bind(&deposit.reference);
        Ok(query.fetch_optional(self.connection()).await?)
    }

    /// Records a deposit or a refund, and returns its id. The ledger entries are posted first, because PostgreSQL
    /// refuses entries for a deposit that already exists.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn add_deposit(
        &mut self,
        deposit: &Deposit,
        entries: &[NewEntry],
        now_ms: UnixMillis,
    ) -> Result<String, DatabaseError> {
        let next = sqlx::query_scalar("SELECT greatest(max(sequence) + 1, $1) FROM billing.deposit")
            .bind(now_ms.cast_signed());
        let sequence: i64 = next.fetch_one(self.connection()).await?;
        let id = match &deposit.undoes {
            Some(undone) => format!("{undone}_undone"),
            None if deposit.amount_micros < 0 => format!("refund_{sequence}"),
            None => format!("deposit_{sequence}"),
        };
        self.post([(id.clone(), entries)]).await?;
        sqlx::query("INSERT INTO billing.deposit VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)")
            .bind(&id)
            .bind(sequence)
            .bind(deposit.debtor.advertiser_id)
            .bind(deposit.debtor.currency.as_str())
            .bind(deposit.amount_micros)
            .bind(deposit.paid_on)
            .bind(&deposit.reference)
            .bind(&deposit.undoes)
            .bind(&deposit.recorded_by)
            .bind(to_timestamp(now_ms)?)
            .execute(self.connection())
            .await?;
        Ok(id)
    }

    /// The amount of deposits that no invoice has used. It is negative only while this transaction reverses a deposit.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn unused_deposit_micros(&mut self, debtor: Debtor) -> Result<Micros, DatabaseError> {
        let query = sqlx::query_scalar(
            "SELECT coalesce(sum(amount_micros), 0)::bigint FROM billing.deposit_movement
             WHERE advertiser_id = $1 AND currency = $2::char(3)",
        );
        Ok(query.bind(debtor.advertiser_id).bind(debtor.currency.as_str()).fetch_one(self.connection()).await?)
    }

    /// The first day from which the debtor's deposits and excess payments, less its refunds, are always at least this
    /// amount. Transfers that are undone do not count.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn deposited_since(
        &mut self,
        debtor: Debtor,
        micros: Micros,
    ) -> Result<Option<NaiveDate>, DatabaseError> {
        let query = sqlx::query_scalar(
            "WITH transfer AS (
                SELECT paid_on, amount_micros FROM billing.deposit own
                WHERE advertiser_id = $1 AND currency = $2::char(3) AND undoes IS NULL
                    AND NOT EXISTS (SELECT FROM billing.deposit WHERE undoes = own.deposit_id)
                UNION ALL
                SELECT paid_on, excess_micros FROM billing.payment own JOIN billing.issued_invoice USING (number)
                WHERE advertiser_id = $1 AND currency = $2::char(3) AND excess_micros > 0
                    AND NOT EXISTS (SELECT FROM billing.payment WHERE undoes = own.payment_id)),
             held AS (SELECT paid_on, sum(amount_micros) OVER (ORDER BY paid_on) AS micros FROM transfer)
             SELECT min(paid_on) FROM held WHERE paid_on > ALL (SELECT paid_on FROM held WHERE micros < $3)",
        );
        let query = query.bind(debtor.advertiser_id).bind(debtor.currency.as_str()).bind(micros);
        Ok(query.fetch_one(self.connection()).await?)
    }

    /// The newest payment from the debtor's deposits that is not undone.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn newest_use_of_deposits(&mut self, debtor: Debtor) -> Result<Option<Payment>, DatabaseError> {
        let query = sqlx::query_as(
            "SELECT used.* FROM billing.payment used JOIN billing.issued_invoice USING (number)
             WHERE advertiser_id = $1 AND currency = $2::char(3) AND is_prepaid AND credit_note IS NULL
                AND amount_micros > 0 AND NOT EXISTS (SELECT FROM billing.payment WHERE undoes = used.payment_id)
             ORDER BY used.sequence DESC LIMIT 1",
        );
        Ok(query.bind(debtor.advertiser_id).bind(debtor.currency.as_str()).fetch_optional(self.connection()).await?)
    }

    /// Each debtor's credit notes, the oldest first, and then its deposits.
    ///
    /// # Errors
    /// `Sql`; `Currency`.
    #[clicktally_proto::boxed]
    pub async fn prepayments(&mut self, debtors: &[Debtor]) -> Result<Vec<Prepayment>, DatabaseError> {
        let (advertisers, currencies) = columns_of(debtors);
        let query = sqlx::query(
            "SELECT debtor.*, credit_note, micros
             FROM unnest($1::bigint[], $2::char(3)[]) AS debtor (advertiser_id, currency), LATERAL (
                SELECT number AS credit_note,
                    (SELECT open_micros FROM billing.invoice_balance WHERE number = note.number) AS micros
                FROM billing.issued_invoice note
                WHERE (advertiser_id, currency) = (debtor.advertiser_id, debtor.currency)
                    AND kind = 'credit_note' AND (corrects IS NULL OR EXISTS (
                        SELECT FROM billing.issued_invoice WHERE number = note.corrects AND content ? 'prepaid_micros'))
                UNION ALL
                SELECT NULL, sum(amount_micros)::bigint FROM billing.deposit_movement
                WHERE advertiser_id = debtor.advertiser_id AND currency = debtor.currency) held
             WHERE micros > 0 ORDER BY credit_note NULLS LAST",
        );
        let rows = query.bind(advertisers).bind(currencies).fetch_all(self.connection()).await?;
        let of_row = |row: &PgRow| {
            let (credit_note, amount_micros) = (row.try_get("credit_note")?, row.try_get("micros")?);
            Ok(Prepayment { debtor: debtor_of(row)?, credit_note, amount_micros })
        };
        rows.iter().map(of_row).collect()
    }

    /// Increments the version of the advertiser's credit reservations, so that any concurrent budget raise must retry.
    /// Returns `false` if a raise was reserved, or a refund recorded, since `version` was read.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn claim_credit(&mut self, advertiser_id: i64, version: i64) -> Result<bool, DatabaseError> {
        let claim = sqlx::query(
            "INSERT INTO catalog.credit_reservation AS known VALUES ($1, $2 + 1, '{}')
             ON CONFLICT (advertiser_id) DO UPDATE SET version = excluded.version WHERE known.version = $2",
        );
        Ok(claim.bind(advertiser_id).bind(version).execute(self.connection()).await?.rows_affected() > 0)
    }
}

fn of_row(row: &PgRow) -> Result<Deposit, DatabaseError> {
    Ok(Deposit {
        deposit_id: row.try_get("deposit_id")?,
        debtor: debtor_of(row)?,
        amount_micros: row.try_get("amount_micros")?,
        paid_on: row.try_get("paid_on")?,
        reference: row.try_get("reference")?,
        recorded_by: row.try_get("recorded_by")?,
        undoes: row.try_get("undoes")?,
    })
}

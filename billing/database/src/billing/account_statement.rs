//! An advertiser's statement of account: every change of its balance in the ledger, by document.

use chrono::NaiveDate;
use clicktally_proto::money::{Currency, Micros};
use sqlx::Row;
use sqlx::postgres::PgRow;

use crate::column::to_currency;
use crate::connection::Database;
use crate::error::DatabaseError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatementItem {
    /// Orders the items by currency and date, and serves as a cursor.
    pub position: String,
    pub date: NaiveDate,
    pub kind: String,
    /// The id of a payment, a deposit or a refund.
    pub id: Option<String>,
    /// The invoice or credit note.
    pub number: Option<String>,
    pub reference: Option<String>,
    pub is_undone: bool,
    pub currency: Currency,
    /// The change of the balance. A positive amount means that the advertiser owes more.
    pub amount_micros: Micros,
    pub balance_micros: Micros,
}

/// Which items a statement has.
#[derive(Debug, Clone, Copy, Default)]
pub struct StatementFilter {
    pub currency: Option<Currency>,
    /// The items before this day become one, of the kind `brought_forward`.
    pub from: Option<NaiveDate>,
    /// Exclusive.
    pub to: Option<NaiveDate>,
}

/// Where the statement of one currency ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccountBalance {
    pub currency: Currency,
    pub balance_micros: Micros,
    /// The amount of final days that are on no invoice yet, without tax. The balance includes it.
    pub not_invoiced_micros: Micros,
    /// Deposits that no invoice has used. The balance includes them.
    pub deposit_micros: Micros,
    /// The sum of the adjustments that wait for an invoice, without tax. The balance does not include it.
    pub pending_micros: Micros,
}

/// A query over `item`, the items of advertiser $1 as of day $2. Set-offs and uses of deposits change no balance, so
/// they are omitted. The items of one day are in the order in which they were recorded.
macro_rules! with_items {
    ($query:literal) => {
        concat!(
            "WITH issued AS (
                SELECT number, sequence, kind, currency, issued_on, recorded_at, payable_micros,
                    CASE kind WHEN 'invoice' THEN 1 ELSE -1 END AS sign
                FROM billing.issued_invoice WHERE advertiser_id = $1
            ), item (currency, date, recorded_at, step, sequence, kind, id, number, reference, is_undone, amount_micros) AS (
                SELECT currency, paid_on, recorded_at, 1, sequence,
                    CASE WHEN undoes IS NOT NULL THEN 'reversal' WHEN amount_micros > 0 THEN 'deposit' ELSE 'refund' END,
                    deposit_id, NULL, reference, EXISTS (SELECT FROM billing.deposit WHERE undoes = own.deposit_id),
                    -amount_micros
                FROM billing.deposit own WHERE advertiser_id = $1
                UNION ALL
                SELECT currency, issued_on, recorded_at, 2, sequence, kind, NULL, number, NULL, false, sign * payable_micros
                FROM issued
                UNION ALL
                SELECT currency, paid_on, own.recorded_at, 3, own.sequence,
                    CASE WHEN undoes IS NOT NULL THEN 'reversal' WHEN sign > 0 THEN 'payment' ELSE 'refund' END,
                    payment_id, number, reference, EXISTS (SELECT FROM billing.payment WHERE undoes = own.payment_id),
                    -sign * (amount_micros + excess_micros)
                FROM billing.payment own JOIN issued USING (number) WHERE credit_note IS NULL AND NOT is_prepaid
                UNION ALL
                SELECT currency, greatest(closed_on, issued_on), closed.recorded_at, 4, sequence, 'void', NULL, number, NULL,
                    false, -sign * payable_micros
                FROM billing.closed_invoice closed JOIN issued USING (number) WHERE state = 'void'
                UNION ALL
                SELECT currency, $2::date, '9999-01-01', 5, 0, 'not_invoiced', NULL, NULL, NULL, false,
                    sum(amount_micros)::bigint
                FROM billing.invoice document
                WHERE advertiser_id = $1 AND state = 'final'
                    AND NOT EXISTS (SELECT FROM billing.billed_document WHERE invoice_id = document.invoice_id)
                GROUP BY currency HAVING sum(amount_micros) <> 0
            ) ",
            $query
        )
    };
}

/// The items after a position, by currency and the oldest first. Without `to`, the last item of a currency has the
/// advertiser's balance in the ledger, because the final days that are on no invoice yet are an item of `today`.
///
/// # Errors
/// `Sql`; `Currency`.
#[clicktally_proto::boxed]
pub async fn statement_items(
    database: &Database,
    (advertiser_id, today): (i64, NaiveDate),
    StatementFilter { currency, from, to }: StatementFilter,
    after: &str,
    limit: u32,
) -> Result<Vec<StatementItem>, DatabaseError> {
    let query = sqlx::query(with_items!(
        "SELECT * FROM (
            SELECT *, (sum(amount_micros) OVER (PARTITION BY currency ORDER BY position))::bigint AS balance_micros
            FROM (
                SELECT * FROM item WHERE date <@ daterange($6, $7)
                UNION ALL
                SELECT currency, $6, NULL, 0, 0, 'brought_forward', NULL, NULL, NULL, false, sum(amount_micros)::bigint
                FROM item WHERE date < $6 GROUP BY currency) listed, LATERAL (
                SELECT concat_ws('.', currency, to_char(date, 'YYYYMMDD'),
                    coalesce(to_char(recorded_at AT TIME ZONE 'UTC', 'YYYYMMDDHH24MISSMS'), '0'), step,
                    lpad(sequence::text, 19, '0'), number) COLLATE \"C\" AS position) placed
            WHERE coalesce(currency::text = $3, true)) summed
         WHERE position > $4 ORDER BY position LIMIT $5"
    ));
    let query = query.bind(advertiser_id).bind(today).bind(currency.map(|currency| currency.to_string()));
    let rows = query.bind(after).bind(i64::from(limit)).bind(from).bind(to).fetch_all(database.pool()).await?;
    let of_row = |row: &PgRow| {
        Ok(StatementItem {
            position: row.try_get("position")?,
            date: row.try_get("date")?,
            kind: row.try_get("kind")?,
            id: row.try_get("id")?,
            number: row.try_get("number")?,
            reference: row.try_get("reference")?,
            is_undone: row.try_get("is_undone")?,
            currency: to_currency(row.try_get("currency")?)?,
            amount_micros: row.try_get("amount_micros")?,
            balance_micros: row.try_get("balance_micros")?,
        })
    };
    rows.iter().map(of_row).collect()
}

/// One balance for each currency in which the advertiser has an item or a pending adjustment.
///
/// # Errors
/// `Sql`; `Currency`.
#[clicktally_proto::boxed]
pub async fn account_balances(
    database: &Database,
    (advertiser_id, today): (i64, NaiveDate),
) -> Result<Vec<AccountBalance>, DatabaseError> {
    let query = sqlx::query_as(with_items!(
        "SELECT currency::text, coalesce(sum(amount_micros) FILTER (WHERE kind <> 'pending'), 0)::bigint,
            coalesce(sum(amount_micros) FILTER (WHERE kind = 'not_invoiced'), 0)::bigint,
            (SELECT coalesce(sum(amount_micros), 0)::bigint FROM billing.deposit_movement
             WHERE advertiser_id = $1 AND currency = entry.currency),
            coalesce(sum(amount_micros) FILTER (WHERE kind = 'pending'), 0)::bigint
         FROM (
            SELECT currency, kind, amount_micros FROM item
            UNION ALL
            SELECT currency, state, amount_micros FROM billing.adjustment_state
            WHERE advertiser_id = $1 AND state = 'pending') entry
         GROUP BY entry.currency ORDER BY 1"
    ));
    let rows: Vec<(String, i64, i64, i64, i64)> =
        query.bind(advertiser_id).bind(today).fetch_all(database.pool()).await?;
    let of_row = |(currency, balance_micros, not_invoiced_micros, deposit_micros, pending_micros)| {
        let currency = to_currency(currency)?;
        Ok(AccountBalance { currency, balance_micros, not_invoiced_micros, deposit_micros, pending_micros })
    };
    rows.into_iter().map(of_row).collect()
}

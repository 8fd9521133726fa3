//! `billing.issued_invoice`, as advertisers read it.

use chrono::NaiveDate;
use clicktally_proto::money::{Currency, Micros};
use sqlx::postgres::PgRow;
use sqlx::types::JsonValue;
use sqlx::{PgConnection, Row};

use crate::column::{to_bigint, to_currency};
use crate::connection::Database;
use crate::error::DatabaseError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClosedState {
    Paid,
    Void,
}

impl ClosedState {
    pub fn as_str(self) -> &'static str {
        match self {
            ClosedState::Paid => "paid",
            ClosedState::Void => "void",
        }
    }

    fn from_column(state: &str) -> Result<ClosedState, DatabaseError> {
        [ClosedState::Paid, ClosedState::Void].into_iter().find(|known| known.as_str() == state).ok_or_else(|| {
            DatabaseError::Damaged {
                table: "billing.closed_invoice",
                detail: format!("'{state}' is not a valid state"),
            }
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuedInvoice {
    pub number: String,
    pub kind: String,
    pub advertiser_id: i64,
    /// The advertiser's id as users write it.
    pub advertiser: String,
    pub currency: Currency,
    pub first_day: NaiveDate,
    pub last_day: NaiveDate,
    pub issued_on: NaiveDate,
    pub due_on: NaiveDate,
    pub payable_micros: Micros,
    /// The amount that is still open after payments and set-offs. Zero for a void invoice.
    pub open_micros: Micros,
    pub corrects: Option<String>,
    /// How and when the invoice was closed. `None` while it is open.
    pub closed: Option<(ClosedState, NaiveDate)>,
}

impl IssuedInvoice {
    /// A credit note is never overdue, because the seller owes it.
    pub fn is_overdue(&self, today: NaiveDate) -> bool {
        self.kind == "invoice" && self.open_micros > 0 && self.due_on < today
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InvoiceState {
    /// Overdue invoices are open too.
    Open,
    /// See [`IssuedInvoice::is_overdue`].
    Overdue {
        today: NaiveDate,
    },
    Closed(ClosedState),
}

/// A query over the columns of [`of_row`].
macro_rules! select {
    ($more:literal, $which:literal) => {
        concat!(
            "SELECT number, kind, advertiser_id, catalog.written(advertiser_id) AS advertiser, currency::text AS currency, first_day, last_day,
                issued_on, due_on, payable_micros, corrects, closed.state, closed.closed_on,
                (SELECT open_micros FROM billing.invoice_balance WHERE number = issued_invoice.number) AS open_micros",
            $more,
            " FROM billing.issued_invoice LEFT JOIN billing.closed_invoice closed USING (number) ",
            $which
        )
    };
}

/// The next invoices after a number, of one advertiser or of all, and in one state or in any.
///
/// # Errors
/// `Sql`; `Currency`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn issued_invoices(
    database: &Database,
    advertiser_id: Option<u64>,
    state: Option<InvoiceState>,
    after: &str,
    limit: usize,
) -> Result<Vec<IssuedInvoice>, DatabaseError> {
    let (state, due_before) = match state {
        None => (None, None),
        Some(InvoiceState::Open) => (Some("open"), None),
        Some(InvoiceState::Overdue { today }) => (Some("open"), Some(today)),
        Some(InvoiceState::Closed(closed)) => (Some(closed.as_str()), None),
    };
    let rows = sqlx::query(select!(
        "",
        "WHERE number > $1 AND ($2::bigint IS NULL OR advertiser_id = $2)
            AND ($4::text IS NULL OR coalesce(closed.state, 'open') = $4)
            AND ($5::date IS NULL OR (kind = 'invoice' AND payable_micros > 0 AND due_on < $5))
         ORDER BY number LIMIT $3"
    ))
    .bind(after)
    .bind(advertiser_id.map(|id| to_bigint(id, "advertiser id")).transpose()?)
    .bind(i64::try_from(limit).unwrap_or(i64::MAX))
    .bind(state)
    .bind(due_before)
    .fetch_all(database.pool())
    .await?;
    rows.iter().map(of_row).collect()
}

/// An invoice with everything that its forms show.
///
/// # Errors
/// `Sql`; `Currency`.
#[clicktally_proto::boxed]
pub async fn issued_invoice(
    database: &Database,
    number: &str,
) -> Result<Option<(IssuedInvoice, JsonValue)>, DatabaseError> {
    let query = sqlx::query(select!(", content", "WHERE number = $1")).bind(number);
    let row = query.fetch_optional(database.pool()).await?;
    row.map(|row| Ok((of_row(&row)?, row.try_get("content")?))).transpose()
}

/// See [`super::issuing::Issuing::issued_together`].
pub(super) async fn issued_together(t: &mut PgConnection, number: &str) -> Result<Vec<IssuedInvoice>, DatabaseError> {
    // A debtor's documents are linked to the first number of its issue, and its other numbers follow that one. An issue
    // without documents is found by its adjustments, which mark the first number.
    let rows = sqlx::query(select!(
        "",
        "JOIN LATERAL (
            SELECT asked.series, (
                SELECT sequence FROM billing.issued_invoice holder
                WHERE series = asked.series AND sequence <= asked.sequence
                    AND (EXISTS (SELECT 1 FROM billing.issued_document WHERE number = holder.number)
                        OR EXISTS (SELECT 1 FROM billing.issued_adjustment WHERE number = holder.number AND is_first))
                ORDER BY sequence DESC LIMIT 1) AS first, (
                SELECT sequence FROM billing.issued_invoice holder
                WHERE series = asked.series AND sequence > asked.sequence
                    AND (EXISTS (SELECT 1 FROM billing.issued_document WHERE number = holder.number)
                        OR EXISTS (SELECT 1 FROM billing.issued_adjustment WHERE number = holder.number AND is_first))
                ORDER BY sequence LIMIT 1) AS next
            FROM billing.issued_invoice asked WHERE number = $1) AS together
            ON issued_invoice.series = together.series AND sequence >= first AND (next IS NULL OR sequence < next)
         ORDER BY sequence"
    ))
    .bind(number)
    .fetch_all(t)
    .await?;
    rows.iter().map(of_row).collect()
}

fn of_row(row: &PgRow) -> Result<IssuedInvoice, DatabaseError> {
    Ok(IssuedInvoice {
        number: row.try_get("number")?,
        kind: row.try_get("kind")?,
        advertiser_id: row.try_get("advertiser_id")?,
        advertiser: row.try_get("advertiser")?,
        currency: to_currency(row.try_get("currency")?)?,
        first_day: row.try_get("first_day")?,
        last_day: row.try_get("last_day")?,
        issued_on: row.try_get("issued_on")?,
        due_on: row.try_get("due_on")?,
        payable_micros: row.try_get("payable_micros")?,
        open_micros: row.try_get("open_micros")?,
        corrects: row.try_get("corrects")?,
        closed: closed_of(row)?,
    })
}

fn closed_of(row: &PgRow) -> Result<Option<(ClosedState, NaiveDate)>, DatabaseError> {
    let state: Option<String> = row.try_get("state")?;
    let closed =
        state.map(|state| Ok::<_, DatabaseError>((ClosedState::from_column(&state)?, row.try_get("closed_on")?)));
    closed.transpose()
}

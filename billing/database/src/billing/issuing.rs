//! The one transaction that issues invoices: `billing.issued_invoice`, `billing.issued_document`,
//! `billing.issued_adjustment`, `billing.shown_clicks`, and their entries in `billing.ledger_entry`.
//!
//! This module decides neither what an invoice says nor its number. The caller reads what is open, applies the rules,
//! and hands back rows.

use chrono::NaiveDate;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::{Currency, Micros};
use sqlx::postgres::PgRow;
use sqlx::types::JsonValue;
use sqlx::{PgConnection, Postgres, Row, Transaction};

use super::finalisation::NewEntry;
use super::payment_row::Payment;
use crate::catalog::{Advertiser, Order, newest_advertisers};
use crate::column::{from_bigint, to_bigint, to_currency, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, lock_in_transaction};
use crate::webhooks::outbox::queue_invoices;

/// The addressee of an invoice: an advertiser in one currency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Debtor {
    pub advertiser_id: i64,
    pub currency: Currency,
}

/// A line of a final document that no invoice has yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenLine {
    pub debtor: Debtor,
    /// Id of the daily document that has the line.
    pub invoice_id: String,
    pub day: Day,
    pub campaign_id: i64,
    /// The campaign's id as users write it.
    pub campaign: String,
    pub campaign_name: String,
    /// The campaign's current insertion order and line item.
    pub order: Order,
    /// Number of clicks; negative where a memo credits them.
    pub clicks: i64,
    pub price_micros: Micros,
    /// Number of the invoice that already billed this day, and that this line corrects.
    pub corrects: Option<String>,
    /// For a credit line: the (invoice number, clicks) of the invoiced lines with the same day, campaign and price,
    /// oldest first. Empty for other lines.
    pub billed_on: Vec<(String, i64)>,
}

/// The uncharged clicks of one campaign, day and price that no invoice has shown yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CampaignActivity {
    pub debtor: Debtor,
    pub day: Day,
    pub campaign_id: i64,
    pub terms_revision: i64,
    pub price_micros: Micros,
    /// Number of the invoice that already billed this day.
    pub corrects: Option<String>,
    pub duplicates: u64,
    pub general_invalid: u64,
    pub sophisticated_invalid: u64,
    /// Valid clicks that the budget did not cover, or that came long after a stop if `is_stopped`.
    pub given_away: u64,
    pub is_stopped: bool,
}

/// A row of `billing.issued_invoice`, with what belongs to it.
#[derive(Debug, Clone)]
pub struct NewInvoice {
    pub number: String,
    pub sequence: u64,
    pub kind: &'static str,
    pub debtor: Debtor,
    pub first_day: NaiveDate,
    pub last_day: NaiveDate,
    pub issued_on: NaiveDate,
    pub due_on: NaiveDate,
    pub payable_micros: Micros,
    pub corrects: Option<String>,
    pub content: JsonValue,
    /// Ids of the daily documents that the invoice covers.
    pub documents: Vec<String>,
    /// The uncharged clicks that the invoice shows.
    pub shown: Vec<CampaignActivity>,
    /// The ids of the adjustments that are on it.
    pub adjustments: Vec<String>,
    /// The payments of this invoice from deposits and credit notes.
    pub prepaid: Vec<Payment>,
    pub entries: Vec<NewEntry>,
}

/// The transaction for invoices and payments. Nothing is visible until [`Issuing::commit`]. Dropping it rolls back, so
/// no invoice number is lost.
#[derive(Debug)]
pub struct Issuing<'a> {
    t: Transaction<'a, Postgres>,
}

impl Issuing<'_> {
    /// Begins the transaction and takes the billing lock, so that numbers are assigned serially and no document changes
    /// meanwhile.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn begin(database: &Database) -> Result<Issuing<'static>, DatabaseError> {
        let mut t = database.pool().begin().await?;
        lock_in_transaction(&mut t, AdvisoryLock::Billing).await?;
        Ok(Issuing { t })
    }

    /// One snapshot for a preview. It takes no lock, and cannot write.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn read(database: &Database) -> Result<Issuing<'static>, DatabaseError> {
        let t = database.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY").await?;
        Ok(Issuing { t })
    }

    /// Days of the period whose clicks are archived, and whose newest run is not final.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn open_days(&mut self, first: Day, last: Day) -> Result<Vec<Day>, DatabaseError> {
        let days: Vec<NaiveDate> = sqlx::query_scalar(
            "SELECT day FROM (SELECT DISTINCT unnest(event_days) AS day FROM billing.archive_manifest
                WHERE stream = 'clicks') archived
             WHERE day BETWEEN $1 AND $2 AND coalesce(
                (SELECT state FROM billing.batch_run run WHERE run.day = archived.day ORDER BY revision DESC LIMIT 1),
                'draft') <> 'final'
             ORDER BY day",
        )
        .bind(first.date())
        .bind(last.date())
        .fetch_all(&mut *self.t)
        .await?;
        Ok(days.into_iter().map(Day::from).collect())
    }

    /// The next debtors in order that have pending adjustments, or final documents up to a day and no invoice over them.
    ///
    /// # Errors
    /// `Sql`; `Currency`.
    #[clicktally_proto::boxed]
    pub async fn debtors(
        &mut self,
        after: Option<Debtor>,
        last: Day,
        count: u32,
    ) -> Result<Vec<Debtor>, DatabaseError> {
        let rows = sqlx::query(
            "(SELECT DISTINCT advertiser_id, currency FROM billing.invoice document
              WHERE state = 'final' AND day <= $1 AND (advertiser_id, currency) > ($2, $3::char(3))
                AND NOT EXISTS (SELECT 1 FROM billing.billed_document WHERE invoice_id = document.invoice_id)
              ORDER BY 1, 2 LIMIT $4)
             UNION
             (SELECT DISTINCT advertiser_id, currency FROM billing.adjustment_state
              WHERE state = 'pending' AND (advertiser_id, currency) > ($2, $3::char(3)) ORDER BY 1, 2 LIMIT $4)
             ORDER BY 1, 2 LIMIT $4",
        )
        .bind(last.date())
        .bind(after.map_or(i64::MIN, |debtor| debtor.advertiser_id))
        .bind(after.map_or_else(String::new, |debtor| debtor.currency.to_string()))
        .bind(i64::from(count))
        .fetch_all(&mut *self.t)
        .await?;
        rows.iter().map(debtor_of).collect()
    }

    /// The debtors' final lines up to the day `last` that are on no invoice, oldest first.
    ///
    /// # Errors
    /// `Sql`; `Currency`.
    #[clicktally_proto::boxed]
    pub async fn open_lines(&mut self, debtors: &[Debtor], last: Day) -> Result<Vec<OpenLine>, DatabaseError> {
        let (advertisers, currencies) = columns_of(debtors);
        let rows = sqlx::query(
            "SELECT document.advertiser_id, document.currency::text AS currency, document.invoice_id, document.day,
                line.campaign_id, catalog.written(line.campaign_id) AS campaign, line.campaign_name, line.clicks,
                line.price_micros, ordered.insertion_order, ordered.line_item,
                (SELECT issued.number
                 FROM billing.invoice earlier JOIN billing.billed_document issued USING (invoice_id)
                 WHERE earlier.day = document.day AND earlier.advertiser_id = document.advertiser_id
                    AND earlier.currency = document.currency
                 ORDER BY earlier.revision LIMIT 1) AS corrects,
                coalesce(billed.numbers, '{}') AS billed_numbers, coalesce(billed.clicks, '{}') AS billed_clicks
             FROM unnest($1::bigint[], $2::text[]) AS debtor (advertiser_id, currency)
             JOIN billing.invoice document
                ON document.advertiser_id = debtor.advertiser_id AND document.currency::text = debtor.currency
             JOIN billing.invoice_line line USING (invoice_id)
             LEFT JOIN LATERAL (
                SELECT insertion_order, line_item FROM catalog.campaign_order WHERE campaign_id = line.campaign_id
                ORDER BY revision DESC LIMIT 1) ordered ON true
             CROSS JOIN LATERAL (
                SELECT array_agg(issued.number ORDER BY earlier.revision, same.line) AS numbers,
                    array_agg(same.clicks ORDER BY earlier.revision, same.line) AS clicks
                FROM billing.invoice earlier JOIN billing.billed_document issued USING (invoice_id)
                JOIN billing.invoice_line same USING (invoice_id)
                WHERE line.clicks < 0 AND earlier.day = document.day AND earlier.advertiser_id = document.advertiser_id
                    AND earlier.currency = document.currency AND same.campaign_id = line.campaign_id
                    AND same.price_micros = line.price_micros) billed
             WHERE document.state = 'final' AND document.day <= $3
                AND NOT EXISTS (SELECT 1 FROM billing.billed_document WHERE invoice_id = document.invoice_id)
             ORDER BY document.day, document.revision, document.invoice_id, line.line",
        )
        .bind(advertisers)
        .bind(currencies)
        .bind(last.date())
        .fetch_all(&mut *self.t)
        .await?;
        rows.iter()
            .map(|row| {
                let numbers: Vec<String> = row.try_get("billed_numbers")?;
                Ok(OpenLine {
                    debtor: debtor_of(row)?,
                    invoice_id: row.try_get("invoice_id")?,
                    day: row.try_get::<NaiveDate, _>("day")?.into(),
                    campaign_id: row.try_get("campaign_id")?,
                    campaign: row.try_get("campaign")?,
                    campaign_name: row.try_get("campaign_name")?,
                    order: Order {
                        insertion_order: row.try_get("insertion_order")?,
                        line_item: row.try_get("line_item")?,
                    },
                    clicks: row.try_get("clicks")?,
                    price_micros: row.try_get("price_micros")?,
                    corrects: row.try_get("corrects")?,
                    billed_on: numbers.into_iter().zip(row.try_get::<Vec<i64>, _>("billed_clicks")?).collect(),
                })
            })
            .collect()
    }

    /// The content of all invoices and credit notes that are not void, the oldest first and without evidence. Only for
    /// debtors with an open line that takes clicks back.
    ///
    /// # Errors
    /// `Sql`; `Currency`.
    #[clicktally_proto::boxed]
    pub async fn standing(&mut self, debtors: &[Debtor], last: Day) -> Result<Vec<(Debtor, JsonValue)>, DatabaseError> {
        let (advertisers, currencies) = columns_of(debtors);
        let rows = sqlx::query(
            "SELECT issued.advertiser_id, issued.currency::text AS currency, content - 'evidence' AS content
             FROM unnest($1::bigint[], $2::text[]) AS debtor (advertiser_id, currency)
             JOIN billing.issued_invoice issued
                ON issued.advertiser_id = debtor.advertiser_id AND issued.currency::text = debtor.currency
             WHERE NOT EXISTS (SELECT 1 FROM billing.closed_invoice WHERE number = issued.number AND state = 'void')
                AND EXISTS (
                    SELECT 1 FROM billing.invoice document JOIN billing.invoice_line line USING (invoice_id)
                    WHERE document.advertiser_id = debtor.advertiser_id AND document.currency::text = debtor.currency
                        AND document.state = 'final' AND document.day <= $3 AND line.clicks < 0
                        AND NOT EXISTS (SELECT 1 FROM billing.billed_document WHERE invoice_id = document.invoice_id))
             ORDER BY issued_on, series, sequence",
        )
        .bind(advertisers)
        .bind(currencies)
        .bind(last.date())
        .fetch_all(&mut *self.t)
        .await?;
        rows.iter().map(|row| Ok((debtor_of(row)?, row.try_get("content")?))).collect()
    }

    /// Master data of the debtors that the catalogue knows.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn buyers(&mut self, debtors: &[Debtor]) -> Result<Vec<Advertiser>, DatabaseError> {
        newest_advertisers(&mut self.t, &columns_of(debtors).0).await
    }

    /// The last number of a series and its date. `None`: the series begins.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn last_number(&mut self, series: &str) -> Result<Option<(u64, NaiveDate)>, DatabaseError> {
        let last: Option<(i64, NaiveDate)> = sqlx::query_as(
            "SELECT sequence, issued_on FROM billing.issued_invoice WHERE series = $1 ORDER BY sequence DESC LIMIT 1",
        )
        .bind(series)
        .fetch_optional(&mut *self.t)
        .await?;
        last.map(|(sequence, issued_on)| Ok((from_bigint(sequence, "invoice number")?, issued_on))).transpose()
    }

    /// Adds invoices in the order of their numbers, and queues their events for webhooks.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn issue(
        &mut self,
        series: &str,
        invoices: &[NewInvoice],
        now_ms: UnixMillis,
    ) -> Result<(), DatabaseError> {
        self.post(invoices.iter().map(|invoice| (invoice.number.clone(), invoice.entries.as_slice()))).await?;
        let all = |text: fn(&NewInvoice) -> String| invoices.iter().map(text).collect::<Vec<String>>();
        let dates = |date: fn(&NewInvoice) -> NaiveDate| invoices.iter().map(date).collect::<Vec<NaiveDate>>();
        let sequences = invoices.iter().map(|invoice| to_bigint(invoice.sequence, "invoice number"));
        sqlx::query(
            "INSERT INTO billing.issued_invoice (number, series, sequence, kind, advertiser_id, currency, first_day,
                last_day, issued_on, due_on, payable_micros, corrects, content, recorded_at)
             SELECT number, $1, sequence, kind, advertiser_id, currency, first_day, last_day, issued_on, due_on,
                payable_micros, corrects, content, $14
             FROM unnest($2::text[], $3::bigint[], $4::text[], $5::bigint[], $6::text[], $7::date[], $8::date[],
                $9::date[], $10::date[], $11::bigint[], $12::text[], $13::jsonb[])
                AS new (number, sequence, kind, advertiser_id, currency, first_day, last_day, issued_on, due_on,
                    payable_micros, corrects, content)
             ORDER BY sequence",
        )
        .bind(series)
        .bind(all(|invoice| invoice.number.clone()))
        .bind(sequences.collect::<Result<Vec<i64>, _>>()?)
        .bind(all(|invoice| invoice.kind.to_owned()))
        .bind(invoices.iter().map(|invoice| invoice.debtor.advertiser_id).collect::<Vec<i64>>())
        .bind(all(|invoice| invoice.debtor.currency.to_string()))
        .bind(dates(|invoice| invoice.first_day))
        .bind(dates(|invoice| invoice.last_day))
        .bind(dates(|invoice| invoice.issued_on))
        .bind(dates(|invoice| invoice.due_on))
        .bind(invoices.iter().map(|invoice| invoice.payable_micros).collect::<Vec<i64>>())
        .bind(invoices.iter().map(|invoice| invoice.corrects.clone()).collect::<Vec<Option<String>>>())
        .bind(invoices.iter().map(|invoice| invoice.content.clone()).collect::<Vec<JsonValue>>())
        .bind(to_timestamp(now_ms)?)
        .execute(&mut *self.t)
        .await?;
        let documents = invoices.iter().flat_map(|invoice| invoice.documents.iter().map(|id| (id, &invoice.number)));
        let (documents, numbers): (Vec<String>, Vec<String>) =
            documents.map(|(id, number)| (id.clone(), number.clone())).unzip();
        sqlx::query(
            "INSERT INTO billing.issued_document (invoice_id, number) SELECT * FROM unnest($1::text[], $2::text[])",
        )
        .bind(documents)
        .bind(numbers)
        .execute(&mut *self.t)
        .await?;
        for own in invoices.chunk_by(|one, next| one.debtor == next.debtor) {
            for (place, invoice) in own.iter().enumerate().filter(|(_, invoice)| !invoice.adjustments.is_empty()) {
                let insert = sqlx::query("INSERT INTO billing.issued_adjustment SELECT unnest($1::text[]), $2, $3");
                insert.bind(&invoice.adjustments).bind(&invoice.number).bind(place == 0).execute(&mut *self.t).await?;
            }
        }
        for payment in invoices.iter().flat_map(|invoice| &invoice.prepaid) {
            self.add_payment(payment, &[], now_ms).await?;
        }
        queue_invoices(&mut self.t, all(|invoice| invoice.number.clone())).await?;
        self.record_shown(invoices).await
    }

    async fn record_shown(&mut self, invoices: &[NewInvoice]) -> Result<(), DatabaseError> {
        let shown = || invoices.iter().flat_map(|invoice| &invoice.shown);
        let numbers = invoices.iter().flat_map(|invoice| invoice.shown.iter().map(|_| invoice.number.clone()));
        let numbers: Vec<String> = numbers.collect();
        let keys = |key: fn(&CampaignActivity) -> i64| shown().map(key).collect::<Vec<i64>>();
        let counts = |count: fn(&CampaignActivity) -> u64| {
            shown().map(|found| to_bigint(count(found), "clicks")).collect::<Result<Vec<i64>, _>>()
        };
        let insert = sqlx::query(
            "INSERT INTO billing.shown_clicks SELECT * FROM unnest($1::date[], $2::bigint[], $3::bigint[], $4::bigint[],
                $5::text[], $6::bigint[], $7::bigint[], $8::bigint[], $9::bigint[])",
        )
        .bind(shown().map(|found| found.day.date()).collect::<Vec<NaiveDate>>())
        .bind(keys(|found| found.campaign_id))
        .bind(keys(|found| found.terms_revision))
        .bind(keys(|found| found.price_micros))
        .bind(numbers)
        .bind(counts(|found| found.duplicates)?)
        .bind(counts(|found| found.general_invalid)?)
        .bind(counts(|found| found.sophisticated_invalid)?)
        .bind(counts(|found| found.given_away)?);
        insert.execute(&mut *self.t).await?;
        Ok(())
    }

    /// Posts ledger transactions, each under its id. Call it before inserting the invoices, because PostgreSQL refuses
    /// entries for an invoice that already exists.
    pub(super) async fn post<'e>(
        &mut self,
        transactions: impl IntoIterator<Item = (String, &'e [NewEntry])>,
    ) -> Result<(), DatabaseError> {
        let mut entries: Vec<(String, i16, &NewEntry)> = Vec::new();
        for (id, posted) in transactions {
            let sum: i128 = posted.iter().map(|entry| i128::from(entry.amount_micros)).sum();
            assert_eq!(sum, 0, "CT-7: a ledger transaction sums to zero");
            entries.extend((1_i16..).zip(posted).map(|(entry, new)| (id.clone(), entry, new)));
        }
        sqlx::query(
            "INSERT INTO billing.ledger_entry (transaction_id, entry, account, advertiser_id, currency, amount_micros)
             SELECT * FROM unnest($1::text[], $2::smallint[], $3::text[], $4::bigint[], $5::text[], $6::bigint[])",
        )
        .bind(entries.iter().map(|(number, ..)| number.clone()).collect::<Vec<String>>())
        .bind(entries.iter().map(|(_, entry, _)| *entry).collect::<Vec<i16>>())
        .bind(entries.iter().map(|(.., new)| new.account.to_owned()).collect::<Vec<String>>())
        .bind(entries.iter().map(|(.., new)| new.advertiser_id).collect::<Vec<i64>>())
        .bind(entries.iter().map(|(.., new)| new.currency.to_string()).collect::<Vec<String>>())
        .bind(entries.iter().map(|(.., new)| new.amount_micros).collect::<Vec<i64>>())
        .execute(&mut *self.t)
        .await?;
        Ok(())
    }

    pub(super) fn connection(&mut self) -> &mut PgConnection {
        &mut self.t
    }

    /// # Errors
    /// `Sql`: the outcome is unknown if the connection was lost. What was issued is not issued again.
    #[clicktally_proto::boxed]
    pub async fn commit(self) -> Result<(), DatabaseError> {
        Ok(self.t.commit().await?)
    }
}

pub(super) fn debtor_of(row: &PgRow) -> Result<Debtor, DatabaseError> {
    Ok(Debtor { advertiser_id: row.try_get("advertiser_id")?, currency: to_currency(row.try_get("currency")?)? })
}

pub(super) fn columns_of(debtors: &[Debtor]) -> (Vec<i64>, Vec<String>) {
    debtors.iter().map(|debtor| (debtor.advertiser_id, debtor.currency.to_string())).unzip()
}

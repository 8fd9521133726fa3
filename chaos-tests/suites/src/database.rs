//! What PostgreSQL holds, read with plain SQL.
//!
//! This is the one file outside `clicktally-database` with SQL on our schemas. It shares no code with the system on
//! purpose: a mistake in a query of the system must not hide itself from the checks.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use anyhow::Context;
use chrono::NaiveDate;
use sqlx::postgres::{PgPool, PgPoolOptions};
use sqlx::{FromRow, Row};

use crate::oracle::RowKey;

const CONNECTIONS_MAX: u32 = 4;

#[derive(Debug, Clone)]
pub struct Database {
    pool: PgPool,
    /// Rows of other ads are not read.
    ads: RangeInclusive<i64>,
}

/// The `application_name` of the session that archives the first group.
pub async fn archiver_session(url: &str) -> anyhow::Result<Option<String>> {
    let holder = "SELECT application_name FROM pg_locks JOIN pg_stat_activity USING (pid)
        WHERE locktype = 'advisory' AND granted AND mode = 'ExclusiveLock'
            AND (classid::bigint, objid::bigint) = (x'61726368'::bigint, 0)";
    let mut connection = <sqlx::PgConnection as sqlx::Connection>::connect(url).await?;
    Ok(sqlx::query_scalar(holder).fetch_optional(&mut connection).await?)
}

/// One row of `reports.ad_minute`, or the same row of a report.
#[derive(Debug, Clone, Default, PartialEq, Eq, FromRow)]
pub struct AdMinute {
    pub minute: i64,
    pub ad_id: i64,
    pub campaign_id: i64,
    pub clicks: i64,
    pub invalid_clicks: i64,
    pub revision: i64,
    pub state: String,
    pub unique_users: Option<i64>,
    pub cost_sum_micros: i64,
    pub cost_count: i64,
    /// Device type, country, region and ad format.
    pub labels: String,
    #[sqlx(skip)]
    pub shown_costs: ShownCosts,
}

/// How much a row shows of the costs that its clicks named.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ShownCosts {
    #[default]
    SumAndCount,
    /// A report has only the average in micros, if some click named a cost.
    Average(Option<i64>),
    /// A report has no amounts for a campaign without terms, because their currency is unknown.
    Nothing,
}

impl AdMinute {
    pub fn key(&self) -> RowKey {
        let AdMinute { minute, ad_id, campaign_id, labels, .. } = self;
        (minute.unsigned_abs(), ad_id.unsigned_abs(), campaign_id.unsigned_abs(), labels.clone())
    }
}

/// A row of `reports.ad_minute` with all that reports show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportedRow {
    pub minute: u64,
    pub ad_id: u64,
    pub campaign_id: u64,
    /// Device type, country, region and ad format.
    pub labels: [String; 4],
    pub clicks: u64,
    pub invalid_clicks: u64,
    pub spend_micros: i64,
    pub cost_sum_micros: i64,
    pub cost_count: i64,
    pub user_sketch: Vec<u8>,
}

/// One row of `billing.issued_invoice`, with the documents that it is over.
#[derive(Debug, Clone, FromRow)]
pub struct IssuedInvoice {
    pub number: String,
    pub sequence: i64,
    pub issued_on: NaiveDate,
    pub advertiser_id: i64,
    pub currency: String,
    pub documents: Vec<String>,
}

/// What the batch made of everything.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Billed {
    pub clicks: u64,
    pub unbilled_clicks: u64,
    pub amount_micros: i64,
}

impl Database {
    /// Connects on first use.
    pub fn new(url: &str) -> anyhow::Result<Database> {
        let pool = PgPoolOptions::new().max_connections(CONNECTIONS_MAX).connect_lazy(url)?;
        Ok(Database { pool, ads: 0..=i64::MAX })
    }

    /// The same database, as far as the stream's rows of these ads go. Others may count ads of their own in it.
    pub fn of_ads(self, ads: RangeInclusive<u64>) -> anyhow::Result<Database> {
        Ok(Database { ads: i64::try_from(*ads.start())?..=i64::try_from(*ads.end())?, ..self })
    }

    pub async fn ad_minutes(&self) -> anyhow::Result<Vec<AdMinute>> {
        let rows = sqlx::query_as(
            "SELECT (extract(epoch FROM minute) / 60)::bigint AS minute, ad_id, campaign_id, clicks, invalid_clicks, revision, state, \
                    unique_users, cost_sum_micros, cost_count, \
                    device_type || '/' || country || '/' || region || '/' || ad_format AS labels \
             FROM reports.ad_minute WHERE ad_id BETWEEN $1 AND $2 ORDER BY 1, 2, 3",
        );
        rows.bind(self.ads.start())
            .bind(self.ads.end())
            .fetch_all(&self.pool)
            .await
            .context("cannot read reports.ad_minute")
    }

    /// What the rows call an ad and its campaign; `None` without a row.
    pub async fn texts_of_ad(&self, ad_id: i64) -> anyhow::Result<Option<(String, String)>> {
        let texts = sqlx::query_as("SELECT DISTINCT ad_text, campaign_text FROM reports.ad_minute WHERE ad_id = $1");
        texts.bind(ad_id).fetch_optional(&self.pool).await.context("cannot read reports.ad_minute")
    }

    /// The valid clicks of the rows before this minute, or of all rows.
    pub async fn clicks_before(&self, minute: Option<u64>) -> anyhow::Result<u64> {
        let sum = sqlx::query(
            "SELECT coalesce(sum(clicks), 0)::bigint FROM reports.ad_minute \
             WHERE ad_id BETWEEN $1 AND $2 AND minute < coalesce(to_timestamp($3::bigint * 60), 'infinity')",
        );
        let sum = sum.bind(self.ads.start()).bind(self.ads.end()).bind(minute.map(u64::cast_signed));
        number(&sum.fetch_one(&self.pool).await?, 0)
    }

    /// The minute before which the table has the final rows of so many groups. 0 until each group has reported one.
    pub async fn complete_before(&self, groups: usize) -> anyhow::Result<u64> {
        let earliest = sqlx::query(
            "SELECT CASE WHEN count(*) >= $1 THEN extract(epoch FROM min(minute))::bigint / 60 ELSE 0 END \
             FROM reports.complete_before",
        );
        number(&earliest.bind(i64::try_from(groups)?).fetch_one(&self.pool).await?, 0)
    }

    pub async fn late_valid(&self) -> anyhow::Result<u64> {
        let count = sqlx::query("SELECT count(*) FROM reports.late_click WHERE valid AND ad_id BETWEEN $1 AND $2");
        number(&count.bind(self.ads.start()).bind(self.ads.end()).fetch_one(&self.pool).await?, 0)
    }

    /// The newest revision of a window; 0 without one.
    pub async fn newest_revision(&self) -> anyhow::Result<u64> {
        number(&self.one("SELECT coalesce(max(revision), 0)::bigint FROM reports.ad_minute").await?, 0)
    }

    /// Exclusive end of what is archived of the newest generation of the topic, by shard.
    pub async fn archived_to(&self) -> anyhow::Result<BTreeMap<u16, u64>> {
        let newest = sqlx::query(
            "SELECT shard, max(offset_to) FROM billing.archive_manifest WHERE stream = 'clicks' \
             AND log_generation = (SELECT max(log_generation) FROM billing.archive_manifest WHERE stream = 'clicks') \
             GROUP BY shard",
        );
        let rows = newest.fetch_all(&self.pool).await?;
        rows.iter()
            .map(|row| Ok((u16::try_from(row.try_get::<i32, _>(0)?)?, u64::try_from(row.try_get::<i64, _>(1)?)?)))
            .collect()
    }

    /// How many offsets of the verdicts' topic are archived.
    pub async fn archived_verdicts(&self) -> anyhow::Result<u64> {
        let sum = "SELECT coalesce(sum(offset_to - offset_from), 0)::bigint FROM billing.archive_manifest \
                   WHERE stream = 'verdicts' AND file NOT LIKE 'verdicts/log=2147483646/%'";
        number(&self.one(sum).await?, 0)
    }

    /// Clicks in the archive, and malformed records beside them.
    pub async fn archived_rows(&self) -> anyhow::Result<(u64, u64)> {
        let row = self
            .one(
                "SELECT coalesce(sum(rows - malformed_rows), 0)::bigint, coalesce(sum(malformed_rows), 0)::bigint \
                 FROM billing.archive_manifest WHERE stream = 'clicks'",
            )
            .await?;
        Ok((number(&row, 0)?, number(&row, 1)?))
    }

    /// How many groups each archiver of clicks holds, the most first.
    pub async fn archiver_shares(&self) -> anyhow::Result<Vec<i64>> {
        let sql = "SELECT count(*) FROM pg_locks JOIN pg_database ON oid = database
            WHERE locktype = 'advisory' AND datname = current_database() AND classid::bigint = x'61726368'::bigint
            GROUP BY pid ORDER BY 1 DESC";
        Ok(sqlx::query_scalar(sql).fetch_all(&self.pool).await?)
    }

    /// Files whose range does not continue the one before it in its shard.
    pub async fn archive_breaks(&self) -> anyhow::Result<u64> {
        let row = self
            .one(
                "SELECT count(*) FROM (SELECT offset_from, \
                 lag(offset_to, 1, 0::bigint) OVER (PARTITION BY stream, log_generation, shard ORDER BY offset_from) AS before \
                 FROM billing.archive_manifest) files WHERE offset_from <> before",
            )
            .await?;
        number(&row, 0)
    }

    /// Days (UTC) on which the archive has clicks, as YYYY-MM-DD, in order.
    pub async fn archived_days(&self) -> anyhow::Result<Vec<String>> {
        let rows =
            sqlx::query("SELECT DISTINCT unnest(event_days)::text AS day FROM billing.archive_manifest ORDER BY 1")
                .fetch_all(&self.pool)
                .await?;
        rows.iter().map(|row| Ok(row.try_get(0)?)).collect()
    }

    /// How many groups have reported how far their terms are complete.
    pub async fn groups_exported(&self) -> anyhow::Result<i64> {
        Ok(sqlx::query_scalar("SELECT count(*) FROM catalog.terms_export").fetch_one(&self.pool).await?)
    }

    /// The prices of a campaign in the order in which they came into force.
    pub async fn prices(&self, campaign: i64) -> anyhow::Result<Vec<i64>> {
        let sql = "SELECT cost_per_click_micros FROM catalog.campaign_terms WHERE campaign_id = $1 ORDER BY revision";
        Ok(sqlx::query_scalar(sql).bind(campaign).fetch_all(&self.pool).await?)
    }

    /// What the batch bills one campaign.
    pub async fn billed_to(&self, campaign: i64) -> anyhow::Result<i64> {
        let sum =
            "SELECT coalesce(sum(amount_micros), 0)::bigint FROM billing.batch_campaign_day WHERE campaign_id = $1";
        Ok(sqlx::query_scalar(sum).bind(campaign).fetch_one(&self.pool).await?)
    }

    pub async fn billed(&self) -> anyhow::Result<Billed> {
        let row = self
            .one(
                "SELECT coalesce(sum(clicks), 0)::bigint, coalesce(sum(unbilled_clicks), 0)::bigint, \
                 coalesce(sum(amount_micros), 0)::bigint FROM billing.invoice_line",
            )
            .await?;
        Ok(Billed { clicks: number(&row, 0)?, unbilled_clicks: number(&row, 1)?, amount_micros: row.try_get(2)? })
    }

    /// The amounts of all final documents.
    pub async fn final_documents(&self) -> anyhow::Result<BTreeMap<String, i64>> {
        let sql = "SELECT invoice_id, amount_micros FROM billing.invoice WHERE state = 'final'";
        let rows: Vec<(String, i64)> = sqlx::query_as(sql).fetch_all(&self.pool).await?;
        Ok(rows.into_iter().collect())
    }

    /// In the order of their numbers.
    pub async fn issued_invoices(&self) -> anyhow::Result<Vec<IssuedInvoice>> {
        let sql = "SELECT number, sequence, issued_on, advertiser_id, currency::text, \
                   ARRAY(SELECT invoice_id FROM billing.issued_document d WHERE d.number = i.number) AS documents \
                   FROM billing.issued_invoice i ORDER BY series, sequence";
        Ok(sqlx::query_as(sql).fetch_all(&self.pool).await?)
    }

    pub async fn clicks_billed_at(&self, price_micros: i64) -> anyhow::Result<u64> {
        let sql = "SELECT coalesce(sum(clicks), 0)::bigint FROM billing.invoice_line WHERE price_micros = $1";
        Ok(u64::try_from(sqlx::query_scalar::<_, i64>(sql).bind(price_micros).fetch_one(&self.pool).await?)?)
    }

    /// Sets the clicks of every window to 0, and leaves its revision.
    pub async fn forget_clicks(&self) -> anyhow::Result<()> {
        sqlx::query("UPDATE reports.ad_minute SET clicks = 0").execute(&self.pool).await?;
        Ok(())
    }

    /// Transactions of the ledger that do not sum to zero in some currency.
    pub async fn ledger_imbalances(&self) -> anyhow::Result<u64> {
        let row = self
            .one(
                "SELECT count(*) FROM (SELECT 1 FROM billing.ledger_entry GROUP BY transaction_id, currency \
                 HAVING sum(amount_micros) <> 0) unbalanced",
            )
            .await?;
        number(&row, 0)
    }

    /// Differences between batch and stream by cause.
    pub async fn reconciliation(&self) -> anyhow::Result<BTreeMap<String, i64>> {
        let rows = sqlx::query(
            "SELECT cause, sum(abs(clicks))::bigint FROM billing.reconciliation WHERE scope = 'ad_minute' GROUP BY cause",
        )
        .fetch_all(&self.pool)
        .await?;
        rows.iter().map(|row| Ok((row.try_get(0)?, row.try_get(1)?))).collect()
    }

    /// Campaign-days whose amounts the reconciliation cannot explain, and how many it compared.
    pub async fn unexplained_amounts(&self) -> anyhow::Result<(u64, u64)> {
        let row = self
            .one("SELECT count(*) FILTER (WHERE unexplained_micros > 0), count(*) FROM billing.reconciled_amount")
            .await?;
        Ok((number(&row, 0)?, number(&row, 1)?))
    }

    /// Copies every row of `reports.ad_minute` to a draft run of so many days earlier, with one click more.
    pub async fn copy_rows_to_batch(&self, days: u64) -> anyhow::Result<()> {
        let copied = sqlx::query(
            "INSERT INTO billing.batch_ad_minute (minute, ad_id, campaign_id, clicks, invalid_clicks, duplicates, strayed_copies, \
             device_type, country, region, ad_format) \
             SELECT minute - make_interval(days => $1), ad_id, campaign_id, clicks + 1, invalid_clicks, 0, 0, \
             device_type, country, region, ad_format FROM reports.ad_minute",
        );
        copied.bind(i32::try_from(days)?).execute(&self.pool).await?;
        sqlx::query(
            "INSERT INTO billing.batch_run SELECT DISTINCT (minute AT TIME ZONE 'UTC')::date, 1, 'draft', repeat('0', 64), \
             '{}'::text[], 0, 0, 0, 0, 0, 0, 0, 0, now() FROM billing.batch_ad_minute",
        )
        .execute(&self.pool)
        .await?;
        Ok(())
    }

    pub async fn reported_rows(&self) -> anyhow::Result<Vec<ReportedRow>> {
        let rows = sqlx::query(
            "SELECT (extract(epoch FROM minute) / 60)::bigint, ad_id, campaign_id, clicks, invalid_clicks, spend_micros, \
             cost_sum_micros, cost_count, user_sketch, device_type, country, region, ad_format FROM reports.ad_minute",
        );
        let row_of = |row: &sqlx::postgres::PgRow| {
            Ok(ReportedRow {
                minute: number(row, 0)?,
                ad_id: number(row, 1)?,
                campaign_id: number(row, 2)?,
                clicks: number(row, 3)?,
                invalid_clicks: number(row, 4)?,
                spend_micros: row.try_get(5)?,
                cost_sum_micros: row.try_get(6)?,
                cost_count: row.try_get(7)?,
                user_sketch: row.try_get(8)?,
                labels: [row.try_get(9)?, row.try_get(10)?, row.try_get(11)?, row.try_get(12)?],
            })
        };
        rows.fetch_all(&self.pool).await?.iter().map(row_of).collect()
    }

    /// Copies every row of `reports.ad_minute` to each of these numbers of minutes earlier, as if it had always been
    /// there: everything is rolled up again.
    pub async fn copy_rows_back(&self, minutes: &[u64]) -> anyhow::Result<()> {
        let minutes = minutes.iter().map(|back| i32::try_from(*back)).collect::<Result<Vec<_>, _>>()?;
        let mut transaction = self.pool.begin().await?;
        sqlx::query("UPDATE reports.rolled_up SET before = 'epoch'").execute(&mut *transaction).await?;
        sqlx::query(
            "INSERT INTO reports.ad_minute SELECT minute - make_interval(mins => back), ad_id, campaign_id, clicks, \
             invalid_clicks, spend_micros, revision, 'final', unique_users, user_sketch, cost_sum_micros, cost_count, ad_text, \
             campaign_text, device_type, country, region, ad_format FROM reports.ad_minute, unnest($1::integer[]) back",
        )
        .bind(minutes)
        .execute(&mut *transaction)
        .await?;
        transaction.commit().await?;
        Ok(())
    }

    /// Whether each hour that is complete is a part of the sums, and each day.
    pub async fn is_rolled_up(&self) -> anyhow::Result<bool> {
        let sql = "SELECT date_bin('1 hour', (SELECT min(minute) FROM reports.complete_before), 'epoch') = hours.before \
                   AND date_bin('1 day', hours.before, 'epoch') = days.before \
                   FROM reports.rolled_up hours, reports.rolled_up days WHERE hours.level = 'hour' AND days.level = 'day'";
        Ok(sqlx::query_scalar::<_, Option<bool>>(sql).fetch_one(&self.pool).await?.unwrap_or(false))
    }

    /// Makes the rows of a minute those of a version that kept no users. Everything is rolled up again.
    pub async fn forget_users(&self, minute: u64) -> anyhow::Result<()> {
        sqlx::query(
            "WITH again AS (UPDATE reports.rolled_up SET before = 'epoch') \
             UPDATE reports.ad_minute SET unique_users = NULL, user_sketch = NULL \
             WHERE minute = to_timestamp($1::bigint * 60)",
        )
        .bind(i64::try_from(minute)?)
        .execute(&self.pool)
        .await?;
        Ok(())
    }

    async fn one(&self, sql: &'static str) -> anyhow::Result<sqlx::postgres::PgRow> {
        sqlx::query(sql).fetch_one(&self.pool).await.with_context(|| format!("PostgreSQL did not answer: {sql}"))
    }
}

fn number(row: &sqlx::postgres::PgRow, column: usize) -> anyhow::Result<u64> {
    Ok(u64::try_from(row.try_get::<i64, _>(column)?)?)
}

/// What a year with a told clock needs.
impl Database {
    /// For a test's own questions.
    pub fn pool(&self) -> &PgPool {
        &self.pool
    }

    /// Terms without a cluster. Only the first campaign has a budget that can end.
    pub async fn found_campaigns(
        &self,
        campaigns: u64,
        advertisers: u64,
        price_micros: i64,
        first_budget_clicks: u64,
    ) -> anyhow::Result<()> {
        let terms = "INSERT INTO catalog.campaign_terms (campaign_id, revision, advertiser_id, name, currency,
                cost_per_click_micros, budget_micros, tolerance_micros, effective_from)
            SELECT id, id, 1 + id % $2, 'campaign ' || id, 'EUR', $3, CASE id WHEN 1 THEN $4 * $3 ELSE 1e15 END, 0, 'epoch'
            FROM generate_series(1, $1) id";
        let terms = sqlx::query(terms).bind(campaigns.cast_signed()).bind(advertisers.cast_signed()).bind(price_micros);
        terms.bind(first_budget_clicks.cast_signed()).execute(&self.pool).await?;
        Ok(())
    }

    pub async fn has_summed_day(&self, start_ms: u64) -> anyhow::Result<bool> {
        let is_summed = "SELECT before > to_timestamp($1::bigint / 1000) FROM reports.rolled_up WHERE level = 'day'";
        Ok(sqlx::query_scalar(is_summed).bind(start_ms.cast_signed()).fetch_one(&self.pool).await?)
    }

    /// These two ages go by PostgreSQL's clock.
    pub async fn let_a_day_pass(&self) -> anyhow::Result<()> {
        let older = "WITH kept AS (UPDATE reports.kept SET changed_at = changed_at - interval '1 day')
            UPDATE reports.day_file SET replaced_at = replaced_at - interval '1 day' WHERE replaced_at IS NOT NULL";
        sqlx::query(older).execute(&self.pool).await?;
        Ok(())
    }

    /// `is_full`: it also gives back the room of deleted rows.
    pub async fn vacuum(&self, is_full: bool) -> anyhow::Result<()> {
        sqlx::query(if is_full { "VACUUM FULL ANALYZE" } else { "VACUUM ANALYZE" }).execute(&self.pool).await?;
        Ok(())
    }

    /// Its rows, and its bytes with partitions and indexes.
    pub async fn size_of(&self, table: &str) -> anyhow::Result<(i64, i64)> {
        let size = format!(
            "SELECT count(*), (SELECT coalesce(sum(pg_total_relation_size(relid)), pg_total_relation_size('{table}'))::bigint
                FROM pg_partition_tree('{table}')) FROM {table}"
        );
        Ok(sqlx::query_as(sqlx::AssertSqlSafe(size)).fetch_one(&self.pool).await?)
    }

    pub async fn archived_bytes(&self) -> anyhow::Result<i64> {
        Ok(sqlx::query_scalar("SELECT sum(bytes)::bigint FROM billing.stored_file").fetch_one(&self.pool).await?)
    }

    /// The rows and bytes of each kind of report file, on the days that still have their minutes.
    pub async fn report_files(&self) -> anyhow::Result<Vec<(String, f64, f64)>> {
        let sizes = "SELECT kind, sum(rows)::float8, sum(bytes)::float8 FROM reports.day_file WHERE replaced_at IS NULL
            AND day IN (SELECT day FROM reports.day_file WHERE kind = 'ad_minute' AND replaced_at IS NULL) GROUP BY 1";
        Ok(sqlx::query_as(sizes).fetch_all(&self.pool).await?)
    }
}

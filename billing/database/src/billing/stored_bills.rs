//! Reads all that Raft groups take over from the bills, in one snapshot.
//!
//! It reads the accounts only of the days that a group may not hand over. Older days come as one total.

use std::collections::BTreeMap;

use clicktally_proto::account::{Amounts, DailyBudget, Line, LineTerms, Run};
use clicktally_proto::delivery::{Delivery, LocalDay};
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Currency, Micros};
use futures::TryStreamExt;
use sqlx::postgres::PgRow;
use sqlx::types::Json;
use sqlx::{PgConnection, Row};

use super::day_results::ArchivedTo;
use super::log_generation::IMPORTS;
use crate::column::{from_timestamp, to_currency};
use crate::connection::Database;
use crate::error::DatabaseError;

/// `$1` is the first recent day, and `$2` lists further days.
const DAYS: &str = "SELECT day - date '1970-01-01', is_billed, log_id, read_to FROM billing.accounted_day
    WHERE day >= date '1970-01-01' + $1 OR NOT is_billed OR day = ANY (ARRAY(SELECT date '1970-01-01' + unnest($2::integer[])))";

/// A day that has expired can never be billed, so it does not stay open.
const OPEN_DAY: &str = "WITH unbilled AS MATERIALIZED (
        TABLE billing.archived_day EXCEPT SELECT day FROM billing.accounted_day WHERE is_billed
        EXCEPT SELECT day FROM billing.expired_day)
    SELECT least((SELECT coalesce(max(day) + 1, date '1970-01-01') FROM billing.accounted_day WHERE is_billed), (
        SELECT min(day) FROM unbilled WHERE EXISTS (
            SELECT FROM billing.archive_manifest WHERE event_days @> ARRAY[day] AND stream = 'clicks' AND log_generation <> $1)
    )) - date '1970-01-01'";

const TOTALS: &str = "SELECT campaign_id, currency::text,
        least(billed_micros, 9223372036854775807)::bigint AS billed_micros,
        least(gross_micros, 9223372036854775807)::bigint AS gross_micros,
        least(late_micros, 9223372036854775807)::bigint AS late_micros,
        least(given_back_micros, 9223372036854775807)::bigint AS given_back_micros,
        least(given_back_clicks, 9223372036854775807)::bigint AS given_back_clicks
    FROM billing.account_total";

/// The accounts of the days in `$1`. A recent account without lines comes with what [`derived_lines`] needs.
const ACCOUNTS: &str = "SELECT day - date '1970-01-01' AS day, campaign_id, currency::text, billed_micros, gross_micros, late_micros,
        given_back_micros, given_back_clicks, lines, derived.*
    FROM billing.day_account account LEFT JOIN billing.billed_lines USING (day, campaign_id, currency) LEFT JOIN LATERAL (
        SELECT effective_from, budget_micros, cost_per_click_micros, delivery, (
            SELECT coalesce(jsonb_agg(jsonb_build_array(local_day, amount_micros) ORDER BY local_day), '[]')
            FROM billing.batch_local_day part
            WHERE (part.day, part.campaign_id, part.currency) = (account.day, account.campaign_id, account.currency)) AS local_days
        FROM billing.batch_campaign_day result
            JOIN catalog.campaign_terms terms ON (terms.campaign_id, revision) = (result.campaign_id, terms_revision)
        WHERE lines IS NULL AND account.day >= date '1970-01-01' + $2
            AND (result.day, result.campaign_id, result.currency) = (account.day, account.campaign_id, account.currency)
        ORDER BY amount_micros > 0 DESC, revision DESC LIMIT 1) derived ON true
    WHERE day = ANY (ARRAY(SELECT date '1970-01-01' + unnest($1::integer[])))";

const IMPORTED: &str = "SELECT campaign_id, currency::text, lines, coalesce(is_billed AND import_id <= newest_import, false) AS is_billed
    FROM billing.imported_lines LEFT JOIN billing.accounted_day USING (day) WHERE day NOT IN (TABLE billing.expired_day)";

/// The local days that may share a daily budget with imports before the day `$1`.
const LOCAL_DAYS: &str = "SELECT campaign_id, currency::text, local_day, least(sum(amount_micros), 9223372036854775807)::bigint AS micros
    FROM billing.batch_local_day JOIN billing.accounted_day USING (day)
    WHERE is_billed AND day = ANY (ARRAY(
        SELECT DISTINCT day + step FROM (SELECT DISTINCT day FROM billing.imported_lines WHERE day < date '1970-01-01' + $1) old,
            generate_series(-2, 2) AS step))
    GROUP BY 1, 2, 3";

/// The newest run of a day.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredDay {
    /// This run or an earlier one is final, or was computed after the day's windows were final.
    pub is_billed: bool,
    /// `None` for a run of release 0.4.0 or earlier that has no stored files of a topic.
    pub read_to: Option<ArchivedTo>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredCampaign {
    /// The sum of all days that have a run.
    pub total: Amounts,
    /// Its part on each of [`StoredBills::days`].
    pub days: BTreeMap<u32, Amounts>,
    /// The lines of those days, as far as they are kept, each with what it bills. They are in no order.
    pub lines: Vec<(Line, Micros)>,
    /// The lines of imported clicks in no order, each with whether the bill of its day includes it.
    pub imported: Vec<(Line, bool)>,
    /// What is billed on the local days around the imports that are not recent.
    pub local_days: BTreeMap<LocalDay, Micros>,
}

/// All days are numbered from 1970-01-01.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredBills {
    /// The first of the recent days.
    pub first_day: u32,
    /// Every earlier day with archived clicks of a topic is billed.
    pub open_day: u32,
    /// The runs of the recent days, of the days that were asked for, and of those that do not count as billed.
    pub days: BTreeMap<u32, StoredDay>,
    pub campaigns: BTreeMap<(CampaignId, Currency), StoredCampaign>,
}

/// Changes with each run, each finalisation and each change of the imported lines.
#[clicktally_proto::boxed]
pub async fn bills_version(database: &Database) -> Result<i64, DatabaseError> {
    Ok(sqlx::query_scalar("SELECT version FROM billing.accounts_version").fetch_one(database.pool()).await?)
}

/// `older_days`: the days before `first_day` that a group may not hand over. Later days may be listed too.
#[clicktally_proto::boxed]
pub async fn stored_bills(
    database: &Database,
    first_day: u32,
    older_days: &[u32],
) -> Result<StoredBills, DatabaseError> {
    let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL jit = off";
    let mut t = database.pool().begin_with(begin).await?;
    let open_day: i32 = sqlx::query_scalar(OPEN_DAY).bind(IMPORTS.cast_signed()).fetch_one(&mut *t).await?;
    let mut bills = StoredBills { first_day, open_day: open_day.cast_unsigned(), ..StoredBills::default() };
    let older_days = Vec::from_iter(older_days.iter().map(|day| day.cast_signed()));
    let days = sqlx::query_as::<_, (i32, bool, Option<String>, Option<Vec<i64>>)>(DAYS);
    for (day, is_billed, log_id, offsets) in
        days.bind(first_day.cast_signed()).bind(older_days).fetch_all(&mut *t).await?
    {
        let read_to = offsets.map(|offsets| ArchivedTo { log_id, offsets });
        bills.days.insert(day.cast_unsigned(), StoredDay { is_billed, read_to });
    }
    for row in sqlx::query(TOTALS).fetch_all(&mut *t).await? {
        bills.campaign_of(&row)?.total = amounts_of(&row)?;
    }
    bills.read_accounts(&mut t).await?;
    bills.read_imports(&mut t).await?;
    t.commit().await?;
    Ok(bills)
}

impl StoredBills {
    fn campaign_of(&mut self, row: &PgRow) -> Result<&mut StoredCampaign, DatabaseError> {
        let campaign_id = row.try_get::<i64, _>("campaign_id")?.cast_unsigned();
        Ok(self.campaigns.entry((campaign_id, to_currency(row.try_get("currency")?)?)).or_default())
    }

    async fn read_accounts(&mut self, t: &mut PgConnection) -> Result<(), DatabaseError> {
        let days = Vec::from_iter(self.days.keys().map(|day| day.cast_signed()));
        let mut rows = sqlx::query(ACCOUNTS).bind(days).bind(self.first_day.cast_signed()).fetch(t);
        while let Some(row) = rows.try_next().await? {
            let (day, amounts) = (row.try_get::<i32, _>("day")?.cast_unsigned(), amounts_of(&row)?);
            let campaign = self.campaign_of(&row)?;
            campaign.days.insert(day, amounts);
            campaign.lines.extend(match row.try_get::<Option<Json<Vec<(Line, Micros)>>>, _>("lines")? {
                Some(Json(lines)) => lines,
                None => derived_lines(&row, day, amounts)?,
            });
        }
        Ok(())
    }

    async fn read_imports(&mut self, t: &mut PgConnection) -> Result<(), DatabaseError> {
        for row in sqlx::query(IMPORTED).fetch_all(&mut *t).await? {
            let Json(lines): Json<Vec<Line>> = row.try_get("lines")?;
            let is_billed: bool = row.try_get("is_billed")?;
            self.campaign_of(&row)?.imported.extend(lines.into_iter().map(|line| (line, is_billed)));
        }
        for row in sqlx::query(LOCAL_DAYS).bind(self.first_day.cast_signed()).fetch_all(t).await? {
            let local_day = LocalDay(row.try_get::<i32, _>("local_day")?.cast_unsigned());
            self.campaign_of(&row)?.local_days.insert(local_day, row.try_get("micros")?);
        }
        Ok(())
    }
}

fn amounts_of(row: &PgRow) -> Result<Amounts, DatabaseError> {
    Ok(Amounts {
        billed_micros: row.try_get("billed_micros")?,
        gross_micros: row.try_get("gross_micros")?,
        late_micros: row.try_get("late_micros")?,
        given_back_micros: row.try_get("given_back_micros")?,
        given_back_clicks: row.try_get("given_back_clicks")?,
    })
}

/// The lines of a run that has stored none: one for what each local day is billed, and one for the rest. They all have
/// the last terms under which the day has billed something.
fn derived_lines(row: &PgRow, day: u32, amounts: Amounts) -> Result<Vec<(Line, Micros)>, DatabaseError> {
    let Some(Json(local_days)) = row.try_get::<Option<Json<Vec<(u32, Micros)>>>, _>("local_days")? else {
        return Ok(Vec::new());
    };
    let from_ms = from_timestamp(row.try_get("effective_from")?)?;
    let budget_micros: Micros = row.try_get("budget_micros")?;
    let price_micros: Micros = row.try_get("cost_per_click_micros")?;
    let delivery = row.try_get::<Option<Json<Delivery>>, _>("delivery")?.map(|delivery| delivery.0);
    let first_minute = Minute::of(u64::from(day) * DAY_MS);
    let line = |daily: Option<DailyBudget>, micros: Micros, free_micros: Micros| {
        let minute = daily.map_or(first_minute, |daily| daily.midnight.max(first_minute));
        let mut line = Line { day, terms: LineTerms { from_ms, budget_micros, daily }, runs: Vec::new(), free_micros };
        line.add(Run { minute, ad_id: 0, price_micros: price_micros.min(micros).max(1), is_mixed: true, micros });
        (line, micros)
    };
    let mut rest_micros = amounts.billed_micros;
    let mut lines = Vec::new();
    for (local_day, micros) in local_days {
        let day = LocalDay(local_day);
        let midnight = delivery.as_ref().map_or(first_minute, |delivery| delivery.local_time.begins(day));
        let budget_micros = delivery.as_ref().and_then(|delivery| delivery.daily_budget_micros).unwrap_or(Micros::MAX);
        lines.push(line(Some(DailyBudget { day, midnight, budget_micros }), micros, 0));
        rest_micros = rest_micros.saturating_sub(micros).max(0);
    }
    lines.push(line(None, rest_micros, (amounts.gross_micros - amounts.billed_micros).max(0)));
    lines.retain(|(line, _)| line.gross_micros() > 0);
    Ok(lines)
}

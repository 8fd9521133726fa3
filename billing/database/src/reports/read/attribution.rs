//! An advertiser's attributed conversions over a range of days, beside the cost of its clicks.
//!
//! Promises: an answer is made of one state of PostgreSQL. Sums saturate at 2^63 - 1, as those of other reports do.

use crate::reports::ReportStore;
use crate::reports::files::{Kind, Selection, cold_days, lend};
use std::collections::BTreeMap;
use std::ops::Range;

use chrono::NaiveDate;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::AdvertiserId;
use futures::TryStreamExt;
use serde::Serialize;
use sqlx::types::Json;
use sqlx::{AssertSqlSafe, FromRow};

use crate::attribution::{CreditRow, PathRow, RowKind, Tuples, read_rows};
use crate::column::to_bigint;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::reports::kept::kept_in;

const LISTED_GOALS_MAX: i64 = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttributionQuestion {
    pub advertiser_id: AdvertiserId,
    pub days: Range<Day>,
    /// The conversion goal to report; empty for all conversions.
    pub goal: String,
    pub models: Vec<&'static str>,
    pub by_ad: bool,
    /// The `key` of the last row of the previous page; empty for the first page.
    pub after: Vec<i64>,
    pub rows_max: u32,
}

#[derive(Debug, Clone, Default)]
pub struct AttributionPage {
    pub rows: Vec<CreditSums>,
    /// The totals of the whole range, independent of the page.
    pub totals: Vec<ConversionSums>,
    /// The goals with the most conversions in the range, whatever the filter.
    pub goals: Vec<String>,
    pub progress: AttributionProgress,
}

/// What one model gives a campaign, or an ad of it.
#[derive(Debug, Clone, Default, PartialEq, Eq, FromRow)]
pub struct CreditSums {
    /// The sort key: campaign, ad, model.
    pub key: Vec<i64>,
    pub model: String,
    pub campaign: String,
    /// The campaign's name. This field and `currency` are `None` if the campaign now belongs to another advertiser.
    pub campaign_name: Option<String>,
    pub currency: Option<String>,
    /// The ad's id. `None` unless the report is by ad, and for the credits of a day whose credits by ad are lost.
    pub ad: Option<String>,
    pub conversions_micros: i64,
    pub value_currencies: Vec<String>,
    /// The conversion values, one for each of `value_currencies`.
    pub values_micros: Vec<i64>,
    pub clicks: i64,
    pub cost_micros: i64,
    /// False while a run has counted clicks that the reports lack, such as imported ones.
    pub is_cost_known: bool,
}

/// The conversion totals in one currency. The row with an empty currency holds the number of conversions.
#[derive(Debug, Clone, Default, PartialEq, Eq, FromRow)]
pub struct ConversionSums {
    pub currency: String,
    pub conversions: i64,
    pub value_micros: i64,
    pub unattributed_conversions: i64,
    pub unattributed_value_micros: i64,
    /// The longest attribution window with which any day of the range was computed.
    pub window_days: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, FromRow)]
pub struct AttributionProgress {
    /// The first day that attribution has not reached. `None` before the first run.
    pub attributed_before: Option<NaiveDate>,
    /// The sum of the revisions of the range's days.
    pub revision: i64,
    pub is_restated: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, FromRow)]
pub struct CommonPath {
    /// Oldest click first.
    pub campaigns: Vec<String>,
    pub campaign_names: Vec<Option<String>>,
    pub conversions: i64,
}

const PROGRESS: &str = "
    SELECT (TABLE billing.attributed_before) AS attributed_before, coalesce(sum(revision), 0)::bigint AS revision,
        coalesce(max(revision) > 1, false) AS is_restated
    FROM billing.attribution_day WHERE day >= $1 AND day < $2";

const GOALS: &str = "
    SELECT goal FROM billing.attribution_goal_total WHERE advertiser_id = $1 AND day >= $2 AND day < $3
    GROUP BY 1 ORDER BY sum(conversions) DESC, 1 LIMIT $4";

const TOTALS: &str = "
    SELECT currency::text, sum(conversions)::bigint AS conversions,
        least(sum(value_micros), 9223372036854775807)::bigint AS value_micros,
        sum(unattributed_conversions)::bigint AS unattributed_conversions,
        least(sum(unattributed_value_micros), 9223372036854775807)::bigint AS unattributed_value_micros,
        max(window_days) AS window_days
    FROM (SELECT *, ''::text AS goal FROM billing.attribution_total UNION ALL TABLE billing.attribution_goal_total) stored
    WHERE advertiser_id = $1 AND day >= $2 AND day < $3 AND goal = $4 GROUP BY 1 ORDER BY 1";

/// The arrays of days and campaigns let the index of the sums skip other advertisers. `$9` holds per-ad rows read from
/// files, which replace the per-campaign sums of their days.
const CREDITS: &str = "
    WITH own AS (SELECT campaign_id, name, currency FROM catalog.campaign WHERE advertiser_id = $1),
    part AS (
        SELECT campaign_id, CASE WHEN $5 THEN ad_id ELSE 0 END AS ad_id, model::text, currency::text,
            sum(conversions_micros) AS conversions_micros, sum(value_micros) AS value_micros, 0 AS clicks, 0 AS cost_micros
        FROM (
            SELECT * FROM (SELECT *, ''::text AS goal FROM billing.attribution_credit
                UNION ALL TABLE billing.attribution_goal_credit) stored
            WHERE advertiser_id = $1 AND day >= $2 AND day < $3 AND goal = $8 AND model = ANY ($4)
                AND NOT ($5 AND day IN (SELECT day FROM billing.uncopied_attribution_file
                    WHERE day >= $2 AND day < $3 AND kind = 'credit' AND $1 BETWEEN first_id AND last_id))
            UNION ALL SELECT * FROM jsonb_populate_recordset(NULL::billing.attribution_goal_credit, $9)) credits
        GROUP BY 1, 2, 3, 4
        UNION ALL
        SELECT campaign_id, ad_id, model, '', 0, 0, clicks, cost_micros FROM unnest($4) model, (
            SELECT campaign_id, ad_id, sum(clicks) AS clicks, sum(cost_micros) AS cost_micros
            FROM {cost} WHERE campaign_id = ANY (ARRAY(SELECT campaign_id FROM own)) AND begins = ANY (ARRAY(
                SELECT ($2 + later)::timestamp AT TIME ZONE 'UTC' FROM billing.attributed_before,
                    generate_series(0, least($3, coalesce(day, $2)) - $2 - 1) later))
            GROUP BY 1, 2) cost
        WHERE clicks > 0 OR cost_micros <> 0),
    page AS (
        SELECT ARRAY[campaign_id, ad_id, array_position($4, model)] AS key, campaign_id, ad_id, model,
            sum(conversions_micros)::bigint AS conversions_micros,
            coalesce(array_agg(currency ORDER BY currency) FILTER (WHERE value_micros > 0), '{}') AS value_currencies,
            coalesce(array_agg(least(value_micros, 9223372036854775807)::bigint ORDER BY currency)
                FILTER (WHERE value_micros > 0), '{}') AS values_micros,
            sum(clicks)::bigint AS clicks, least(sum(cost_micros), 9223372036854775807)::bigint AS cost_micros
        FROM part WHERE ARRAY[campaign_id, ad_id, array_position($4, model)] > $6
        GROUP BY campaign_id, ad_id, model ORDER BY 1 LIMIT $7),
    incomplete AS (
        SELECT campaign_id FROM billing.batch_campaign_day run
        WHERE advertiser_id = $1 AND day = ANY (ARRAY(
            SELECT day FROM billing.batch_run WHERE day >= $2 AND day < $3 EXCEPT SELECT day FROM reports.billed_day))
        GROUP BY campaign_id, day HAVING sum(clicks) > (SELECT coalesce(sum(clicks), 0) FROM catalog.campaign_cost
            WHERE campaign_id = run.campaign_id AND begins = day::timestamp AT TIME ZONE 'UTC'))
    SELECT page.*, campaign_id NOT IN (TABLE incomplete) AS is_cost_known,
        catalog.written(campaign_id) AS campaign, nullif(name, '') AS campaign_name, currency::text,
        CASE WHEN $5 AND ad_id >= 0 THEN catalog.written(ad_id) END AS ad
    FROM page LEFT JOIN own USING (campaign_id) ORDER BY key";

const PATHS: &str = "
    WITH own AS MATERIALIZED (SELECT campaign_id, name FROM catalog.campaign WHERE advertiser_id = $1)
    SELECT array_agg(catalog.written(campaign_id) ORDER BY place) AS campaigns,
        array_agg(nullif(name, '') ORDER BY place) AS campaign_names, conversions
    FROM (SELECT campaign_ids, sum(conversions)::bigint AS conversions
            FROM (SELECT campaign_ids, conversions FROM (SELECT *, ''::text AS goal FROM billing.attribution_path
                    UNION ALL TABLE billing.attribution_goal_path) stored
                WHERE advertiser_id = $1 AND day >= $2 AND day < $3 AND goal = $5
                UNION ALL SELECT key::bigint[], value::bigint FROM jsonb_each_text($6)) paths
            GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT $4) common
        CROSS JOIN unnest(campaign_ids) WITH ORDINALITY AS step (campaign_id, place) LEFT JOIN own USING (campaign_id)
    GROUP BY campaign_ids, conversions ORDER BY conversions DESC, campaign_ids";

/// A credit read from files. It is passed to SQL as JSON, so its field names must match the table's columns.
#[derive(Default, Serialize)]
struct AdCredit {
    campaign_id: u64,
    ad_id: u64,
    model: &'static str,
    currency: String,
    conversions_micros: i64,
    value_micros: i64,
}

/// Sums the rows of files over their days. It keeps only the keys that may be on the page.
async fn page_of_files(mut files: Tuples<'_>, question: &AttributionQuestion) -> Result<Vec<AdCredit>, DatabaseError> {
    let mut page: BTreeMap<[i64; 3], Vec<AdCredit>> = BTreeMap::new();
    while let Some(tuples) = files.try_next().await? {
        for row in CreditRow::each_in(&tuples).filter(|row| row.goal == question.goal) {
            let CreditRow { campaign_id, ad_id, .. } = row;
            let Some((position, &model)) = (1..).zip(&question.models).find(|(_, model)| **model == row.model) else {
                continue;
            };
            let key = [campaign_id.cast_signed(), ad_id.cast_signed(), position];
            if key[..] <= question.after[..] {
                continue;
            }
            let sums = page.entry(key).or_default();
            let place = sums.iter().position(|sum| sum.currency == row.currency).unwrap_or(sums.len());
            if place == sums.len() {
                sums.push(AdCredit { campaign_id, ad_id, model, currency: row.currency.into(), ..AdCredit::default() });
            }
            sums[place].conversions_micros += row.conversions_micros;
            sums[place].value_micros = sums[place].value_micros.saturating_add(row.value_micros);
            if page.len() > question.rows_max as usize {
                page.pop_last();
            }
        }
        tokio::task::yield_now().await;
    }
    Ok(page.into_values().flatten().collect())
}

/// A campaign or ad with clicks has a row even if it has earned nothing.
///
/// # Errors
/// `Expired` if the cost of the first day is no longer kept; `Sql`; `OutOfRange`; `Archive`; `DayFileLost`.
#[clicktally_proto::boxed]
pub async fn attribution_page(
    reports: &ReportStore,
    question: &AttributionQuestion,
) -> Result<AttributionPage, DatabaseError> {
    let advertiser = to_bigint(question.advertiser_id, "advertiser id")?;
    let (from, to) = (question.days.start.date(), question.days.end.date());
    let mut t = reports.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
    // The planner overestimates the views of cost, and would compile the query for longer than it runs.
    sqlx::query("SET LOCAL jit = off").execute(&mut *t).await?;
    kept_in(&mut t).await?.require_sums(Minute::of(question.days.start.start_ms()))?;
    let progress = sqlx::query_as(PROGRESS).bind(from).bind(to).fetch_one(&mut *t).await?;
    let totals =
        sqlx::query_as(TOTALS).bind(advertiser).bind(from).bind(to).bind(&question.goal).fetch_all(&mut *t).await?;
    let goals = sqlx::query_scalar(GOALS)
        .bind(advertiser)
        .bind(from)
        .bind(to)
        .bind(LISTED_GOALS_MAX)
        .fetch_all(&mut *t)
        .await?;
    let minutes = Minute::of(question.days.start.start_ms())..Minute::of(question.days.end.start_ms());
    let cold = if question.by_ad { cold_days(&mut t, &minutes).await? } else { Vec::new() };
    if !cold.is_empty() {
        let own = sqlx::query_scalar("SELECT catalog.campaigns_of($1)").bind(advertiser).fetch_all(&mut *t).await?;
        let own = Vec::from_iter(own.into_iter().map(i64::cast_unsigned));
        let selection = Selection::of(&mut t, reports, &cold, &[minutes], (Some(&own), None)).await?;
        lend(&mut t, reports, Kind::Day, &selection).await?;
    }
    let mut of_files = Vec::new();
    if question.by_ad {
        let files = read_rows(&mut t, reports, RowKind::Credit, from..to, Some(advertiser), Some(&question.goal));
        of_files = page_of_files(files.await?, question).await?;
    }
    let cost = if question.by_ad { "catalog.ad_cost" } else { "catalog.campaign_cost" };
    let rows = sqlx::query_as(AssertSqlSafe(CREDITS.replace("{cost}", cost)))
        .bind(advertiser)
        .bind(from)
        .bind(to)
        .bind(&question.models)
        .bind(question.by_ad)
        .bind(&question.after)
        .bind(i64::from(question.rows_max))
        .bind(&question.goal)
        .bind(Json(of_files))
        .fetch_all(&mut *t)
        .await?;
    t.commit().await?;
    Ok(AttributionPage { rows, totals, goals, progress })
}

/// An advertiser's conversion paths, most common first. Each day stores only its most common paths, so rare paths are
/// undercounted. An empty `goal` selects all conversions.
///
/// # Errors
/// `Sql`; `OutOfRange`; `Archive`; `DayFileLost`.
#[clicktally_proto::boxed]
pub async fn common_paths(
    reports: &ReportStore,
    advertiser: AdvertiserId,
    days: Range<Day>,
    goal: &str,
    paths_max: u32,
) -> Result<Vec<CommonPath>, DatabaseError> {
    let advertiser = to_bigint(advertiser, "advertiser id")?;
    let days = days.start.date()..days.end.date();
    let mut t = reports.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
    let mut files = read_rows(&mut t, reports, RowKind::Path, days.clone(), Some(advertiser), Some(goal)).await?;
    let mut of_files: BTreeMap<String, i64> = BTreeMap::new();
    while let Some(tuples) = files.try_next().await? {
        for row in PathRow::each_in(&tuples).filter(|row| row.goal == goal) {
            *of_files.entry(row.campaign_ids.to_owned()).or_default() += row.conversions;
        }
    }
    let paths = sqlx::query_as(PATHS).bind(advertiser).bind(days.start).bind(days.end).bind(i64::from(paths_max));
    let paths = paths.bind(goal).bind(Json(of_files)).fetch_all(&mut *t).await?;
    t.commit().await?;
    Ok(paths)
}

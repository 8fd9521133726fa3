//! An advertiser's attributed conversions over a range of days, beside the cost of its clicks.
//!
//! Promises: an answer is made of one state of PostgreSQL. Sums saturate at 2^63 - 1, as those of other reports do.

use super::cold::{Kind, Selection, cold_days, lend};
use std::ops::Range;

use chrono::NaiveDate;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::AdvertiserId;
use sqlx::{AssertSqlSafe, FromRow};

use super::kept::kept_in;
use crate::column::to_bigint;
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

const LISTED_GOALS_MAX: i64 = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttributionQuestion {
    pub advertiser_id: AdvertiserId,
    pub days: Range<Day>,
    /// Empty for all conversions together.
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
    /// Over the whole range, whatever the page.
    pub totals: Vec<ConversionSums>,
    /// The goals with the most conversions in the range, whatever the filter.
    pub goals: Vec<String>,
    pub progress: AttributionProgress,
}

/// What one model gives a campaign, or an ad of it.
#[derive(Debug, Clone, Default, PartialEq, Eq, FromRow)]
pub struct CreditSums {
    /// Rows are in its order: campaign, ad, model.
    pub key: Vec<i64>,
    pub model: String,
    pub campaign: String,
    /// It and `currency` are `None` if the campaign belongs to another advertiser now.
    pub campaign_name: Option<String>,
    pub currency: Option<String>,
    pub ad: Option<String>,
    pub conversions_micros: i64,
    pub value_currencies: Vec<String>,
    /// One for each of `value_currencies`.
    pub values_micros: Vec<i64>,
    pub clicks: i64,
    pub cost_micros: i64,
}

/// The value in one currency. The sums with an empty currency count the conversions.
#[derive(Debug, Clone, Default, PartialEq, Eq, FromRow)]
pub struct ConversionSums {
    pub currency: String,
    pub conversions: i64,
    pub value_micros: i64,
    pub unattributed_conversions: i64,
    pub unattributed_value_micros: i64,
    /// The longest that a day was computed with.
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

/// The arrays of days and campaigns let the index of the sums skip other advertisers.
const CREDITS: &str = "
    WITH own AS (SELECT campaign_id, name, currency FROM catalog.campaign WHERE advertiser_id = $1),
    part AS (
        SELECT campaign_id, CASE WHEN $5 THEN ad_id ELSE 0 END AS ad_id, model::text, currency::text,
            sum(conversions_micros) AS conversions_micros, sum(value_micros) AS value_micros, 0 AS clicks, 0 AS cost_micros
        FROM (SELECT *, ''::text AS goal FROM billing.attribution_credit UNION ALL TABLE billing.attribution_goal_credit) stored
        WHERE advertiser_id = $1 AND day >= $2 AND day < $3 AND goal = $8 AND model = ANY ($4)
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
        GROUP BY campaign_id, ad_id, model ORDER BY 1 LIMIT $7)
    SELECT page.*, catalog.written(campaign_id) AS campaign, nullif(name, '') AS campaign_name, currency::text,
        CASE WHEN $5 THEN catalog.written(ad_id) END AS ad
    FROM page LEFT JOIN own USING (campaign_id) ORDER BY key";

const PATHS: &str = "
    WITH own AS MATERIALIZED (SELECT campaign_id, name FROM catalog.campaign WHERE advertiser_id = $1)
    SELECT array_agg(catalog.written(campaign_id) ORDER BY place) AS campaigns,
        array_agg(nullif(name, '') ORDER BY place) AS campaign_names, conversions
    FROM (SELECT campaign_ids, sum(conversions)::bigint AS conversions
            FROM (SELECT *, ''::text AS goal FROM billing.attribution_path UNION ALL TABLE billing.attribution_goal_path) stored
            WHERE advertiser_id = $1 AND day >= $2 AND day < $3 AND goal = $5 GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT $4) common
        CROSS JOIN unnest(campaign_ids) WITH ORDINALITY AS step (campaign_id, place) LEFT JOIN own USING (campaign_id)
    GROUP BY campaign_ids, conversions ORDER BY conversions DESC, campaign_ids";

/// A campaign or ad with clicks has a row even if it has earned nothing.
///
/// # Errors
/// `Expired` if the cost of the first day is no longer kept; `Sql`; `OutOfRange`.
pub async fn attribution_page(
    database: &Database,
    question: &AttributionQuestion,
) -> Result<AttributionPage, DatabaseError> {
    let advertiser = to_bigint(question.advertiser_id, "advertiser id")?;
    let (from, to) = (question.days.start.date(), question.days.end.date());
    let mut t = database.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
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
        let selection = Selection::of(&mut t, database, &cold, &[minutes], (Some(&own), None)).await?;
        lend(&mut t, database, Kind::Day, &selection).await?;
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
        .fetch_all(&mut *t)
        .await?;
    t.commit().await?;
    Ok(AttributionPage { rows, totals, goals, progress })
}

/// The most common first. Each day keeps only its most common paths, so rare ones are counted too low. An empty
/// `goal` selects all conversions.
///
/// # Errors
/// `Sql`; `OutOfRange`.
pub async fn common_paths(
    database: &Database,
    advertiser: AdvertiserId,
    days: Range<Day>,
    goal: &str,
    paths_max: u32,
) -> Result<Vec<CommonPath>, DatabaseError> {
    let paths = sqlx::query_as(PATHS).bind(to_bigint(advertiser, "advertiser id")?);
    let paths = paths.bind(days.start.date()).bind(days.end.date()).bind(i64::from(paths_max)).bind(goal);
    Ok(paths.fetch_all(database.pool()).await?)
}

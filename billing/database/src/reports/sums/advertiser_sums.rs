//! Writes `reports.advertiser_hour`: the sums by hour over a large advertiser's campaigns in one currency.
//!
//! Promises: from its `summed_since` on, the rows of a set equal the sums of its campaigns in `reports.campaign_hour`,
//! except in the hours of `reports.unsummed_hour`. Triggers add an hour to that table whenever its rows change.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use clicktally_proto::counts::cell_counts::CostSum;
use futures::TryStreamExt;
use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Connection, PgConnection, Row};

use crate::column::from_bigint;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};
use crate::reports::rules::report_counts::{Billed, ReportCounts, Users};
use crate::row_stream::yielding;

/// Minimum number of campaigns in a set. Fewer campaigns are quick to read one by one, and get no sums.
pub(crate) const SET_CAMPAIGNS_MIN: u8 = 10;
/// Sums that are held and written at once. Each has a sketch of some kilobytes.
const SETS_AT_ONCE: usize = 1_024;

/// The columns that [`counts_of`] reads. The sums of campaigns and of advertisers both have them.
pub(crate) const COUNTS: &str =
    "clicks, invalid_clicks, sophisticated_clicks, spend_micros, cost_sum_micros, cost_count,
    unbilled_micros, given_away_micros, revision, user_sketch";

/// Updates the sets from the catalogue. A changed set keeps its sums after the last hour in which a campaign that
/// joined or left has rows. So adding a new campaign invalidates no sums.
const FOLLOW_CATALOGUE: &str = "WITH wanted AS (
        SELECT advertiser_id, currency, array_agg(campaign_id ORDER BY campaign_id) AS campaign_ids
        FROM catalog.campaign GROUP BY 1, 2 HAVING count(*) >= $1),
    dropped AS (
        DELETE FROM reports.campaign_set
        WHERE (advertiser_id, currency) NOT IN (SELECT advertiser_id, currency FROM wanted) RETURNING set_id),
    dropped_sums AS (DELETE FROM reports.advertiser_hour WHERE set_id = ANY (ARRAY(TABLE dropped)))
    INSERT INTO reports.campaign_set (advertiser_id, currency, campaign_ids, summed_since)
    SELECT advertiser_id, currency, wanted.campaign_ids, greatest('epoch', stored.summed_since, (
        SELECT max((SELECT max(begins AT TIME ZONE 'UTC') FROM reports.campaign_hour WHERE campaign_id = id))
            AT TIME ZONE 'UTC' + interval '1 hour'
        FROM (SELECT id FROM unnest(wanted.campaign_ids || stored.campaign_ids) id GROUP BY id HAVING count(*) = 1) moved))
    FROM wanted LEFT JOIN reports.campaign_set stored USING (advertiser_id, currency)
    WHERE wanted.campaign_ids IS DISTINCT FROM stored.campaign_ids
    ON CONFLICT (advertiser_id, currency)
        DO UPDATE SET campaign_ids = excluded.campaign_ids, summed_since = excluded.summed_since";

/// Takes the newest changed hour, for all sets. A change that commits after this statement marks the hour again.
const TAKE_CHANGED: &str = "WITH taken AS (
        DELETE FROM reports.unsummed_hour WHERE begins = (SELECT max(begins) FROM reports.unsummed_hour) RETURNING begins)
    SELECT begins, ARRAY(SELECT set_id FROM reports.campaign_set) FROM taken LIMIT 1";

/// Takes the newest hour that some sets lack, for those sets.
const TAKE_MISSING: &str = "WITH missing AS (
        SELECT coalesce(max(begins), 'epoch') AS begins FROM reports.campaign_hour
        WHERE begins < (SELECT max(summed_since) FROM reports.campaign_set)),
    taken AS (
        UPDATE reports.campaign_set SET summed_since = begins FROM missing WHERE summed_since > begins RETURNING begins, set_id)
    SELECT begins, array_agg(set_id) FROM taken GROUP BY begins";

/// Groups the campaigns by their current owners and currencies. It reads the whole catalogue.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn group_campaigns(session: &mut LockSession) -> Result<(), DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::RollUps, "no set changes while it is summed");
    sqlx::query(FOLLOW_CATALOGUE).bind(i32::from(SET_CAMPAIGNS_MIN)).execute(session.connection()).await?;
    Ok(())
}

/// Sums one hour that has changed or is missing, the newest first. Returns `false` if none is left.
///
/// # Errors
/// `Sql`; `OutOfRange` for a damaged sketch.
#[clicktally_proto::boxed]
pub async fn sum_advertisers_next(session: &mut LockSession) -> Result<bool, DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::RollUps, "the sums have one writer");
    let mut transaction = session.connection().begin().await?;
    let t = &mut *transaction;
    let mut next: Option<(DateTime<Utc>, Vec<i64>)> = sqlx::query_as(TAKE_CHANGED).fetch_optional(&mut *t).await?;
    let is_for_all_sets = next.is_some();
    if is_for_all_sets {
        // PostgreSQL's statistics do not cover a new hour yet, so it might choose a nested loop over all rows and
        // campaigns.
        sqlx::raw_sql("SET LOCAL enable_nestloop = off; SET LOCAL jit = off").execute(&mut *t).await?;
    } else {
        next = sqlx::query_as(TAKE_MISSING).fetch_optional(&mut *t).await?;
    }
    if let Some((hour, sets)) = &next {
        for sets in sets.chunks(SETS_AT_ONCE) {
            let outdated = sqlx::query("DELETE FROM reports.advertiser_hour WHERE begins = $1 AND set_id = ANY ($2)");
            outdated.bind(hour).bind(sets).execute(&mut *t).await?;
            let sums = sums_of(t, *hour, sets, is_for_all_sets).await?;
            insert(t, *hour, &sums).await?;
        }
    }
    transaction.commit().await?;
    Ok(next.is_some())
}

/// Sums the hour for each set. With `scans_hour` it scans the whole hour, which is quicker than looking up most
/// campaigns one by one.
async fn sums_of(
    t: &mut PgConnection,
    hour: DateTime<Utc>,
    sets: &[i64],
    scans_hour: bool,
) -> Result<BTreeMap<i64, ReportCounts>, DatabaseError> {
    let fence = if scans_hour { "" } else { "OFFSET 0" };
    let of_campaigns = format!(
        "SELECT set_id, found.*
         FROM (SELECT set_id, unnest(campaign_ids) AS id FROM reports.campaign_set WHERE set_id = ANY ($2)) member,
            LATERAL (SELECT {COUNTS} FROM reports.campaign_hour WHERE begins = $1 AND campaign_id = id {fence}) found"
    );
    let mut rows = yielding(sqlx::query(AssertSqlSafe(of_campaigns)).bind(hour).bind(sets).fetch(t));
    let mut sums = BTreeMap::<i64, ReportCounts>::new();
    while let Some(row) = rows.try_next().await? {
        sums.entry(row.try_get("set_id")?).or_default().merge(counts_of(&row)?);
    }
    Ok(sums)
}

/// Reads the columns [`COUNTS`], as if their day were billed.
pub(crate) fn counts_of(row: &PgRow) -> Result<ReportCounts, DatabaseError> {
    let number = |column: &'static str| -> Result<u64, DatabaseError> { from_bigint(row.try_get(column)?, column) };
    let clicks = number("clicks")?;
    let spend_micros: i64 = row.try_get("spend_micros")?;
    let billed_micros = spend_micros.saturating_sub(row.try_get("unbilled_micros")?);
    Ok(ReportCounts {
        clicks,
        invalid_clicks: number("invalid_clicks")?,
        sophisticated_clicks: number("sophisticated_clicks")?,
        spend_micros,
        billed: Some(Billed { clicks, billed_micros, given_away_micros: row.try_get("given_away_micros")? }),
        costs: CostSum { sum_micros: row.try_get("cost_sum_micros")?, count: number("cost_count")? },
        users: if clicks > 0 { Users::of_stored(row.try_get("user_sketch")?)? } else { Users::default() },
        revision: number("revision")?,
        ..ReportCounts::default()
    })
}

async fn insert(
    t: &mut PgConnection,
    hour: DateTime<Utc>,
    sums: &BTreeMap<i64, ReportCounts>,
) -> Result<(), DatabaseError> {
    let amounts = |of: fn(&ReportCounts) -> i64| Vec::from_iter(sums.values().map(of));
    let numbers = |of: fn(&ReportCounts) -> u64| {
        Vec::from_iter(sums.values().map(|sum| i64::try_from(of(sum)).unwrap_or(i64::MAX)))
    };
    let insert = format!(
        "INSERT INTO reports.advertiser_hour (begins, set_id, {COUNTS})
         SELECT $1, * FROM unnest($2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12)"
    );
    sqlx::query(AssertSqlSafe(insert))
        .bind(hour)
        .bind(Vec::from_iter(sums.keys().copied()))
        .bind(numbers(|sum| sum.clicks))
        .bind(numbers(|sum| sum.invalid_clicks))
        .bind(numbers(|sum| sum.sophisticated_clicks))
        .bind(amounts(|sum| sum.spend_micros))
        .bind(amounts(|sum| sum.costs.sum_micros))
        .bind(numbers(|sum| sum.costs.count))
        .bind(amounts(|sum| sum.spend_micros.saturating_sub(sum.billed.unwrap_or_default().billed_micros)))
        .bind(amounts(|sum| sum.billed.unwrap_or_default().given_away_micros))
        .bind(numbers(|sum| sum.revision))
        .bind(Vec::from_iter(sums.values().map(|sum| sum.users.stored())))
        .execute(t)
        .await?;
    Ok(())
}

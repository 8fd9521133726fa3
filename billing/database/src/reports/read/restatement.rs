//! `reports.restatement`: each change of a row of `reports.ad_minute` after its window fired. Triggers write
//! the stream's changes, and tasks the others.

use crate::binary_copy::Fields;
use crate::reports::ReportStore;
use crate::reports::files::{Kind, Selection, cold_days, cold_spans};
use futures::TryStreamExt;
use sqlx::PgConnection;
use std::collections::BTreeMap;
use std::ops::Range;

use chrono::NaiveDate;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};
use sqlx::Row;
use sqlx::postgres::PgRow;

use crate::column::{from_bigint, from_timestamp, to_bigint, to_timestamp};
use crate::day::Day;
use crate::error::DatabaseError;
use crate::reports::kept::kept_in;
use crate::row_filter::{RowFilter, has_dimensions, has_wanted_dimensions, is_of_wanted_advertiser, wanted_rows};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestatementCause {
    /// The stream counted a click after its window had fired.
    Correction,
    /// A nightly run replaced a final minute with the counts that it billed.
    Batch,
    /// An operator had a final minute counted again.
    Recalculation,
}

impl RestatementCause {
    pub fn as_str(self) -> &'static str {
        match self {
            RestatementCause::Correction => "correction",
            RestatementCause::Batch => "batch",
            RestatementCause::Recalculation => "recalculation",
        }
    }

    fn of(text: &str) -> Result<RestatementCause, DatabaseError> {
        let all = [RestatementCause::Correction, RestatementCause::Batch, RestatementCause::Recalculation];
        all.into_iter().find(|cause| cause.as_str() == text).ok_or(DatabaseError::OutOfRange("cause"))
    }
}

/// The total changes to a day's rows from one cause. Increases and decreases are summed separately.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DayMovement {
    pub day: Day,
    pub cause: RestatementCause,
    pub changes: u64,
    pub clicks_added: u64,
    pub clicks_removed: u64,
    pub invalid_clicks_added: u64,
    pub invalid_clicks_removed: u64,
    pub last_at_ms: UnixMillis,
}

/// One change of one row. Each pair is (before, after).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restatement {
    pub campaign_id: CampaignId,
    /// The row's dimension values, in the order of `Dimension::ALL`.
    pub dimensions: [String; 4],
    pub revision: u64,
    pub cause: RestatementCause,
    pub clicks: (u64, u64),
    pub invalid_clicks: (u64, u64),
    pub spend_micros: (Micros, Micros),
    pub at_ms: UnixMillis,
}

/// The restatements summed by UTC day and cause. A `campaign_id` of `None` selects all campaigns.
///
/// # Errors
/// `Expired`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn movements(
    reports: &ReportStore,
    filter: RowFilter,
    campaign_id: Option<CampaignId>,
    minutes: Range<Minute>,
) -> Result<Vec<DayMovement>, DatabaseError> {
    let mut t = reports.pool().begin_with(SNAPSHOT).await?;
    kept_in(&mut t).await?.require_minute(minutes.start)?;
    // Each sum is stored with the time of its first change.
    let mut moved: BTreeMap<(Day, &str), (UnixMillis, DayMovement)> = BTreeMap::new();
    let mut add = |day: Day, change: Restatement| {
        let Restatement { cause, clicks, invalid_clicks, at_ms, .. } = change;
        let none = DayMovement {
            day,
            cause,
            changes: 0,
            clicks_added: 0,
            clicks_removed: 0,
            invalid_clicks_added: 0,
            invalid_clicks_removed: 0,
            last_at_ms: at_ms,
        };
        let (first_at_ms, sum) = moved.entry((day, cause.as_str())).or_insert((at_ms, none));
        (*first_at_ms, sum.last_at_ms) = (at_ms.min(*first_at_ms), at_ms.max(sum.last_at_ms));
        sum.changes += 1;
        sum.clicks_added += clicks.1.saturating_sub(clicks.0);
        sum.clicks_removed += clicks.0.saturating_sub(clicks.1);
        sum.invalid_clicks_added += invalid_clicks.1.saturating_sub(invalid_clicks.0);
        sum.invalid_clicks_removed += invalid_clicks.0.saturating_sub(invalid_clicks.1);
    };
    each_cold(&mut t, reports, filter, (campaign_id, None), &minutes, &mut add).await?;
    let mut moved = Vec::from_iter(moved.into_values());
    moved.sort_by_key(|(first_at_ms, sum)| (sum.day, *first_at_ms));
    let rows = sqlx::query(concat!(
        "SELECT (minute AT TIME ZONE 'UTC')::date AS day, cause, count(*) AS changes, max(restated_at) AS last_at,
            sum(greatest(clicks_after - clicks_before, 0))::bigint AS added,
            sum(greatest(clicks_before - clicks_after, 0))::bigint AS removed,
            sum(greatest(invalid_after - invalid_before, 0))::bigint AS invalid_added,
            sum(greatest(invalid_before - invalid_after, 0))::bigint AS invalid_removed
         FROM reports.restatement WHERE minute >= $2 AND minute < $3 AND ($4::bigint IS NULL OR campaign_id = $4)
            AND NOT EXISTS (SELECT FROM reports.cold_span WHERE day = (minute AT TIME ZONE 'UTC')::date AND minute < before) AND ",
        has_wanted_dimensions!(),
        is_of_wanted_advertiser!("restatement"),
        " GROUP BY 1, 2 ORDER BY 1, min(restated_at), 2"
    ))
    .bind(wanted_rows(filter))
    .bind(to_timestamp(minutes.start.start_ms())?)
    .bind(to_timestamp(minutes.end.start_ms())?)
    .bind(campaign_id.map(|id| to_bigint(id, "campaign id")).transpose()?)
    .fetch_all(&mut *t)
    .await?;
    let movement = |row: &PgRow| {
        Ok(DayMovement {
            day: row.try_get::<NaiveDate, _>("day")?.into(),
            cause: RestatementCause::of(row.try_get("cause")?)?,
            changes: number(row, "changes")?,
            clicks_added: number(row, "added")?,
            clicks_removed: number(row, "removed")?,
            invalid_clicks_added: number(row, "invalid_added")?,
            invalid_clicks_removed: number(row, "invalid_removed")?,
            last_at_ms: from_timestamp(row.try_get("last_at")?)?,
        })
    };
    let mut all = rows.iter().map(movement).collect::<Result<Vec<DayMovement>, DatabaseError>>()?;
    for (_, cold) in moved {
        // Files may have the first hours of a day, and PostgreSQL the rest.
        let Some(sum) = all.iter_mut().find(|sum| (sum.day, sum.cause) == (cold.day, cold.cause)) else {
            all.push(cold);
            continue;
        };
        sum.changes += cold.changes;
        sum.clicks_added += cold.clicks_added;
        sum.clicks_removed += cold.clicks_removed;
        sum.invalid_clicks_added += cold.invalid_clicks_added;
        sum.invalid_clicks_removed += cold.invalid_clicks_removed;
        sum.last_at_ms = sum.last_at_ms.max(cold.last_at_ms);
    }
    all.sort_by_key(|sum| sum.day);
    Ok(all)
}

/// The first `limit` changes of one minute of an ad, by revision.
///
/// # Errors
/// `Expired`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn restatements_of_window(
    reports: &ReportStore,
    filter: RowFilter,
    (ad_id, minute): (AdId, Minute),
    limit: u32,
) -> Result<Vec<Restatement>, DatabaseError> {
    let mut t = reports.pool().begin_with(SNAPSHOT).await?;
    kept_in(&mut t).await?.require_minute(minute)?;
    let (mut found, minutes) = (Vec::new(), minute..Minute(minute.0 + 1));
    let mut add = |_, change| found.push(change);
    if !cold_spans(&mut t, &minutes).await?.is_empty() {
        each_cold(&mut t, reports, filter, (None, Some(ad_id)), &minutes, &mut add).await?;
        found.sort_by_cached_key(|change| (change.revision, change.campaign_id, change.dimensions.clone()));
        found.truncate(limit as usize);
        return Ok(found);
    }
    let rows = sqlx::query(concat!(
        "SELECT campaign_id, device_type, country, region, ad_format, revision, cause, clicks_before, clicks_after,
            invalid_before, invalid_after, spend_before, spend_after, restated_at
         FROM reports.restatement WHERE minute = $2 AND ad_id = $3 AND ",
        has_wanted_dimensions!(),
        is_of_wanted_advertiser!("restatement"),
        " ORDER BY revision, 1, 2, 3, 4, 5 LIMIT $4"
    ))
    .bind(wanted_rows(filter))
    .bind(to_timestamp(minute.start_ms())?)
    .bind(to_bigint(ad_id, "ad id")?)
    .bind(i64::from(limit))
    .fetch_all(&mut *t)
    .await?;
    let restatement = |row: &PgRow| {
        Ok(Restatement {
            campaign_id: number(row, "campaign_id")?,
            dimensions: [row.try_get(1)?, row.try_get(2)?, row.try_get(3)?, row.try_get(4)?],
            revision: number(row, "revision")?,
            cause: RestatementCause::of(row.try_get("cause")?)?,
            clicks: (number(row, "clicks_before")?, number(row, "clicks_after")?),
            invalid_clicks: (number(row, "invalid_before")?, number(row, "invalid_after")?),
            spend_micros: (row.try_get("spend_before")?, row.try_get("spend_after")?),
            at_ms: from_timestamp(row.try_get("restated_at")?)?,
        })
    };
    rows.iter().map(restatement).collect()
}

const SNAPSHOT: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";

/// Calls `see` for each matching restatement in the files of cold days.
async fn each_cold(
    t: &mut PgConnection,
    reports: &ReportStore,
    filter: RowFilter,
    (campaign_id, ad_id): (Option<CampaignId>, Option<AdId>),
    minutes: &Range<Minute>,
    see: &mut (dyn FnMut(Day, Restatement) + Send),
) -> Result<(), DatabaseError> {
    let cold = cold_days(t, minutes).await?;
    let mut campaigns = campaign_id.map(|id| vec![id]);
    if let Some(advertiser) = filter.advertiser.filter(|_| !cold.is_empty()) {
        let own = sqlx::query_scalar("SELECT catalog.campaigns_of($1)").bind(to_bigint(advertiser, "advertiser id")?);
        let own = own.fetch_all(&mut *t).await?.into_iter().map(i64::cast_unsigned);
        campaigns = Some(own.filter(|id| campaign_id.is_none_or(|wanted| wanted == *id)).collect());
    }
    let selection =
        Selection::of(t, reports, &cold, std::slice::from_ref(minutes), (campaigns.as_deref(), ad_id)).await?;
    let mut files = selection.read(t, reports, Kind::Restatement).await?;
    while let Some(tuples) = files.try_next().await? {
        for mut fields in Fields::of_tuples(&tuples) {
            let [campaign_id, _] = [fields.bigint(), fields.bigint()].map(i64::cast_unsigned);
            let day = Day::of(fields.time_ms()).ok_or(DatabaseError::OutOfRange("minute"))?;
            let dimensions = std::array::from_fn(|_| fields.text());
            if has_dimensions(filter.dimensions, dimensions) {
                let change = Restatement {
                    campaign_id,
                    dimensions: dimensions.map(str::to_owned),
                    revision: fields.bigint().cast_unsigned(),
                    cause: RestatementCause::of(fields.text())?,
                    clicks: (fields.bigint().cast_unsigned(), fields.bigint().cast_unsigned()),
                    invalid_clicks: (fields.bigint().cast_unsigned(), fields.bigint().cast_unsigned()),
                    spend_micros: (fields.bigint(), fields.bigint()),
                    at_ms: fields.time_ms(),
                };
                see(day, change);
            }
            tokio::task::coop::consume_budget().await;
        }
    }
    Ok(())
}

fn number(row: &PgRow, column: &'static str) -> Result<u64, DatabaseError> {
    from_bigint(row.try_get(column)?, column)
}

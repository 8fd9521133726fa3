//! The impressions of a report's rows.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::event_time::Minute;
use futures::TryStreamExt;
use sqlx::PgConnection;

use super::counts::CountRow;
use crate::binary_copy::copy_tuples;
use crate::column::{to_minute, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::day_files::Wanted;
use crate::error::DatabaseError;
use crate::reports::ReportStore;
use crate::reports::files::{Kind, Selection};
use crate::reports::rules::question::{ReportQuestion, ReportSubject};
use crate::reports::rules::report_counts::ReportKey;
use crate::reports::rules::report_parts::{DAY_MINUTES, HOUR_MINUTES};
use crate::reports::spans::execute;

/// Minimum length of a period that gets impressions although its bounds are not whole hours. A local day may have only
/// 23 hours.
const UNALIGNED_MINUTES_MIN: u32 = 23 * HOUR_MINUTES;

/// The query for sums of impressions. Its plan depends on which of `$5` and `$6` are null, so it is not cached.
const SUMS: &str = "SELECT period, campaign, ad, max(campaign_text), max(ad_text), least(sum(impressions), 9223372036854775807)::bigint
    FROM unnest($1::text[], $2::timestamptz[], $3::timestamptz[]) wanted (name, since, before), LATERAL (
        SELECT width_bucket(begins, $4::timestamptz[]) AS period, CASE WHEN $7 THEN campaign_id ELSE 0 END AS campaign,
            CASE WHEN $8 THEN ad_id ELSE 0 END AS ad, campaign_text, ad_text, impressions
        FROM reports.impression_sum WHERE level = name COLLATE \"C\" AND begins >= since AND begins < before
            AND ($5::bigint[] IS NULL OR campaign_id = ANY ($5)) AND ($6::bigint IS NULL OR ad_id = $6) OFFSET 0) found
    WHERE (period, campaign, ad) > ($9, $10, $11) GROUP BY 1, 2, 3 ORDER BY 1, 2, 3 LIMIT $12";

/// For each row: the string ids of its campaign and ad, and its impressions. The count is 0 if an import has removed
/// them.
pub type ImpressionRows = BTreeMap<ReportKey, ([String; 2], i64)>;

impl ReportQuestion {
    /// The periods for which the report shows impressions, in order. Impressions have no dimensions, and no finer time
    /// than the hour. A period of a day or more gets the hours that begin in it, even if its bounds are not whole
    /// hours.
    pub fn impression_periods(&self) -> Vec<Range<Minute>> {
        if !self.filter.is_empty() || self.breakdown.by_dimension.contains(&true) {
            return Vec::new();
        }
        let is_whole = |pair: &&[Minute]| {
            pair.iter().all(|bound| bound.0.is_multiple_of(HOUR_MINUTES))
                || pair[1].0 - pair[0].0 >= UNALIGNED_MINUTES_MIN
        };
        self.bounds.windows(2).filter(is_whole).map(|pair| pair[0]..pair[1]).collect()
    }

    fn ad(&self) -> Option<u64> {
        match self.subject {
            ReportSubject::Ad(ad) | ReportSubject::AdInCampaigns(ad, _) => Some(ad),
            ReportSubject::Campaigns(_) | ReportSubject::AllCampaigns => None,
        }
    }

    fn needs_ads(&self) -> bool {
        self.breakdown.by_ad || self.ad().is_some()
    }

    /// The level of `reports.impression_sum` that has the fewest rows for each part of those periods.
    pub fn impression_levels(&self) -> Vec<(&'static str, Range<Minute>)> {
        let mut parts: Vec<(&str, Range<Minute>)> = Vec::new();
        let mut add = |level, part: Range<Minute>| match parts.last_mut() {
            _ if part.is_empty() => {}
            Some((last_level, last)) if *last_level == level && last.end == part.start => last.end = part.end,
            _ => parts.push((level, part)),
        };
        for Range { start, end } in self.impression_periods() {
            if self.needs_ads() {
                add("ad_hour", start..end);
            } else if self.subject == ReportSubject::AllCampaigns && !self.breakdown.by_campaign {
                add("all_hour", start..end);
            } else {
                let first_day = Minute(start.0.next_multiple_of(DAY_MINUTES)).min(end);
                let last_day = Minute(end.0 - end.0 % DAY_MINUTES).max(first_day);
                add("campaign_hour", start..first_day);
                add("campaign_day", first_day..last_day);
                add("campaign_hour", last_day..end);
            }
        }
        parts
    }
}

/// The first `rows_max + 1` rows after the question's cursor, from one state of the database.
///
/// # Errors
/// `Sql`, also after the deadline; `NeedsArchive`; `Archive`; `DayFileLost`.
#[clicktally_proto::boxed]
pub async fn impression_rows(
    reports: &ReportStore,
    asked: &ReportQuestion,
    deadline: Duration,
) -> Result<ImpressionRows, DatabaseError> {
    let begin = format!(
        "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL jit = off; SET LOCAL statement_timeout = {}",
        deadline.as_millis()
    );
    let mut t = reports.pool().begin_with(sqlx::AssertSqlSafe(begin)).await?;
    let (parts, breakdown) = (asked.impression_levels(), asked.breakdown);
    let times = |minutes: Vec<Minute>| -> Result<Vec<DateTime<Utc>>, DatabaseError> {
        minutes.into_iter().map(|minute| to_timestamp(minute.start_ms())).collect()
    };
    let period_of = |minute: Minute| asked.bounds.partition_point(|bound| *bound <= minute);
    let campaigns = asked.subject.campaigns().map(|ids| Vec::from_iter(ids.iter().map(|id| id.cast_signed())));
    let after = asked.after.as_ref();
    let sums: Vec<(i32, i64, i64, String, String, i64)> = sqlx::query_as(SUMS)
        .persistent(false)
        .bind(Vec::from_iter(parts.iter().map(|(level, _)| *level)))
        .bind(times(parts.iter().map(|(_, part)| part.start).collect())?)
        .bind(times(parts.iter().map(|(_, part)| part.end).collect())?)
        .bind(times(asked.bounds.clone())?)
        .bind(&campaigns)
        .bind(asked.ad().map(u64::cast_signed))
        .bind(breakdown.by_campaign)
        .bind(breakdown.by_ad)
        .bind(after.map_or(0, |key| period_of(key.begins) as i64))
        .bind(after.map_or(0, |key| key.campaign_id.cast_signed()))
        .bind(after.map_or(0, |key| key.ad_id.cast_signed()))
        .bind(asked.rows_max as i64 + 1)
        .fetch_all(&mut *t)
        .await?;
    let key_of = |period: usize, campaign_id: u64, ad_id: u64| ReportKey {
        begins: asked.bounds[period - 1],
        campaign_id: if breakdown.by_campaign { campaign_id } else { 0 },
        ad_id: if breakdown.by_ad { ad_id } else { 0 },
        ..ReportKey::default()
    };
    let mut rows = ImpressionRows::from_iter(sums.into_iter().map(|(period, campaign, ad, first, second, sum)| {
        (key_of(period as usize, campaign.cast_unsigned(), ad.cast_unsigned()), ([first, second], sum))
    }));
    if asked.needs_ads() {
        let times = Some(parts.into_iter().map(|(_, part)| part).collect());
        let wanted =
            Wanted { first_ids: campaigns.map(Into::into), second_id: asked.ad().map(u64::cast_signed), times };
        let selection = Selection { days: days_in_files(&mut t, &asked.minutes()).await?, wanted };
        let mut files = selection.read(&mut t, reports, Kind::Impressions).await?;
        while let Some(tuples) = files.try_next().await? {
            for row in CountRow::all_in(&tuples) {
                let key = key_of(period_of(row.hour), row.campaign_id, row.ad_id);
                if after.is_none_or(|after| key > *after) {
                    let (texts, sum) = rows.entry(key).or_default();
                    *sum = sum.saturating_add(row.impressions);
                    for (known, text) in texts.iter_mut().zip([row.campaign_text, row.ad_text]) {
                        known.push_str(if known.is_empty() { text } else { "" });
                    }
                }
                if rows.len() > asked.rows_max + 1 {
                    rows.pop_last();
                }
            }
        }
    }
    t.commit().await?;
    Ok(rows)
}

/// Whether any impressions were reported within the retention of reports.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn has_impressions(database: &Database) -> Result<bool, DatabaseError> {
    let any = "SELECT min(begins) IS NOT NULL FROM reports.impression_sum WHERE level = 'all_hour'";
    Ok(sqlx::query_scalar(any).fetch_one(database.pool()).await?)
}

/// The report keys, under the question's breakdown, that have a daily count. Each key's `begins` is the hour at which
/// that count is stored.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn daily_counts(database: &Database, asked: &ReportQuestion) -> Result<Vec<ReportKey>, DatabaseError> {
    let found: Vec<(DateTime<Utc>, i64, i64)> = sqlx::query_as(
        "SELECT DISTINCT begins, CASE WHEN $1 THEN campaign_id ELSE 0 END, CASE WHEN $2 THEN ad_id ELSE 0 END
         FROM reports.imported_impression WHERE is_daily AND begins >= $3 AND begins < $4
            AND ($5::bigint[] IS NULL OR campaign_id = ANY ($5)) AND ($6::bigint IS NULL OR ad_id = $6) LIMIT $7",
    )
    .persistent(false)
    .bind(asked.breakdown.by_campaign)
    .bind(asked.breakdown.by_ad)
    .bind(to_timestamp(asked.minutes().start.start_ms())?)
    .bind(to_timestamp(asked.minutes().end.start_ms())?)
    .bind(asked.subject.campaigns().map(|ids| Vec::from_iter(ids.iter().map(|id| id.cast_signed()))))
    .bind(asked.ad().map(u64::cast_signed))
    .bind(asked.rows_max as i64 + 1)
    .fetch_all(database.pool())
    .await?;
    let key = |(begins, campaign, ad): (_, i64, i64)| {
        let (campaign_id, ad_id) = (campaign.cast_unsigned(), ad.cast_unsigned());
        Ok(ReportKey { begins: to_minute(begins)?, campaign_id, ad_id, ..ReportKey::default() })
    };
    found.into_iter().map(key).collect()
}

/// The days that overlap the minutes, and have impressions by ad in files. In order.
pub(in crate::reports) async fn days_in_files(
    t: &mut PgConnection,
    minutes: &Range<Minute>,
) -> Result<Vec<Day>, DatabaseError> {
    let days = sqlx::query_scalar(
        "SELECT DISTINCT day FROM reports.sum_file WHERE kind = 'impressions' AND replaced_at IS NULL
            AND day >= ($1 AT TIME ZONE 'UTC')::date AND day < $2 AT TIME ZONE 'UTC' ORDER BY day",
    );
    let days = days.bind(to_timestamp(minutes.start.start_ms())?).bind(to_timestamp(minutes.end.start_ms())?);
    let days: Vec<NaiveDate> = days.fetch_all(t).await?;
    Ok(days.into_iter().map(Day::from).collect())
}

/// Loads the day's impression files into a temporary table, which the views for BI tools show until the transaction
/// ends. Each call replaces the rows of the previous call.
pub(in crate::reports) async fn lend_impressions(
    t: &mut PgConnection,
    reports: &ReportStore,
    day: Day,
) -> Result<(), DatabaseError> {
    let empty = "SET LOCAL client_min_messages = warning;
        CREATE TABLE IF NOT EXISTS pg_temp.lent_impressions (LIKE reports.impression_sum, publisher text) ON COMMIT DROP;
        ALTER TABLE pg_temp.lent_impressions ALTER level SET DEFAULT 'ad_hour'; TRUNCATE pg_temp.lent_impressions";
    execute(t, empty.to_owned()).await?;
    let tuples = Selection::of_day(day).read(t, reports, Kind::Impressions).await?;
    copy_tuples(t, &format!("pg_temp.lent_impressions ({})", Kind::Impressions.column_list()), tuples).await.map(drop)
}

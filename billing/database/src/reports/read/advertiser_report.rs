//! The part of a report that the sums of advertisers answer.
//!
//! A report names campaigns, and uses a set only if it names all campaigns of that set. So an answer stays correct
//! while the sets lag behind a change of owner.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::Minute;
use futures::TryStreamExt;
use sqlx::{AssertSqlSafe, PgConnection, Row};

use crate::column::{from_bigint, to_bigint, to_minute, to_timestamp};
use crate::error::DatabaseError;
use crate::reports::rules::question::{Breakdown, ReportQuestion};
use crate::reports::rules::report_counts::{ReportCounts, ReportKey};
use crate::reports::rules::report_parts::{DAY_MINUTES, HOUR_MINUTES, Parts};
use crate::reports::rules::report_sql::{BY_CAMPAIGN_INDEX, Scope};
use crate::reports::sums::advertiser_sums::{COUNTS, SET_CAMPAIGNS_MIN, counts_of};
use crate::row_stream::yielding;

/// The sets within the campaigns of a report, and the hours that they have sums for.
#[derive(Debug, Default)]
pub(super) struct SummedSets {
    set_ids: Vec<i64>,
    /// The report's campaigns that are in none of the sets.
    other_campaigns: BTreeSet<i64>,
    since: Minute,
    unsummed_hours: BTreeSet<Minute>,
}

impl SummedSets {
    /// `None`: no set helps to answer the question.
    pub(crate) async fn of(t: &mut PgConnection, question: &ReportQuestion) -> Result<Option<Self>, DatabaseError> {
        let (scope, ids) = question.scope();
        let is_one_sum = scope == Scope::Campaigns && question.breakdown == Breakdown::default();
        if !is_one_sum || ids.len() < usize::from(SET_CAMPAIGNS_MIN) {
            return Ok(None);
        }
        let ids = ids.into_iter().map(|id| to_bigint(id, "id")).collect::<Result<Vec<i64>, _>>()?;
        let sql =
            "SELECT set_id, campaign_ids, summed_since FROM reports.campaign_set WHERE campaign_ids[1] = ANY ($1)";
        let found: Vec<(i64, Vec<i64>, DateTime<Utc>)> = sqlx::query_as(sql).bind(&ids).fetch_all(&mut *t).await?;
        let mut sets = SummedSets { other_campaigns: BTreeSet::from_iter(ids), ..SummedSets::default() };
        for (set_id, campaigns, since) in found {
            if campaigns.iter().all(|id| sets.other_campaigns.contains(id)) {
                sets.other_campaigns.retain(|id| campaigns.binary_search(id).is_err());
                sets.set_ids.push(set_id);
                sets.since = sets.since.max(to_minute(since)?);
            }
        }
        if sets.set_ids.is_empty() {
            return Ok(None);
        }
        let unsummed = sqlx::query_scalar("SELECT DISTINCT begins FROM reports.unsummed_hour").fetch_all(t).await?;
        sets.unsummed_hours = unsummed.into_iter().map(to_minute).collect::<Result<_, _>>()?;
        Ok(Some(sets))
    }

    /// Moves the hours and days that have sums out of `parts`.
    pub(crate) fn take(&self, parts: &mut Parts) -> Vec<Range<Minute>> {
        let mut taken = self.take_level(&mut parts.hours, HOUR_MINUTES);
        // Use the sets for whole days only if few campaigns are outside them. Each such campaign is then read as 24
        // hourly rows instead of one daily row.
        if self.other_campaigns.len() < usize::from(SET_CAMPAIGNS_MIN) {
            taken.extend(self.take_level(&mut parts.days, DAY_MINUTES));
        }
        taken
    }

    fn take_level(&self, ranges: &mut Vec<Range<Minute>>, row_minutes: u32) -> Vec<Range<Minute>> {
        let mut taken = Vec::new();
        for range in std::mem::take(ranges) {
            for begin in (range.start.0..range.end.0).step_by(row_minutes as usize) {
                let row = Minute(begin)..Minute(begin + row_minutes);
                let is_summed = row.start >= self.since && self.unsummed_hours.range(row.clone()).next().is_none();
                let side = if is_summed { &mut taken } else { &mut *ranges };
                match side.last_mut().filter(|last| last.end == row.start) {
                    Some(last) => last.end = row.end,
                    None => side.push(row),
                }
            }
        }
        taken
    }

    /// Adds the hours of `ranges` to the `rows` of the periods between `bounds`. Returns how many rows it has read.
    pub(crate) async fn read(
        &self,
        t: &mut PgConnection,
        ranges: &[Range<Minute>],
        bounds: &[Minute],
        billed_days: &BTreeSet<Minute>,
        rows: &mut BTreeMap<ReportKey, ReportCounts>,
    ) -> Result<u64, DatabaseError> {
        // A set's first campaign represents the set, because all its campaigns share a currency.
        let sql = format!(
            "SELECT found.* FROM unnest($3::timestamptz[], $4::timestamptz[]) AS span (since, before), LATERAL (
                SELECT begins, campaign_id, {COUNTS} FROM reports.campaign_hour WHERE {BY_CAMPAIGN_INDEX}
                UNION ALL
                SELECT begins, campaign_id, {COUNTS} FROM reports.advertiser_hour JOIN (
                    SELECT set_id, campaign_ids[1] AS campaign_id FROM reports.campaign_set WHERE set_id = ANY ($1) OFFSET 0
                ) sets USING (set_id) WHERE advertiser_hour.set_id = ANY ($1) AND begins >= since AND begins < before OFFSET 0) found"
        );
        let times = |of: fn(&Range<Minute>) -> Minute| {
            ranges.iter().map(|range| to_timestamp(of(range).start_ms())).collect::<Result<Vec<_>, _>>()
        };
        let query = sqlx::query(AssertSqlSafe(sql))
            .bind(&self.set_ids)
            .bind(Vec::from_iter(self.other_campaigns.iter().copied()))
            .bind(times(|range| range.start)?)
            .bind(times(|range| range.end)?);
        let mut found = yielding(query.fetch(t));
        let mut rows_read = 0;
        while let Some(row) = found.try_next().await? {
            let hour = to_minute(row.try_get("begins")?)?;
            let mut counts = counts_of(&row)?;
            counts.billed = counts.billed.filter(|_| billed_days.contains(&Minute(hour.0 - hour.0 % DAY_MINUTES)));
            let counts = counts.of_campaign(from_bigint(row.try_get("campaign_id")?, "campaign id")?);
            let begins = bounds[bounds.partition_point(|bound| *bound <= hour) - 1];
            rows.entry(ReportKey { begins, ..ReportKey::default() }).or_default().merge(counts);
            rows_read += 1;
        }
        Ok(rows_read)
    }
}

//! A page of a report, from the sums of days, hours and minutes, in PostgreSQL or in the copies of cold days.
//!
//! Promises: a page is made of one state of the database. A row counts each of its minutes once, whatever level has it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use chrono::{DateTime, Utc};
use clicktally_proto::counts::cell_counts::CostSum;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::CampaignId;
use futures::TryStreamExt;
use sqlx::postgres::{PgArguments, PgRow};
use sqlx::query::Query;
use sqlx::{PgConnection, Postgres, Row};

use super::advertiser_report::SummedSets;
use super::cold_report::{ColdRows, take_cold};
use super::report_snapshot::ReportSnapshot;
use crate::column::{from_bigint, to_bigint, to_minute, to_timestamp};
use crate::day::Day;
use crate::error::DatabaseError;
use crate::late_clicks::days_with_late_clicks;
use crate::reports::ReportStore;
use crate::reports::rules::question::{Breakdown, PERIODS_GROWTH, ReportQuestion};
use crate::reports::rules::report_counts::{Billed, Marked, ReportCounts, ReportKey, Users};
use crate::reports::rules::report_parts::{DAY_MINUTES, Parts, parts};
use crate::reports::rules::report_sql::{Scope, marks_sql, report_sql};
use crate::reports::sums::quarters::are_summed;
use crate::row_filter::{RowFilter, wanted_rows};
use crate::row_stream::yielding;

/// One page of a report, with its rows sorted by key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReportPage {
    pub rows: Vec<(ReportKey, ReportCounts)>,
    pub has_more: bool,
    /// The number of stored rows that were read for this page.
    pub rows_read: u64,
    /// The first minute of each day that the batch has counted.
    pub batch_days: BTreeSet<Minute>,
    /// The end of the last billed day. The page has all minutes before it, even minutes that a replica still holds.
    pub billed_before: Minute,
    /// The final days on which late clicks of the subject's campaigns wait to be billed.
    pub late_click_days: Vec<Day>,
    /// Minutes whose windows Kafka may have deleted before PostgreSQL had them. They are yet to be counted again.
    pub gaps: Vec<Range<Minute>>,
}

/// Which minutes of a report PostgreSQL answers for.
pub trait WrittenMinutes {
    /// The minute before which PostgreSQL answers for all campaigns.
    fn shared_before(&self) -> Minute;

    /// The latest [`WrittenMinutes::end_of`] of any campaign.
    fn end(&self) -> Minute;

    /// The minute before which PostgreSQL answers for this campaign.
    fn end_of(&self, campaign_id: CampaignId) -> Minute;
}

/// Reads a page of a report from a new snapshot of the database.
///
/// # Errors
/// As [`ReportSnapshot::page`].
#[clicktally_proto::boxed]
pub async fn report_page(
    reports: &ReportStore,
    question: &ReportQuestion,
    written: &(dyn WrittenMinutes + Sync),
) -> Result<ReportPage, DatabaseError> {
    ReportSnapshot::take(reports, question.minutes()).await?.page(question, written).await
}

impl ReportSnapshot {
    /// Reads until the page is full.
    ///
    /// # Errors
    /// `Expired`; `Sql`; `OutOfRange` for a value that no writer of ours stores.
    #[clicktally_proto::boxed]
    pub async fn page(
        self,
        question: &ReportQuestion,
        written: &(dyn WrittenMinutes + Sync),
    ) -> Result<ReportPage, DatabaseError> {
        let ReportSnapshot { mut transaction, mut rolled_up, kept, batch_days, billed_days, cold, reports, .. } = self;
        let billed_before = billed_days.last().map_or(Minute(0), |day| Minute(day.0 + DAY_MINUTES));
        let (shared_before, end) = (written.shared_before().max(billed_before), written.end().max(billed_before));
        rolled_up.hours_before = rolled_up.hours_before.min(shared_before);
        rolled_up.days_before = rolled_up.days_before.min(shared_before);
        kept.require_sums(question.minutes().start)?;
        let all = parts(&question.bounds, end, rolled_up, kept.minutes_since);
        if let Some(range) = all.minutes.first() {
            kept.require_minute(range.start)?;
        }
        if !are_summed(&mut transaction, &all.quarters, &cold).await? {
            kept.require_minute(question.minutes().start)?;
        }
        let late_click_days =
            days_with_late_clicks(&mut transaction, &self.late_days, question.subject.campaigns()).await?;
        let page = ReportPage { batch_days, billed_before, late_click_days, gaps: self.gaps, ..ReportPage::default() };
        let mut page =
            PageBuilder { question, billed_days, reports, cold, cold_ends: self.cold_ends, page, open: None };
        // Query a few periods at a time: the page may fill early, and PostgreSQL sorts and sends everything that a
        // query covers.
        let (mut left, mut periods) = (question.bounds.as_slice(), question.first_periods());
        while left.len() > 1 && !page.page.has_more {
            let mut last = periods.min(left.len() - 1);
            // Extend the query to the end of a cold day, so that the day's files are read only once.
            if let Some(day) =
                page.cold.iter().find(|day| (day.start_ms() + 1..day.end_ms()).contains(&left[last].start_ms()))
            {
                last = left.partition_point(|bound| bound.start_ms() <= day.end_ms()) - 1;
            }
            let bounds = &left[..=last];
            page.read(&mut transaction, bounds, parts(bounds, end, rolled_up, kept.minutes_since), written).await?;
            (left, periods) = (&left[last..], periods.saturating_mul(PERIODS_GROWTH));
        }
        page.close();
        if self.has_marks {
            page.subtract_marks(&mut transaction, written).await?;
        }
        Ok(page.page)
    }
}

struct PageBuilder<'a> {
    question: &'a ReportQuestion,
    billed_days: BTreeSet<Minute>,
    reports: ReportStore,
    cold: Vec<Day>,
    cold_ends: Vec<Minute>,
    page: ReportPage,
    /// The row that is being summed up.
    open: Option<(ReportKey, ReportCounts)>,
}

impl PageBuilder<'_> {
    /// Adds the rows of the periods between these bounds, until the page is full.
    async fn read(
        &mut self,
        t: &mut PgConnection,
        bounds: &[Minute],
        mut parts: Parts,
        written: &(dyn WrittenMinutes + Sync),
    ) -> Result<(), DatabaseError> {
        let (question, billed_before) = (self.question, self.page.billed_before);
        // Skip the minutes that a replica still holds, because they are counted from the replica.
        let is_written = |campaign_id, at| at < written.end_of(campaign_id).max(billed_before);
        let cold_parts =
            take_cold(&mut parts, &self.cold, &self.cold_ends, matches!(question.scope().0, Scope::Details(_)));
        let (billed_days, rows) = (&self.billed_days, BTreeMap::new());
        let mut cold = ColdRows { question, billed_days, is_written: &is_written, rows, rows_read: 0, end: None };
        cold.read(t, &self.reports, &self.cold, &cold_parts).await?;
        let ColdRows { mut rows, rows_read, .. } = cold;
        self.page.rows_read += rows_read;
        if let Some(sets) = SummedSets::of(t, question).await? {
            let summed = sets.take(&mut parts);
            self.page.rows_read += sets.read(t, &summed, bounds, &self.billed_days, &mut rows).await?;
        }
        self.read_tables(t, bounds, &parts, &is_written, &mut rows).await?;
        self.add_cold(&mut rows, None);
        Ok(())
    }

    /// Adds the rows of `cold` up to the key, or all. Returns `false` once the page is full.
    fn add_cold(&mut self, cold: &mut BTreeMap<ReportKey, ReportCounts>, up_to: Option<&ReportKey>) -> bool {
        while !self.page.has_more
            && let Some(first) = cold.first_entry().filter(|first| up_to.is_none_or(|last| first.key() <= last))
        {
            let (key, counts) = first.remove_entry();
            self.add(key, counts);
        }
        !self.page.has_more
    }

    /// Adds the rows of PostgreSQL, and those of `cold` that lie between them.
    async fn read_tables(
        &mut self,
        t: &mut PgConnection,
        bounds: &[Minute],
        parts: &Parts,
        is_written: &(dyn Fn(CampaignId, Minute) -> bool + Sync),
        cold: &mut BTreeMap<ReportKey, ReportCounts>,
    ) -> Result<(), DatabaseError> {
        let question = self.question;
        let scope = question.scope().0;
        let key_columns = if question.breakdown == Breakdown::default() { usize::from(bounds.len() > 2) } else { 7 };
        let Some(sql) = report_sql(scope, parts, !self.billed_days.is_empty(), key_columns) else { return Ok(()) };
        let mut query = query_of(sql, question, bounds)?;
        for level in [&parts.minutes, &parts.quarters, &parts.hours, &parts.days] {
            let times = |of: fn(&Range<Minute>) -> Minute| timestamps(level.iter().map(of));
            query = query.bind(times(|range| range.start)?).bind(times(|range| range.end)?);
        }
        let mut rows = yielding(query.fetch(t));
        while let Some(row) = rows.try_next().await? {
            let (campaign_id, at) = (from_bigint(row.try_get(8)?, "campaign id")?, to_minute(row.try_get(7)?)?);
            if !is_written(campaign_id, at) {
                continue;
            }
            let is_billed = self.billed_days.contains(&Minute(at.0 - at.0 % DAY_MINUTES));
            let counts = counts_of(&row, question.breakdown, is_billed)?.of_campaign(campaign_id);
            let key = key_of(&row, question.breakdown)?;
            self.page.rows_read += 1;
            if !self.add_cold(cold, Some(&key)) || !self.add(key, counts) {
                break;
            }
        }
        Ok(())
    }

    /// Returns `false` once the page is full.
    fn add(&mut self, key: ReportKey, counts: ReportCounts) -> bool {
        match &mut self.open {
            Some((open, sum)) if *open == key => sum.merge(counts),
            _ => {
                self.close();
                if self.page.rows.len() == self.question.rows_max {
                    self.page.has_more = true;
                    return false;
                }
                self.open = Some((key, counts));
            }
        }
        true
    }

    fn close(&mut self) {
        let is_wanted = |(key, counts): &(ReportKey, ReportCounts)| {
            counts.has_clicks() && self.question.after.as_ref().is_none_or(|after| key > after)
        };
        self.page.rows.extend(self.open.take().filter(is_wanted));
    }

    /// Subtracts the marks of live verdicts from the rows of the finished page.
    async fn subtract_marks(
        &mut self,
        t: &mut PgConnection,
        written: &(dyn WrittenMinutes + Sync),
    ) -> Result<(), DatabaseError> {
        let (question, billed_before, rows) = (self.question, self.page.billed_before, &mut self.page.rows);
        let (Some((first, _)), Some((last, _))) = (rows.first(), rows.last()) else { return Ok(()) };
        let bounds = &question.bounds;
        let end = bounds.iter().copied().find(|bound| *bound > last.begins).unwrap_or(last.begins);
        let mut query = query_of(marks_sql(question.scope().0), question, bounds)?;
        for minute in [first.begins, end, written.shared_before().max(billed_before)] {
            query = query.bind(to_timestamp(minute.start_ms())?);
        }
        let mut marks: BTreeMap<usize, Marked> = BTreeMap::new();
        let mut found = yielding(query.fetch(t));
        while let Some(row) = found.try_next().await? {
            let (campaign_id, at) = (from_bigint(row.try_get(8)?, "campaign id")?, to_minute(row.try_get(7)?)?);
            let key = key_of(&row, question.breakdown)?;
            if at < written.end_of(campaign_id).max(billed_before)
                && let Ok(place) = rows.binary_search_by(|(known, _)| known.cmp(&key))
            {
                let clicks: i64 = row.try_get(9)?;
                let is_billed = self.billed_days.contains(&Minute(at.0 - at.0 % DAY_MINUTES));
                marks.entry(place).or_default().merge(Marked {
                    clicks,
                    micros: row.try_get(10)?,
                    revision: from_bigint(row.try_get(11)?, "revision")?,
                    billed_clicks: if is_billed { clicks } else { 0 },
                });
            }
        }
        marks.into_iter().for_each(|(place, marked)| rows[place].1.subtract(marked));
        Ok(())
    }
}

/// A query of `report_sql` with its first four parameters.
fn query_of<'q>(
    sql: String,
    question: &ReportQuestion,
    bounds: &[Minute],
) -> Result<Query<'q, Postgres, PgArguments>, DatabaseError> {
    let ids = question.scope().1.into_iter().map(|id| to_bigint(id, "id")).collect::<Result<Vec<i64>, _>>()?;
    let filter = RowFilter { dimensions: question.filter, advertiser: None };
    let query = sqlx::query(sqlx::AssertSqlSafe(sql)).bind(wanted_rows(filter)).bind(ids);
    Ok(query.bind(question.breakdown.flags().to_vec()).bind(timestamps(bounds.iter().copied())?))
}

fn timestamps(minutes: impl Iterator<Item = Minute>) -> Result<Vec<DateTime<Utc>>, DatabaseError> {
    minutes.map(|minute| to_timestamp(minute.start_ms())).collect()
}

fn key_of(row: &PgRow, breakdown: Breakdown) -> Result<ReportKey, DatabaseError> {
    let begins = to_minute(row.try_get(0)?)?;
    if breakdown == Breakdown::default() {
        return Ok(ReportKey { begins, ..ReportKey::default() });
    }
    Ok(ReportKey {
        begins,
        campaign_id: from_bigint(row.try_get(1)?, "campaign id")?,
        ad_id: from_bigint(row.try_get(2)?, "ad id")?,
        dimensions: [row.try_get(3)?, row.try_get(4)?, row.try_get(5)?, row.try_get(6)?],
    })
}

/// Decodes a row's counts. `is_billed` tells whether the row's day is billed.
fn counts_of(row: &PgRow, breakdown: Breakdown, is_billed: bool) -> Result<ReportCounts, DatabaseError> {
    let number = |column: usize| -> Result<u64, DatabaseError> { from_bigint(row.try_get(column)?, "clicks") };
    let text = |column: usize, is_asked: bool| -> Result<String, DatabaseError> {
        if is_asked { Ok(row.try_get(column)?) } else { Ok(String::new()) }
    };
    let users = match row.try_get(19)? {
        Some(estimate) => Users::Estimate(from_bigint(estimate, "users")?),
        None => Users::of_stored(row.try_get(17)?)?,
    };
    let (clicks, spend_micros): (u64, i64) = (number(11)?, row.try_get(13)?);
    let mut billed = None;
    if is_billed {
        let billed_micros = spend_micros.saturating_sub(row.try_get(20)?);
        billed = Some(Billed { clicks, billed_micros, given_away_micros: row.try_get(21)? });
    }
    Ok(ReportCounts {
        clicks,
        invalid_clicks: number(12)?,
        sophisticated_clicks: number(18)?,
        spend_micros,
        impressions: None,
        billed,
        costs: CostSum { sum_micros: row.try_get(14)?, count: number(15)? },
        users,
        revision: number(16)?,
        paying: BTreeSet::new(),
        campaign_text: text(9, breakdown.by_campaign)?,
        ad_text: text(10, breakdown.by_ad)?,
    })
}

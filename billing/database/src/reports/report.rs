//! A page of a report, from the sums of days, hours and minutes.
//!
//! Promises: a page is made of one state of the database. A row counts each of its minutes once, whatever level has it.

use std::collections::BTreeSet;
use std::ops::Range;

use chrono::{DateTime, Utc};
use clicktally_proto::counts::cell_counts::CostSum;
use clicktally_proto::counts::dimensions::DimensionFilter;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use futures::TryStreamExt;
use sqlx::postgres::PgRow;
use sqlx::{PgConnection, Row};

use super::quarters::are_summed;
use super::report_counts::{Billed, ReportCounts, ReportKey, Users};
use super::report_parts::{DAY_MINUTES, Parts, parts};
use super::report_snapshot::ReportSnapshot;
use super::report_sql::{OF_AD, OF_AD_IN_CAMPAIGNS, OF_ALL, OF_CAMPAIGNS, Scope, report_sql};
use crate::column::{from_bigint, to_bigint, to_minute, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::row_filter::{RowFilter, wanted_rows};
use crate::row_stream::yielding;

/// Each query for a page is about so many times the periods of the query before it.
const PERIODS_GROWTH: usize = 4;

/// Whose clicks a report is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReportSubject {
    Campaigns(Vec<CampaignId>),
    Ad(AdId),
    /// Advertisers may use the same id for their ads. The campaigns are in order.
    AdInCampaigns(AdId, Vec<CampaignId>),
    AllCampaigns,
}

/// By what the rows of a report differ besides their time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Breakdown {
    pub by_campaign: bool,
    pub by_ad: bool,
    /// In the order of `Dimension::ALL`.
    pub by_dimension: [bool; 4],
}

#[derive(Debug, Clone)]
pub struct ReportQuestion {
    pub subject: ReportSubject,
    pub filter: DimensionFilter,
    pub breakdown: Breakdown,
    /// The begin of each period, and the end of the last one, in order.
    pub bounds: Vec<Minute>,
    /// The last row of the page before.
    pub after: Option<ReportKey>,
    pub rows_max: usize,
}

/// In order of their keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReportPage {
    pub rows: Vec<(ReportKey, ReportCounts)>,
    pub has_more: bool,
    /// Rows of tables that were summed up.
    pub rows_read: u64,
    /// The first minute of each day that the batch has counted.
    pub batch_days: BTreeSet<Minute>,
    /// The end of the last billed day. The page has all minutes before it, also those that a replica still holds.
    pub billed_before: Minute,
}

/// Which minutes of a report PostgreSQL answers for.
pub trait WrittenMinutes {
    /// The same for all campaigns before this minute.
    fn shared_before(&self) -> Minute;

    /// The end for the campaign that has the most.
    fn end(&self) -> Minute;

    /// The end for one campaign.
    fn end_of(&self, campaign_id: CampaignId) -> Minute;
}

/// A page of the state that the database has now.
///
/// # Errors
/// As [`ReportSnapshot::page`].
pub async fn report_page(
    database: &Database,
    question: &ReportQuestion,
    written: &(dyn WrittenMinutes + Sync),
) -> Result<ReportPage, DatabaseError> {
    ReportSnapshot::take(database, question.minutes()).await?.page(question, written).await
}

impl ReportSnapshot {
    /// Reads until the page is full.
    ///
    /// # Errors
    /// `Expired`; `Sql`; `OutOfRange` for a value that no writer of ours stores.
    pub async fn page(
        self,
        question: &ReportQuestion,
        written: &(dyn WrittenMinutes + Sync),
    ) -> Result<ReportPage, DatabaseError> {
        let ReportSnapshot { mut transaction, mut rolled_up, kept, batch_days, billed_days, .. } = self;
        let billed_before = billed_days.last().map_or(Minute(0), |day| Minute(day.0 + DAY_MINUTES));
        let (shared_before, end) = (written.shared_before().max(billed_before), written.end().max(billed_before));
        rolled_up.hours_before = rolled_up.hours_before.min(shared_before);
        rolled_up.days_before = rolled_up.days_before.min(shared_before);
        kept.require_sums(question.minutes().start)?;
        let all = parts(&question.bounds, end, rolled_up, kept.minutes_since);
        if let Some(range) = all.minutes.first() {
            kept.require_minute(range.start)?;
        }
        if !are_summed(&mut transaction, &all.quarters).await? {
            kept.require_minute(question.minutes().start)?;
        }
        let page = ReportPage { batch_days, billed_before, ..ReportPage::default() };
        let mut page = PageBuilder { question, billed_days, page, open: None };
        // A page may be full after few periods, and PostgreSQL sorts and sends all that it was asked for.
        let (mut left, mut periods) = (question.bounds.as_slice(), question.first_periods());
        while left.len() > 1 && !page.page.has_more {
            let last = periods.min(left.len() - 1);
            let bounds = &left[..=last];
            page.read(&mut transaction, bounds, &parts(bounds, end, rolled_up, kept.minutes_since), written).await?;
            (left, periods) = (&left[last..], periods.saturating_mul(PERIODS_GROWTH));
        }
        Ok(page.finish())
    }
}

impl ReportQuestion {
    /// Whether it neither filters clicks nor splits them by ad or dimension. The sums of its subject then answer it.
    pub fn is_whole(&self) -> bool {
        self.filter.is_empty() && !self.breakdown.by_ad && self.breakdown.by_dimension == [false; 4]
    }

    /// From the begin of its first period to the end of its last.
    pub fn minutes(&self) -> Range<Minute> {
        self.bounds.first().copied().unwrap_or_default()..self.bounds.last().copied().unwrap_or_default()
    }

    /// The scope that has the fewest rows, and its ids.
    fn scope(&self) -> (Scope, Vec<u64>) {
        let Breakdown { by_campaign, by_ad, .. } = self.breakdown;
        let is_whole = self.is_whole();
        match &self.subject {
            ReportSubject::Ad(id) => (Scope::Details(OF_AD), vec![*id]),
            ReportSubject::AdInCampaigns(id, ids) => {
                (Scope::Details(OF_AD_IN_CAMPAIGNS), std::iter::once(id).chain(ids).copied().collect())
            }
            ReportSubject::Campaigns(ids) if is_whole => (Scope::Campaigns, ids.clone()),
            ReportSubject::Campaigns(ids) => (Scope::Details(OF_CAMPAIGNS), ids.clone()),
            ReportSubject::AllCampaigns if !by_campaign && !by_ad => (Scope::Cube, Vec::new()),
            ReportSubject::AllCampaigns if is_whole => (Scope::EachCampaign, Vec::new()),
            ReportSubject::AllCampaigns => (Scope::Details(OF_ALL), Vec::new()),
        }
    }

    /// How many periods the first query is about. Without a breakdown a period has one row. One more period may be
    /// that of the cursor, and one more shows that the page is not the last.
    fn first_periods(&self) -> usize {
        if self.breakdown == Breakdown::default() { self.rows_max.saturating_add(2) } else { PERIODS_GROWTH }
    }
}

impl Breakdown {
    fn flags(self) -> [bool; 6] {
        let [device_type, country, region, ad_format] = self.by_dimension;
        [self.by_campaign, self.by_ad, device_type, country, region, ad_format]
    }
}

struct PageBuilder<'a> {
    question: &'a ReportQuestion,
    billed_days: BTreeSet<Minute>,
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
        parts: &Parts,
        written: &(dyn WrittenMinutes + Sync),
    ) -> Result<(), DatabaseError> {
        let question = self.question;
        let (scope, ids) = question.scope();
        let key_columns = if question.breakdown == Breakdown::default() { usize::from(bounds.len() > 2) } else { 7 };
        let Some(sql) = report_sql(scope, parts, !self.billed_days.is_empty(), key_columns) else { return Ok(()) };
        let sql = sqlx::AssertSqlSafe(sql);
        let ids = ids.iter().map(|id| to_bigint(*id, "id")).collect::<Result<Vec<i64>, _>>()?;
        let filter = RowFilter { dimensions: question.filter, advertiser: None };
        let mut query = sqlx::query(sql).bind(wanted_rows(filter)).bind(ids).bind(question.breakdown.flags().to_vec());
        query = query.bind(timestamps(bounds.iter().copied())?);
        for level in [&parts.minutes, &parts.quarters, &parts.hours, &parts.days] {
            let times = |of: fn(&Range<Minute>) -> Minute| timestamps(level.iter().map(of));
            query = query.bind(times(|range| range.start)?).bind(times(|range| range.end)?);
        }
        let mut rows = yielding(query.fetch(t));
        while let Some(row) = rows.try_next().await? {
            let (campaign_id, at) = (from_bigint(row.try_get(8)?, "campaign id")?, to_minute(row.try_get(7)?)?);
            // What a replica still holds is counted from there.
            if at >= written.end_of(campaign_id).max(self.page.billed_before) {
                continue;
            }
            let is_billed = self.billed_days.contains(&Minute(at.0 - at.0 % DAY_MINUTES));
            let counts = counts_of(&row, question.breakdown, is_billed)?.of_campaign(campaign_id);
            if !self.add(key_of(&row, question.breakdown)?, counts) {
                break;
            }
        }
        Ok(())
    }

    /// Returns `false` once the page is full.
    fn add(&mut self, key: ReportKey, counts: ReportCounts) -> bool {
        self.page.rows_read += 1;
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

    fn finish(mut self) -> ReportPage {
        self.close();
        self.page
    }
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

/// `is_billed`: whether the day of the row is.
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
        billed,
        costs: CostSum { sum_micros: row.try_get(14)?, count: number(15)? },
        users,
        revision: number(16)?,
        paying: BTreeSet::new(),
        campaign_text: text(9, breakdown.by_campaign)?,
        ad_text: text(10, breakdown.by_ad)?,
    })
}

//! Adds impressions to the rows of a report, and finds the rows whose click-through rate would mislead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clicktally_database::DatabaseError;
use clicktally_database::reports::impressions::{ImpressionRows, first_impressions, has_impressions, impression_rows};
use clicktally_database::reports::{Breakdown, ReportCounts, ReportKey, ReportPage, ReportQuestion, ReportSubject};
use clicktally_proto::delivery::local_time::DAY_MINUTES;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::CampaignId;

use super::sort::SORTED_ROWS_MAX;
use crate::problem::Problem;
use crate::queries::history_error::{HistoryError, configured, counts_unavailable, with_files, within};
use crate::queries::minute_range::MinuteRange;
use crate::queries::plan::Plan;
use crate::queries::planned_rows::{plan_of, planned_rows};
use crate::state::ApiState;

/// Whether the installation has any impressions.
pub(super) async fn are_in_use(state: &ApiState) -> Result<bool, HistoryError> {
    let Some(database) = &state.postgres else { return Ok(false) };
    within(state.query_deadline, has_impressions(database)).await
}

/// What becomes of the rows that have impressions and no clicks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unclicked {
    Join,
    /// They would be last in a ranking by clicks or money, so they must not make it too long to sort.
    JoinIfAllFit,
}

/// For so many rows of impressions, a ranking has those of each row with clicks. They take about 100 MB.
const RANKED_ROWS_MAX: usize = 500_000;

/// `page` answers `asked`.
pub(super) async fn with_impressions(
    state: &ApiState,
    plan: &Plan,
    mut asked: ReportQuestion,
    page: ReportPage,
    unclicked: Unclicked,
    deadline: Duration,
) -> Result<ReportPage, Problem> {
    if let Some((last, _)) = page.rows.last().filter(|_| page.has_more) {
        asked.bounds.truncate(asked.bounds.partition_point(|bound| *bound <= last.begins) + 1);
    }
    if asked.impression_periods().is_empty() {
        return Ok(page);
    }
    let rows_max = asked.rows_max;
    if unclicked == Unclicked::JoinIfAllFit {
        asked.rows_max = RANKED_ROWS_MAX;
    }
    let asked = &asked;
    let read = |reports| async move { within(deadline, impression_rows(&reports, asked, deadline)).await };
    let found = match (are_in_use(state).await, &state.postgres) {
        (Ok(true), Some(database)) => with_files(&state.heavy_reads, database, true, read).await?,
        (Ok(_), _) => return Ok(page),
        (Err(error), _) => Err(error),
    };
    match found {
        Ok(found) => Ok(merged(page, found, rows_max, unclicked)),
        // The clicks of the youngest minutes are answered also without PostgreSQL.
        Err(error)
            if plan.last_written().is_empty()
                || matches!(error, HistoryError::Database(DatabaseError::DayFileLost { .. })) =>
        {
            tracing::warn!(%error, "this report has no impressions");
            Ok(page)
        }
        Err(error) => Err(counts_unavailable(error)),
    }
}

/// Each side has all of its rows up to its last one, so cutting the result to one page leaves none out.
fn merged(page: ReportPage, mut found: ImpressionRows, rows_max: usize, unclicked: Unclicked) -> ReportPage {
    let mut rows: BTreeMap<ReportKey, ReportCounts> = page.rows.into_iter().collect();
    let joining = found.keys().filter(|key| !rows.contains_key(key)).count();
    if unclicked == Unclicked::JoinIfAllFit && rows.len() + joining > rows_max {
        found.retain(|key, _| rows.contains_key(key));
    }
    for (key, ([campaign_text, ad_text], impressions)) in found {
        let counts =
            rows.entry(key).or_insert_with(|| ReportCounts { campaign_text, ad_text, ..ReportCounts::default() });
        counts.impressions = u64::try_from(impressions).ok().filter(|impressions| *impressions > 0);
    }
    let has_more = page.has_more || rows.len() > rows_max;
    ReportPage { rows: rows.into_iter().take(rows_max).collect(), has_more, ..page }
}

/// The days on which campaigns had valid clicks before their first day with impressions. A row that includes such clicks
/// would divide them by the impressions of other days or campaigns.
#[derive(Debug, Default)]
pub(super) struct Unreported {
    /// `None` in place of a campaign stands for any. Each minute begins a day, or the report.
    days: BTreeSet<(Option<CampaignId>, Minute)>,
    /// There are too many such days to tell.
    is_everywhere: bool,
}

/// The campaigns whose clicks a row has. `None`: those of the whole subject.
fn campaigns_of_row(asked: &ReportQuestion, key: &ReportKey, counts: &ReportCounts) -> Option<Vec<CampaignId>> {
    let is_of_ad =
        asked.breakdown.by_ad || matches!(asked.subject, ReportSubject::Ad(_) | ReportSubject::AdInCampaigns(..));
    let paying = || is_of_ad.then(|| Vec::from_iter(counts.paying.iter().copied()));
    asked.breakdown.by_campaign.then(|| vec![key.campaign_id]).or_else(paying)
}

impl Unreported {
    pub(super) async fn of(
        state: &ApiState,
        asked: &ReportQuestion,
        rows: &[(ReportKey, ReportCounts)],
        deadline: Duration,
    ) -> Result<Unreported, Problem> {
        let with_impressions = rows.iter().filter(|(_, counts)| counts.impressions.is_some());
        let of_rows: Option<Vec<_>> =
            with_impressions.map(|(key, counts)| campaigns_of_row(asked, key, counts)).collect();
        let campaigns = Vec::from_iter(BTreeSet::from_iter(match (of_rows, &asked.subject) {
            (Some(of_rows), _) => of_rows.concat(),
            (None, ReportSubject::Campaigns(ids)) => ids.clone(),
            (None, _) => {
                let of_groups =
                    state.groups.iter().map(|group| group.read(|own| Vec::from_iter(own.campaigns().keys().copied())));
                of_groups.flatten().collect()
            }
        }));
        if campaigns.is_empty() {
            return Ok(Unreported::default());
        }
        let database = configured(state.postgres.as_ref()).map_err(counts_unavailable)?;
        let first_days = within(deadline, first_impressions(database, &campaigns)).await.map_err(counts_unavailable)?;
        let minutes = asked.minutes();
        let ends = first_days.into_iter().map(|first| first.map_or(minutes.end, |first| first.min(minutes.end)));
        let late = BTreeMap::from_iter(campaigns.into_iter().zip(ends).filter(|(_, end)| *end > minutes.start));
        let Some(&end) = late.values().max() else { return Ok(Unreported::default()) };
        let midnights = ((minutes.start.0 + 1).next_multiple_of(DAY_MINUTES)..end.0).step_by(DAY_MINUTES as usize);
        let by_day = ReportQuestion {
            subject: ReportSubject::Campaigns(late.keys().copied().collect()),
            filter: Default::default(),
            breakdown: Breakdown { by_campaign: true, ..Breakdown::default() },
            bounds: [minutes.start].into_iter().chain(midnights.map(Minute)).chain([end]).collect(),
            after: None,
            rows_max: SORTED_ROWS_MAX,
        };
        let plan = plan_of(state, MinuteRange { from: minutes.start, to: end });
        let page = planned_rows(state, &plan, by_day, Some(deadline)).await?;
        let early = page
            .rows
            .iter()
            .filter(|(key, counts)| counts.clicks > 0 && Some(&key.begins) < late.get(&key.campaign_id));
        let days = early.flat_map(|(key, _)| [(None, key.begins), (Some(key.campaign_id), key.begins)]).collect();
        Ok(Unreported { days, is_everywhere: page.has_more })
    }

    /// Whether the row may include such clicks.
    pub(super) fn touches(
        &self,
        asked: &ReportQuestion,
        key: &ReportKey,
        counts: &ReportCounts,
        period: MinuteRange,
    ) -> bool {
        let first_day = Minute(period.from.0 - period.from.0 % DAY_MINUTES);
        let has_day = |campaign| self.days.range((campaign, first_day)..(campaign, period.to)).next().is_some();
        let campaigns = campaigns_of_row(asked, key, counts);
        self.is_everywhere || campaigns.map_or_else(|| has_day(None), |ids| ids.into_iter().any(|id| has_day(Some(id))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_with_impressions_alone_joins_the_page_and_moves_others_to_the_next() {
        let key = |ad_id| ReportKey { ad_id, ..ReportKey::default() };
        let clicked = [2, 4].map(|ad| (key(ad), ReportCounts { clicks: 1, ..ReportCounts::default() }));
        let found = ImpressionRows::from([1, 2, 5].map(|ad| (key(ad), (Default::default(), 100))));
        let rows = |unclicked| {
            let page =
                merged(ReportPage { rows: clicked.to_vec(), ..ReportPage::default() }, found.clone(), 3, unclicked);
            let rows = page.rows.iter().map(|(key, counts)| (key.ad_id, counts.clicks, counts.impressions));
            (Vec::from_iter(rows), page.has_more)
        };
        assert_eq!(rows(Unclicked::Join), (vec![(1, 0, Some(100)), (2, 1, Some(100)), (4, 1, None)], true));
        assert_eq!(rows(Unclicked::JoinIfAllFit), (vec![(2, 1, Some(100)), (4, 1, None)], false));
    }
}

//! The clicks that a row's click-through rate counts: those of the ads and hours that have impressions.
//!
//! The row is split into cells, and the clicks of a cell count if it has impressions. A report of many ads over a long time has
//! too many cells, so it is matched by the finest [`CtrBasis`] that stays within [`CELLS_MAX`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chrono_tz::Tz;
use clicktally_database::reports::impressions::{daily_counts, impression_rows};
use clicktally_database::reports::{Breakdown, ReportCounts, ReportKey, ReportQuestion, ReportSubject};
use clicktally_proto::event_time::Minute;
use serde::Serialize;
use utoipa::ToSchema;

use super::periods::{Granularity, bounds};
use super::sort::SORTED_ROWS_MAX;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, counts_unavailable, with_files, within};
use crate::queries::minute_range::MinuteRange;
use crate::queries::plan::Plan;
use crate::queries::planned_rows::planned_rows;
use crate::state::ApiState;

/// The clicks of all cells are in memory, as the rows of a sorted report are.
const CELLS_MAX: usize = SORTED_ROWS_MAX;
/// A campaign's day has at least this many cells by ad and hour, as a rule.
const CELLS_PER_DAY: usize = 10;
/// Old hours are in the archive. If it is slow, the report comes without its rates.
const DEADLINE: Duration = Duration::from_secs(10);
const HOUR_MINUTES: u32 = 60;
/// Longer than any day.
const MARGIN_MINUTES: u32 = 26 * HOUR_MINUTES;

/// What must have impressions for its clicks to count in `ctr`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CtrBasis {
    /// The row as a whole.
    Row,
    Day,
    CampaignDay,
    AdDay,
    AdHour,
}

#[derive(Debug, Default)]
pub(super) struct MatchedClicks {
    pub(super) basis: Option<CtrBasis>,
    /// For each row that has a cell with impressions: its clicks in other cells. `None` if the row has a daily count, and only a
    /// part of that day.
    unmatched: BTreeMap<ReportKey, Option<u64>>,
}

/// The clicks that the rate of one row counts.
#[derive(Debug, Clone, Copy)]
pub struct Matched {
    pub clicks: u64,
    /// Otherwise they may include the clicks of ads without impressions.
    pub is_by_ad: bool,
}

/// The rows of one page, and the local days that they touch.
struct Matching {
    asked: ReportQuestion,
    days: Vec<Minute>,
}

/// The begin of the period that has the minute. `bounds` begin before it.
fn floor(bounds: &[Minute], minute: Minute) -> Minute {
    bounds[bounds.partition_point(|bound| *bound <= minute).saturating_sub(1)]
}

impl MatchedClicks {
    /// It is empty if the cells cannot be read, because the other figures of the report are still of use.
    ///
    /// # Errors
    /// Too many reads are in flight.
    pub(super) async fn of(
        state: &ApiState,
        plan: &Arc<Plan>,
        asked: &ReportQuestion,
        zone: Tz,
        rows: &[(ReportKey, ReportCounts)],
    ) -> Result<MatchedClicks, Problem> {
        let Some(matching) = Matching::of(asked, zone, rows) else { return Ok(MatchedClicks::default()) };
        match tokio::time::timeout(DEADLINE.max(state.query_deadline), matching.read(state, plan)).await {
            Ok(Err(problem)) if problem.r#type != ProblemKind::Overloaded.uri() => {
                tracing::warn!(problem.detail, "this report has no click-through rates");
            }
            Ok(matched) => return matched,
            Err(_) => tracing::warn!("this report has no click-through rates, because its hours were not read in time"),
        }
        Ok(MatchedClicks::default())
    }

    /// `None` if the row has no rate. Clicks that arrive between two reads count as matched.
    pub(super) fn of_row(&self, key: &ReportKey, counts: &ReportCounts) -> Option<Matched> {
        let unmatched = if self.basis? == CtrBasis::Row { 0 } else { (*self.unmatched.get(key)?)? };
        Some(Matched { clicks: counts.clicks.saturating_sub(unmatched), is_by_ad: self.basis? >= CtrBasis::AdDay })
    }
}

impl Matching {
    /// `None` if no row has impressions.
    fn of(asked: &ReportQuestion, zone: Tz, rows: &[(ReportKey, ReportCounts)]) -> Option<Self> {
        let keys = || rows.iter().filter(|(_, counts)| counts.impressions.is_some()).map(|(key, _)| key);
        let place = |key: &ReportKey| asked.bounds.partition_point(|bound| *bound < key.begins);
        let periods = asked.bounds.get(keys().map(place).min()?..=keys().map(place).max()? + 1)?;
        let mut asked = ReportQuestion { bounds: periods.to_vec(), after: None, rows_max: CELLS_MAX, ..asked.clone() };
        if asked.breakdown.by_campaign
            && matches!(asked.subject, ReportSubject::Campaigns(_) | ReportSubject::AllCampaigns)
        {
            asked.subject =
                ReportSubject::Campaigns(Vec::from_iter(BTreeSet::from_iter(keys().map(|key| key.campaign_id))));
        }
        let (from, to) =
            (asked.minutes().start.0.saturating_sub(MARGIN_MINUTES), asked.minutes().end.0 + MARGIN_MINUTES);
        let days = bounds(MinuteRange { from: Minute(from), to: Minute(to) }, Granularity::Day, zone)?;
        Some(Matching { asked, days })
    }

    /// Tries the finest cells first, unless the days of the campaigns show that those are too many.
    async fn read(&self, state: &ApiState, plan: &Arc<Plan>) -> Result<MatchedClicks, Problem> {
        let database = configured(state.postgres.as_ref()).map_err(counts_unavailable)?;
        let shown_in = |cells: ReportQuestion| async move {
            let cells = &cells;
            let read = |reports| async move { within(DEADLINE, impression_rows(&reports, cells, DEADLINE)).await };
            with_files(&state.heavy_reads, database, true, read).await?.map_err(counts_unavailable)
        };
        let is_small = shown_in(self.cells(CtrBasis::CampaignDay, true)).await?.len() * CELLS_PER_DAY <= CELLS_MAX;
        let bases = [CtrBasis::AdHour, CtrBasis::AdDay, CtrBasis::CampaignDay, CtrBasis::Day];
        for basis in bases.into_iter().filter(|basis| is_small || *basis < CtrBasis::AdDay) {
            let shown = shown_in(self.cells(basis, true)).await?;
            if shown.len() > CELLS_MAX {
                continue;
            }
            let cells = self.cells(basis, false);
            let daily = within(DEADLINE, daily_counts(database, &cells)).await.map_err(counts_unavailable)?;
            let clicked = planned_rows(state, plan, cells, Some(DEADLINE)).await?;
            if !clicked.has_more && daily.len() <= CELLS_MAX {
                let shown = shown.into_iter().filter(|(_, (_, sum))| *sum > 0).map(|(key, _)| key).collect();
                // The rows of a report by ad make every basis one of ads.
                let basis = if self.asked.breakdown.by_ad { basis.max(CtrBasis::AdDay) } else { basis };
                return Ok(MatchedClicks { basis: Some(basis), unmatched: self.unmatched(shown, daily, clicked.rows) });
            }
        }
        Ok(MatchedClicks { basis: Some(CtrBasis::Row), ..MatchedClicks::default() })
    }

    /// `is_by_whole_hours`: each bound moves to the next full hour, because a period has the impressions of the hours that begin in it.
    fn cells(&self, basis: CtrBasis, is_by_whole_hours: bool) -> ReportQuestion {
        let (minutes, own) = (self.asked.minutes(), self.asked.breakdown);
        let mut bounds = BTreeSet::from_iter(self.days.iter().copied().filter(|day| minutes.contains(day)));
        bounds.extend(&self.asked.bounds);
        if basis == CtrBasis::AdHour {
            bounds.extend(
                (minutes.start.0.next_multiple_of(HOUR_MINUTES)..minutes.end.0)
                    .step_by(HOUR_MINUTES as usize)
                    .map(Minute),
            );
        }
        if is_by_whole_hours {
            bounds = bounds.into_iter().map(|bound| Minute(bound.0.next_multiple_of(HOUR_MINUTES))).collect();
        }
        let (by_campaign, by_ad) =
            (own.by_campaign || basis >= CtrBasis::CampaignDay, own.by_ad || basis >= CtrBasis::AdDay);
        ReportQuestion {
            breakdown: Breakdown { by_campaign, by_ad, ..own },
            bounds: bounds.into_iter().collect(),
            ..self.asked.clone()
        }
    }

    fn unmatched(
        &self,
        shown: Vec<ReportKey>,
        daily: Vec<ReportKey>,
        clicked: Vec<(ReportKey, ReportCounts)>,
    ) -> BTreeMap<ReportKey, Option<u64>> {
        let Breakdown { by_campaign, by_ad, .. } = self.asked.breakdown;
        let at = |begins: Minute, cell: &ReportKey| ReportKey { begins, ..cell.clone() };
        let row_of = |cell: &ReportKey| ReportKey {
            campaign_id: if by_campaign { cell.campaign_id } else { 0 },
            ad_id: if by_ad { cell.ad_id } else { 0 },
            ..at(floor(&self.asked.bounds, cell.begins), cell)
        };
        let mut rows = BTreeMap::from_iter(shown.iter().map(|cell| (row_of(cell), Some(0))));
        let mut whole_days = BTreeSet::new();
        for cell in &daily {
            let next = self.days.partition_point(|day| *day <= cell.begins);
            let (row, day) = (row_of(cell), self.days[next - 1]..self.days[next]);
            let row_end = self.asked.bounds[self.asked.bounds.partition_point(|bound| *bound <= cell.begins)];
            if day.start < row.begins || row_end < day.end {
                rows.insert(row, None);
            }
            whole_days.insert(at(day.start, cell));
        }
        let shown = BTreeSet::from_iter(shown);
        for (cell, counts) in clicked {
            // A cell that begins between two hours, as days do in Asia/Kolkata, goes with the hour that follows.
            let hour = Minute(cell.begins.0.next_multiple_of(HOUR_MINUTES));
            let is_matched =
                shown.contains(&at(hour, &cell)) || whole_days.contains(&at(floor(&self.days, cell.begins), &cell));
            if let Some(Some(unmatched)) = rows.get_mut(&row_of(&cell)).filter(|_| !is_matched) {
                *unmatched += counts.clicks;
            }
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::text::time::bound_in;

    use super::*;

    #[test]
    fn clicks_count_in_the_hours_and_days_that_have_impressions() {
        let zone = Tz::Asia__Kolkata;
        let at = |text: &str| Minute::of(bound_in(&zone, &format!("2026-12-{text}")).unwrap());
        let cell = |ad_id, text: &str| ReportKey { begins: at(text), ad_id, ..ReportKey::default() };
        let unmatched = |to: &str| {
            let (subject, bounds) = (ReportSubject::AllCampaigns, vec![at("01"), at(to)]);
            let asked = ReportQuestion {
                subject,
                filter: Default::default(),
                breakdown: Breakdown::default(),
                bounds,
                after: None,
                rows_max: 1,
            };
            let row = (cell(0, "01"), ReportCounts { impressions: Some(1), ..ReportCounts::default() });
            let clicked = [
                (1, "01 00:00", 1),
                (1, "01 00:30", 2),
                (1, "01 01:30", 4),
                (2, "01 00:30", 8),
                (3, "01 23:30", 16),
                (3, "02 00:00", 32),
            ];
            let clicked =
                clicked.map(|(ad, text, clicks)| (cell(ad, text), ReportCounts { clicks, ..ReportCounts::default() }));
            let (hourly, daily) = (cell(1, "01 00:30"), cell(3, "01 17:30"));
            let rows = Matching::of(&asked, zone, &[row]).unwrap().unmatched(
                vec![hourly, daily.clone()],
                vec![daily],
                clicked.into(),
            );
            Vec::from_iter(rows.into_values())
        };
        assert_eq!(unmatched("03"), [Some(4 + 8 + 32)]);
        assert_eq!(unmatched("01 20:00"), [None], "the daily count is that of more hours than the row has");
    }
}

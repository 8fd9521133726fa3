//! Adds impressions to the rows of a report.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_database::DatabaseError;
use clicktally_database::reports::impressions::{ImpressionRows, has_impressions, impression_rows};
use clicktally_database::reports::{ReportCounts, ReportKey, ReportPage, ReportQuestion};

use crate::problem::Problem;
use crate::queries::history_error::{HistoryError, counts_unavailable, with_files, within};
use crate::queries::plan::Plan;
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

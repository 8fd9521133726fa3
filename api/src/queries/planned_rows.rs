//! Carries out a [`Plan`]. Reports, the count of an ad and the top ads all get their rows here, so they agree.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use clicktally_database::reports::ReportStore;
use clicktally_database::reports::{ReportCounts, ReportKey, ReportPage, ReportQuestion, ReportSubject};
use clicktally_proto::delivery::local_time::DAY_MINUTES;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::{AdId, AdvertiserId, CampaignId};
use clicktally_raft_store::group::Group;

use super::finality::Source;
use super::group_view::GroupView;
use super::minute_range::MinuteRange;
use super::plan::Plan;
use super::written_minutes::until_written;
use crate::problem::Problem;
use crate::queries::history_error::{HistoryError, configured, counts_unavailable, with_files, within};
use crate::state::ApiState;

/// By what the local replicas hold now.
pub fn plan_of(state: &ApiState, range: MinuteRange) -> Arc<Plan> {
    let views = state.groups.iter().map(|group| GroupView::of(group, range)).collect();
    Arc::new(Plan::of(state.partitioner, views, range))
}

/// The campaigns that belong to an advertiser now, in order.
pub fn campaigns_of(state: &ApiState, advertiser_id: AdvertiserId) -> Vec<CampaignId> {
    let of_group = |group: &Arc<Group>| -> Vec<CampaignId> {
        group.read(|group| {
            let own = group.campaigns().iter().filter(|(_, campaign)| campaign.terms.advertiser_id == advertiser_id);
            own.map(|(id, _)| *id).collect()
        })
    };
    let mut campaigns: Vec<CampaignId> = state.groups.iter().flat_map(of_group).collect();
    campaigns.sort_unstable();
    campaigns
}

/// `None` stands for all campaigns, or all ads. The campaigns are in order.
pub fn subject_of(campaigns: Option<Vec<CampaignId>>, ad: Option<AdId>) -> ReportSubject {
    match (campaigns, ad) {
        (None, None) => ReportSubject::AllCampaigns,
        (None, Some(ad)) => ReportSubject::Ad(ad),
        (Some(campaigns), None) => ReportSubject::Campaigns(campaigns),
        (Some(campaigns), Some(ad)) => ReportSubject::AdInCampaigns(ad, campaigns),
    }
}

/// The rows of both sides. `deadline`: for PostgreSQL to read its part.
///
/// # Errors
/// Older minutes cannot be read, or have expired; too many reads are in flight.
pub async fn planned_rows(
    state: &ApiState,
    plan: &Arc<Plan>,
    asked: ReportQuestion,
    long_deadline: Option<Duration>,
) -> Result<ReportPage, Problem> {
    let written = written_rows(state, plan, &asked, long_deadline).await?;
    if plan.holds_nothing() {
        return Ok(written);
    }
    let plan = Arc::clone(plan);
    state.heavy_reads.run(move || merged(written, &asked, &plan)).await
}

/// What PostgreSQL has of the question. It is not asked if the replicas hold the whole range. A question with a
/// `long_deadline` waits for its turn.
pub(super) async fn written_rows(
    state: &ApiState,
    plan: &Plan,
    asked: &ReportQuestion,
    long_deadline: Option<Duration>,
) -> Result<ReportPage, Problem> {
    if plan.last_written().is_empty() {
        return Ok(ReportPage::default());
    }
    let database = configured(state.postgres.as_ref()).map_err(counts_unavailable)?;
    let read = |reports: ReportStore| async move {
        let snapshot = async {
            let mut snapshot = until_written(&reports, plan).await?;
            if let Some(deadline) = long_deadline {
                snapshot.cancel_after(deadline + state.query_deadline).await?;
            }
            Ok::<_, HistoryError>(snapshot)
        };
        let snapshot = within(state.query_deadline, snapshot).await?;
        match within(long_deadline.unwrap_or(state.query_deadline), snapshot.page(asked, plan)).await {
            Err(HistoryError::Timeout(deadline)) => Err(HistoryError::TooLarge(deadline)),
            page => page,
        }
    };
    with_files(&state.heavy_reads, database, long_deadline.is_some(), read).await?.map_err(counts_unavailable)
}

/// Adds what the replicas hold. A full page of PostgreSQL has all rows up to its last one, so cutting the result to the
/// same length leaves none out.
fn merged(written: ReportPage, asked: &ReportQuestion, plan: &Plan) -> ReportPage {
    let held = plan.rows(asked, written.billed_before);
    let mut rows: BTreeMap<ReportKey, ReportCounts> = written.rows.into_iter().collect();
    for (key, counts) in held {
        if asked.after.as_ref().is_none_or(|after| key > *after) {
            rows.entry(key).or_default().merge(counts);
        }
    }
    let mut rows: Vec<(ReportKey, ReportCounts)> = rows.into_iter().filter(|(_, counts)| counts.has_clicks()).collect();
    let has_more = written.has_more || rows.len() > asked.rows_max;
    rows.truncate(asked.rows_max);
    ReportPage { rows, has_more, ..written }
}

/// `batch_days`: the first minute of each.
pub fn source_of(period: MinuteRange, batch_days: &BTreeSet<Minute>) -> Source {
    let (first, last) = (period.from.0 / DAY_MINUTES, period.to.0.saturating_sub(1) / DAY_MINUTES);
    let of_batch = batch_days.range(Minute(first * DAY_MINUTES)..period.to).count();
    Source::of(of_batch > 0, of_batch < (first..=last).count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_is_of_the_batch_if_all_of_its_days_are() {
        let batch_days = BTreeSet::from([Minute(1_440), Minute(2_880)]);
        let source = |from, to| source_of(MinuteRange { from: Minute(from), to: Minute(to) }, &batch_days);
        assert_eq!([source(1_440, 4_320), source(1_500, 1_501)], [Source::Batch; 2]);
        assert_eq!([source(1_439, 1_441), source(4_319, 4_321)], [Source::Mixed; 2]);
        assert_eq!([source(0, 1_440), source(4_320, 9_000)], [Source::Stream; 2]);
    }
}
